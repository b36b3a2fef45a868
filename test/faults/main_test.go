package faults

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"gamed/loadtest"
	"gamed/loadtest/netlab"
	"gamed/loadtest/turn"
)

var (
	seed = flag.Uint64("faults.seed", 0, "of what the players do and what is broken; 0: by the clock")
	full = flag.Bool("faults.all", false, "run all cases, in full")
	logs = flag.String("faults.logs", "", "folder that gets the logs of the nodes, and what the players of wrong accounts did, a folder for each case")

	folder  string // for the binary
	missing error  // why this machine cannot create a network for the tests
)

// gamed is the path of the binary under test. The first test that needs it builds it.
var gamed = sync.OnceValues(func() (string, error) {
	if file := os.Getenv("LOADTEST_GAMED"); file != "" {
		return file, nil
	}
	ctx, stop := context.WithTimeout(context.Background(), 5*time.Minute)
	defer stop()
	return loadtest.Build(ctx, folder)
})

func TestMain(m *testing.M) {
	serveTower()
	// The tests mostly wait for timeouts of the nodes, so several can run in parallel.
	if err := flag.Set("test.parallel", "4"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	flag.Parse()
	if *seed == 0 {
		*seed = uint64(time.Now().UnixNano())
	}
	missing = netlab.Check()
	err := turn.Take()
	if err == nil {
		folder, err = os.MkdirTemp("", "faults")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		_ = os.RemoveAll(folder)
		os.Exit(code)
	}))
}

// inFull skips a case that only runs with -faults.all.
func inFull(t *testing.T) {
	t.Helper()
	if !*full {
		t.Skip("only with -faults.all")
	}
}

// timed begins a test of a promised time. With -faults.all the limit is that for an idle machine, so no other test may run beside it.
func timed(t *testing.T) {
	if !*full {
		t.Parallel()
	}
}

// length returns the first duration in a short run and the second one with -faults.all.
func length(short, long time.Duration) time.Duration {
	if *full {
		return long
	}
	return short
}

// random returns one of the test's random generators.
func random(t *testing.T, stream uint64) *rand.Rand {
	h := stream
	for _, c := range t.Name() {
		h = h*31 + uint64(c)
	}
	return rand.New(rand.NewPCG(*seed, h))
}
