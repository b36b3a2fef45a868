package sim

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	flag.Parse()
	var tests goleak.TestingM = m
	if runtime.GOMAXPROCS(0) > 1 && isPlainRun() {
		tests = twoProcesses{tests: m}
	}

	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1) // only one goroutine runs at a time, so a second thread would only cost wake-ups
	}
	debug.SetGCPercent(400)
	goleak.VerifyTestMain(tests)
}

// isPlainRun reports whether all tests run, and only failures are printed. Other output, profiles and coverage need a single process.
func isPlainRun() bool {
	isPlain := testing.CoverMode() == ""
	flag.Visit(func(f *flag.Flag) {
		isPlain = isPlain && slices.Contains([]string{"test.paniconexit0", "test.testlogfile", "test.timeout", "test.count"}, f.Name)
	})
	return isPlain
}

// secondHalf selects tests that take about half of the time. None of them may read a file, because go test watches only the first process
// when it caches the result.
const secondHalf = "^TestSim(Gray|Show|Fault|Failover|Push)_"

// twoProcesses runs half of the tests in a child process. The scheduler and the bounds are global, so a process runs one simulation at a
// time. But go test ./... starts this package almost last, when other processors are idle.
type twoProcesses struct{ tests *testing.M }

func (p twoProcesses) Run() (exitCode int) {
	pass := func(name string) string { return fmt.Sprint("-", name, "=", flag.Lookup(name).Value) }
	child := exec.Command(os.Args[0], "-test.run="+secondHalf, pass("test.timeout"), pass("test.count"))
	failure := make(chan error)
	go func() {
		output, err := child.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%sthe process for %s has failed: %w", output, secondHalf, err)
		}
		failure <- err
	}()

	_ = flag.Set("test.skip", secondHalf) // any text is valid
	exitCode = p.tests.Run()
	if err := <-failure; err != nil {
		fmt.Println(err)
		return 1
	}
	return exitCode
}
