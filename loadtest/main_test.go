package loadtest

import (
	"context"
	"flag"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// binaryDir is the folder of the gamed binary. The first test that needs the binary builds it. LOADTEST_GAMED names another binary to
// test.
var binaryDir string

var buildGamed = sync.OnceValues(func() (string, error) {
	if file := os.Getenv("LOADTEST_GAMED"); file != "" {
		return file, nil
	}
	ctx, stop := context.WithTimeout(context.Background(), 5*time.Minute)
	defer stop()
	return Build(ctx, binaryDir)
})

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "6") // scenarios mostly wait, and those that share a fault must run at the same time
	var err error
	if binaryDir, err = os.MkdirTemp("", "loadtest"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		_ = os.RemoveAll(binaryDir)
		os.Exit(code)
	}))
}

// startNodes starts a cluster that runs until the test ends.
func startNodes(t *testing.T, count int, args ...string) *Nodes {
	t.Helper()
	file, err := buildGamed()
	if err != nil {
		t.Fatal(err)
	}
	n, err := StartNodes(t.Context(), NodesOptions{Binary: file, Count: count, Args: args})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			text, _ := n.Logs(30)
			t.Log(text)
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// exact prints a report and fails the test if a promise was broken.
func exact(t *testing.T, r *Report, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	if err := r.WriteText(&b); err != nil {
		t.Fatal(err)
	}
	t.Log("\n" + b.String())
	if !r.OK || len(r.Violations) > 0 {
		t.Error("promises were broken, see above")
	}
}
