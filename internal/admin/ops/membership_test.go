package ops

import (
	"testing"

	"gamed/internal/shard"
)

func TestComputeLoss_ClassifiesPartitions(t *testing.T) {
	table := shard.TableOf(9, shard.NodeID{Name: "a"}, shard.NodeID{Name: "b"}, shard.NodeID{Name: "c"})
	table.Members[1].Presence = shard.Ended
	table.Members[2].Presence = shard.Ended
	own := shard.Replica{Member: 3, Role: shard.Copy}
	table.Assignments[0].Replicas = []shard.Replica{own}
	table.Assignments[1].Replicas = []shard.Replica{own, {Member: 1, Role: shard.Spare}} // it never had all of the state
	table.Assignments[2].Replicas = []shard.Replica{own, {Member: 1, Role: shard.Spare, HeldUntil: 4}}
	table.Assignments[3].Replicas = []shard.Replica{own, {Member: 2, Role: shard.Copy}}

	if loss := computeLoss(table, &table.Members[2]); loss.Empty != 2 || loss.Older != 1 || loss.Waiting != 1 {
		t.Errorf("computeLoss(c) = %+v, want Empty 2, Older 1, Waiting 1", loss)
	}
	if loss := computeLoss(table, &table.Members[1]); loss.Empty != 0 || loss.Older != 0 || loss.Waiting != 1 {
		t.Errorf("computeLoss(b) = %+v, want Empty 0, Older 0, Waiting 1", loss)
	}
}

func TestMissingCopy_CountedWhileNodeIsExpected(t *testing.T) {
	table := shard.TableOf(9, shard.NodeID{Name: "a"}, shard.NodeID{Name: "b"}, shard.NodeID{Name: "c"})
	table.WantCopies = 2
	owned := table.OwnedBy(table.Nodes[0])
	table.Members[2].Presence = shard.Ended
	table.Assignments[7].Replicas = []shard.Replica{{Member: 1, Role: shard.Owner}, {Member: 2, Role: shard.Copy}}
	if got := countUnderReplicated(table, owned); got != 1 {
		t.Errorf("countUnderReplicated with c dead = %d, want 1", got)
	}

	table.Members[2].Draining = true
	table.Members[2].Absence = shard.Decommissioned
	if got := countUnderReplicated(table, owned); got != 0 {
		t.Errorf("countUnderReplicated with c decommissioned = %d, want 0", got)
	}
}
