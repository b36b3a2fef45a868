package consensus

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/shard"
)

func TestFlapDamper_HoldsOwnersButNotCopies(t *testing.T) {
	w := newWorld(t, Config{})
	nodes := w.form("a", "a", "b", "b", "b")
	w.within(10*time.Second, "a settled table", w.isSettled)
	before := nodes[0].table
	silent := nodes[len(nodes)-1]

	w.nodes = w.nodes[:len(nodes)-1]
	for _, n := range w.nodes {
		w.step(n, LinkDown{ID: silent.cfg.Self})
	}
	w.within(10*time.Second, "the failover", w.serves)
	after := nodes[0].table

	w.never(flapCooldown-time.Second, "a partition moved again after its failover", func() bool {
		for p := range after.Assignments {
			hasFailedOver := ownerOf(before.Assignments[p].Replicas) == silent.member
			if hasFailedOver && nodes[0].table.Assignments[p].OwnerTerm != after.Assignments[p].OwnerTerm {
				return true
			}
		}
		return false
	})

	table := nodes[0].table
	for p, a := range &table.Assignments {
		zone := table.Member(ownerOf(a.Replicas)).Zone
		if !slices.ContainsFunc(a.Replicas, func(r shard.Replica) bool { return r.IsHolder() && table.Member(r.Member).Zone != zone }) {
			t.Fatalf("partition %d has no copy outside zone %s: %+v", p, zone, a.Replicas)
		}
	}
	w.within(5*time.Second, "a settled table", w.isSettled)
}
