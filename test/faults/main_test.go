//go:build integration

package faults

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func TestMain(m *testing.M) {
	serveMonitorGame()
	testkit.TakeTurn()
	testkit.Main(m, 1000) // queue sets the limit
}

// places limits how many clusters run at once. They mostly wait for timeouts of the nodes.
var places = make(chan struct{}, 6)

// waiters are the cases that wait 20 or 30 s for a timeout, with little load. If one began last, the whole package would wait for it.
var waiters = []string{"TestDamagedFiles", "TestDatabase_HasOneCluster", "TestRestart_MajorityOnly/files",
	"TestStoreOutage/full_database", "TestFatalBug_StaysInItsRoom/loop_call"}

// queue is t.Parallel for a test that starts a cluster. It waits for a free slot in places. In a short run the waiters begin at once.
func queue(t *testing.T) {
	t.Parallel()
	if tier.IsFull() || !slices.Contains(waiters, t.Name()) {
		places <- struct{}{}
		t.Cleanup(func() { <-places })
	}
}

// alwaysOnly skips a case below the full tier, unless it is one of those that always run.
func alwaysOnly(t *testing.T, name string, always ...string) {
	t.Helper()
	if !slices.Contains(always, name) {
		tier.Require(t, tier.Full)
	}
}

// timed begins a test that has the machine to itself in the full tier, where it measures a promised time or saturates the processors.
func timed(t *testing.T) {
	if !tier.IsFull() {
		queue(t)
	}
}

// size returns the first number in a short run and the second one in the full tier.
func size[T int | time.Duration](short, long T) T { return tier.Pick(short, short, long) }

// random returns one of the test's random generators.
func random(t *testing.T, stream uint64) *rand.Rand {
	h := stream
	for _, c := range t.Name() {
		h = h*31 + uint64(c)
	}
	return rand.New(rand.NewPCG(tier.Seed(t), h))
}
