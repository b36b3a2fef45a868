// Package tier scales tests to the selected test tier. It imports only the standard library, so the tests of every package can use it.
//
// The build tag "integration" selects which tests are compiled. A test needs the tag if it runs a node in real time, starts a process or
// calls the compiler. GAMED_TIER selects the sizes:
//
//   - quick, the default, has the smallest sizes.
//   - ci has more seeds and cases. With the tag, it runs every test that docs/reference/promises.md names.
//   - full has the large sizes. It is the only tier that asserts on wall-clock timing, within [Tolerance].
//
// GAMED_SEED is the seed of all random choices; the default is 1. GAMED_MINUTES sets the duration of the soak test and the simulations.
//
// Call the functions from within a test, not to initialize a package variable. Otherwise go test does not see that the result depends on
// the environment, and reuses a cached result.
package tier

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Tier is a level of testing. A higher tier runs all tests of the lower ones.
type Tier int

// The tiers, from the lowest to the highest.
const (
	Quick Tier = iota
	CI
	Full
)

// The keys of the attributes that this package adds to a test's output. The program in test/verdict reads them.
const (
	NeedsKey = "needs-tier" // the test was skipped; the value is the tier that runs it
	TimeKey  = "time"       // a duration was measured; the value is "TOOK AIM WHAT"
)

var names = []string{"quick", "ci", "full"}

// String returns the tier's name in GAMED_TIER.
func (t Tier) String() string { return names[t] }

// Parse returns the tier of a name. The empty name is Quick.
func Parse(name string) (Tier, error) {
	if name == "" {
		return Quick, nil
	}

	index := slices.Index(names, name)
	if index < 0 {
		return Quick, fmt.Errorf("GAMED_TIER is %q: use quick, ci or full", name)
	}
	return Tier(index), nil
}

// Current returns the tier of this run.
func Current() Tier {
	current, err := Parse(os.Getenv("GAMED_TIER"))
	exitOn(err)
	return current
}

// exitOn exits the process if a setting is invalid, because no test result could be trusted.
func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
}

// IsFull reports whether this run is of the full tier.
func IsFull() bool { return Current() == Full }

// Pick returns the value for the tier of this run.
func Pick[T any](quick, ci, full T) T { return []T{quick, ci, full}[Current()] }

// Require skips a test in the tiers below lowest. Use it for Full: the build tag already separates the other two tiers. A test that
// docs/reference/promises.md names may leave some of its cases to Full, but not all.
func Require(t testing.TB, lowest Tier) {
	t.Helper()
	if Current() < lowest {
		t.Attr(NeedsKey, lowest.String())
		t.Skipf("NOT TESTED in the %s tier: set GAMED_TIER=%s, or run make test-%[2]s", Current(), lowest)
	}
}

// RequireProgram returns the path of a program that an integration test needs. It fails the test if the program is missing.
func RequireProgram(t testing.TB, program, aptPackage string) string {
	t.Helper()
	for _, name := range []string{program, "/usr/sbin/" + program} { // only root has /usr/sbin in its path
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatalf("%s is missing: apt-get install %s", program, aptPackage)
	return ""
}

// SkipUnderRace skips a test if the race detector is on.
func SkipUnderRace(t testing.TB, why string) {
	t.Helper()
	if IsRace {
		t.Skip("not under the race detector: " + why)
	}
}

// InFakeTime runs a test in a bubble of package synctest. Unlike synctest.Test, it does not report a skip inside the bubble as a pass.
func InFakeTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	isSkipped := false
	synctest.Test(t, func(t *testing.T) {
		defer func() { isSkipped = t.Skipped() }()
		test(t)
	})

	if isSkipped {
		t.Skip("skipped in fake time")
	}
}

// Tolerance is how many times longer than promised something may take in real time. It separates a missing timeout from a busy machine.
const Tolerance = 3

// ReportTime adds a real time to the report of make times, and never fails. Use it for an aim, or for a promise that the simulator checks.
func ReportTime(t testing.TB, what string, took, aim time.Duration) {
	t.Helper()
	t.Logf("%s: %v (the aim is %v)", what, took, aim)
	if IsFull() {
		t.Attr(TimeKey, fmt.Sprint(took, " ", aim, " ", strings.Join(strings.Fields(what), " ")))
	}
}

// CheckTime is ReportTime for a promise that the simulator cannot reach. It fails a test of the full tier beyond [Tolerance]. In the
// other tiers any process may be delayed by other packages' tests.
func CheckTime(t testing.TB, what string, took, promised time.Duration) {
	t.Helper()
	ReportTime(t, what, took, promised)
	if IsFull() && took > Tolerance*promised {
		t.Errorf("%s: %v, want at most %d times the promised %v", what, took, Tolerance, promised)
	}
}

// ArtifactDir returns the folder for a test's screenshots and logs. It returns "" unless go test -artifacts keeps them.
func ArtifactDir(t testing.TB) string {
	if flag.Lookup("test.artifacts").Value.String() != "true" {
		return ""
	}
	return t.ArtifactDir()
}
