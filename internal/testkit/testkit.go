// Package testkit provides shared helpers for end-to-end tests: the binary under test, nodes that stop with the test, and one way to wait
// for a condition. It is built on package cluster of the load tool.
//
//	func TestMain(m *testing.M) { testkit.Main(m, 4) }
//
//	func TestKill(t *testing.T) {
//		nodes := testkit.StartNodes(t, cluster.NodesOptions{Count: 3})
//		…
//		testkit.Await(t, "two nodes", func() bool { return len(nodes.Alive()) == 2 })
//	}
//
// GAMED_BINARY is the path of a binary to test. Without it the tests build one from the tree.
package testkit

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/lockedfile"
	"go.uber.org/goleak"

	"gamed/internal/base/wait"
	"gamed/internal/cli/subprocess"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/testkit/tier"
)

// Timeout bounds a wait for something that hangs. Only a failing test waits this long.
const Timeout = time.Minute

// Deadline returns how long to wait for something that is promised within a time. The full tier allows tier.Tolerance times as long, and
// the others wait until Timeout. Prefer tier.CheckTime, which also reports how long it took.
func Deadline(promised time.Duration) time.Duration {
	return tier.Pick(Timeout, Timeout, tier.Tolerance*promised)
}

// folder holds the binary that all tests of this process use. Only Main sets it.
var folder string

var buildOnce = sync.OnceValues(func() (string, error) { return cluster.Build(context.Background(), folder) })

// Main runs the tests of a package with the given parallelism, and checks for goroutine leaks. It does not return.
func Main(m *testing.M, parallel int) {
	err := flag.Set("test.parallel", strconv.Itoa(parallel)) // a flag on the command line still wins
	if err == nil {
		folder, err = os.MkdirTemp("", "testkit")
	}
	if err != nil {
		log.Fatal(err)
	}
	code := Run(m)
	_ = os.RemoveAll(folder) // the system removes what is left
	os.Exit(code)
}

// Run runs the tests of a package, and fails them if they leak a goroutine. It waits for goroutines to exit, because a
// memberlist probe runs until its own timeout.
func Run(m *testing.M) (exitCode int) {
	if code := m.Run(); code != 0 {
		return code
	}
	if err := wait.Poll(context.Background(), Timeout, func() error { return goleak.Find() }); err != nil {
		log.Print(err)
		return 1
	}
	return 0
}

// TakeTurn acquires a file lock that all test processes of this user share. The lock is released when the process exits or
// crashes. Call it before Main in a package that loads the whole machine. go test runs packages in parallel, and the load of one
// would look like a slow node in another.
func TakeTurn() {
	var err error
	if turn, err = lockedfile.Edit(filepath.Join(os.TempDir(), fmt.Sprint("gamed-turn-", os.Getuid()))); err != nil {
		log.Fatal(err)
	}
}

var turn *lockedfile.File //nolint:unused // it keeps the garbage collector from closing the file

// Gamed returns the path of the binary under test. Under Main the first test that needs it builds it for all.
func Gamed(t testing.TB) string {
	t.Helper()
	if file := os.Getenv("GAMED_BINARY"); file != "" {
		return file
	}

	build := buildOnce
	if folder == "" {
		build = func() (string, error) { return cluster.Build(t.Context(), t.TempDir()) }
	}

	file, err := build()
	Must(t, err)
	return file
}

// Must stops the test with a failure if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Within polls until a condition holds. It returns false when the limit has passed. A cheap condition is checked often, so that a test can
// act in the middle of a partition's move. An expensive one leaves the processors to the nodes.
func Within(limit time.Duration, isTrue func() bool) bool {
	for end := time.Now().Add(limit); ; {
		began := time.Now()
		if ok := isTrue(); ok || began.After(end) {
			return ok
		}
		time.Sleep(min(2*time.Millisecond+10*time.Since(began), 100*time.Millisecond))
	}
}

// Await polls until a condition holds. It fails the test after Timeout.
func Await(t testing.TB, what string, isTrue func() bool) {
	t.Helper()
	if !Within(Timeout, isTrue) {
		t.Fatalf("timed out after %v waiting for: %s", Timeout, what)
	}
}

// Serve runs a gamed serve command on free loopback ports until the test ends. It adds the subcommand and args to the command. If the test
// fails, it prints the node's log.
func Serve(t testing.TB, cmd *exec.Cmd, args ...string) *subprocess.Process {
	t.Helper()
	cmd.Args = slices.Concat(cmd.Args, []string{"serve"}, cluster.OnLoopback, args)
	p, err := subprocess.Serve(t.Context(), cmd)
	Must(t, err)

	t.Cleanup(func() {
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
		CheckDisks(t, cluster.DamageIn(p.Log()))
		if t.Failed() {
			t.Logf("the end of the log of %s:\n%s", p.Node, p.Log())
		}
	})
	return p
}

// StartNodes starts a cluster that runs until the test ends. The default binary is Gamed. If the test fails, it prints the tails of the
// logs.
func StartNodes(t testing.TB, o cluster.NodesOptions) *cluster.Nodes {
	t.Helper()
	if o.Binary == "" {
		o.Binary = Gamed(t)
	}

	nodes, err := cluster.StartNodes(t.Context(), o)
	Must(t, err)
	t.Cleanup(func() {
		CheckDisks(t, nodes.DamageReports())
		if t.Failed() {
			text, _ := nodes.Logs(40)
			t.Log(text)
		}
		if err := nodes.Close(); err != nil {
			t.Error(err)
		}
	})
	return nodes
}

// CheckDisks fails the test if one of a node's reports calls a disk damaged. The copies repair such a disk, so nothing else would notice.
func CheckDisks(t testing.TB, reports []string) {
	t.Helper()
	for _, report := range reports {
		t.Errorf("a healthy disk is reported as damaged: %s", report)
	}
}

// Exact prints the report of a scenario, and fails the test if a guarantee was violated or a limit was exceeded. err is the scenario's
// error.
func Exact(t testing.TB, r *report.Report, err error) {
	t.Helper()
	Must(t, err)
	var text strings.Builder
	Must(t, r.WriteText(&text))
	t.Log("\n" + text.String())
	if !r.OK {
		t.Errorf("%s: promises were broken, see above", r.Scenario)
	}
}
