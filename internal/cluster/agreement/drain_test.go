package agreement

import (
	"testing"

	"gamed/internal/shard"
)

// A node that has slept through a heal puts its states aside without changing sides. They are no spare states any more.
func TestADrainedNodeStaysWithCommandsPutAside(t *testing.T) {
	m := New(Config{Self: node(2)})
	m.table, m.draining = &shard.Table{Term: 9, Nodes: []shard.NodeID{node(1), node(2)}}, true
	if m.holdings.Merged = 8; m.Relieved() {
		t.Error("it may stop before the owners have its commands")
	}
	if m.holdings.Merged = 9; !m.Relieved() {
		t.Error("it may not stop")
	}
}
