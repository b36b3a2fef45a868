package faults

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"gamed/test/testkit"
)

var (
	seed = flag.Uint64("faults.seed", 1, "of what the players do and what is broken; make faults and make soak draw a new one")
	full = flag.Bool("faults.all", false, "run all cases, in full")
	logs = flag.String("faults.logs", "",
		"folder that gets the logs of the nodes, and what the players of wrong accounts did, a folder for each case")
)

func TestMain(m *testing.M) {
	serveTower()
	testkit.TakeTurn()
	testkit.Main(m, 1000) // queue sets the limit
}

// places limits how many clusters run at once. They mostly wait for timeouts of the nodes.
var places = make(chan struct{}, 6)

// waiters are the cases that wait 20 or 30 s for a timeout, with little load. If one began last, the whole package would wait for it.
var waiters = []string{"TestPoisonousCommand", "TestDamagedFiles", "TestADatabaseHasOneCluster", "TestOnlyAMajorityComesBack/files",
	"TestStoreOutage/full_database"}

// queue is t.Parallel for a test that starts a cluster. It waits for a place. In a short run the waiters begin at once.
func queue(t *testing.T) {
	t.Parallel()
	if *full || !slices.Contains(waiters, t.Name()) {
		places <- struct{}{}
		t.Cleanup(func() { <-places })
	}
}

// inFull skips a case that only runs with -faults.all.
func inFull(t *testing.T) {
	t.Helper()
	if !*full {
		t.Skip("only with -faults.all")
	}
}

// alwaysOnly skips a case unless it is one of those that always run, or -faults.all is set.
func alwaysOnly(t *testing.T, name string, always ...string) {
	t.Helper()
	if !slices.Contains(always, name) {
		inFull(t)
	}
}

// timed begins a test of a promised time. With -faults.all the limit is that for an idle machine, so no other test may run beside it.
func timed(t *testing.T) {
	if !*full {
		queue(t)
	}
}

// atMost returns the limit for a promised time. Only a run with -faults.all enforces the promise itself.
func atMost(promised time.Duration) time.Duration { return testkit.Limit(*full, promised) }

// size returns the first number in a short run and the second one with -faults.all.
func size[T int | time.Duration](short, long T) T {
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
