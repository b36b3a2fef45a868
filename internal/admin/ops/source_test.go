package ops

import (
	"testing"

	"gamed/internal/shard"
)

// A node has just returned from its upgrade, and is no copy again yet.
func TestWhyCopiesAreMissing(t *testing.T) {
	for nodes, hasTooFew := range map[int]bool{2: true, 3: false, 5: false} {
		table := &shard.Table{WantCopies: 2}
		for i := range nodes {
			table.Members = append(table.Members, shard.Member{ID: shard.MemberID(i + 1)})
		}
		for p := range table.Assignments {
			table.Assignments[p].Replicas = []shard.Replica{{Member: 1, Role: shard.Owner}, {Member: 2, Role: shard.Spare, HeldUntil: 1}}
		}
		if !table.Seal().IsDegraded() {
			t.Fatalf("the table of %d nodes is not degraded", nodes)
		}

		if why := whyCopiesAreMissing(table); (why == tooFewNodes) != hasTooFew {
			t.Errorf("with %d nodes the reason is %q, want too few nodes = %t", nodes, why, hasTooFew)
		}
	}
}
