package shard

import (
	"strconv"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// eventually waits for a condition in real time, outside of bubbles.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.NewTimer(20 * time.Second)
	defer deadline.Stop()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-deadline.C:
			t.Fatalf("not within 20 s: %s", what)
		case <-tick.C:
		}
	}
}

// tableOf returns a table in which the nodes own the partitions in turn.
func tableOf(term uint64, nodes ...NodeID) *Table {
	t := Empty()
	t.Term, t.Nodes = term, nodes
	for p := range Partitions {
		t.PartTerm[p] = term
		if len(nodes) > 0 {
			t.Owner[p] = uint16(p % len(nodes))
		}
		if len(nodes) > 1 {
			t.Copies[p].Add(uint16((p + 1) % len(nodes)))
		}
	}
	return t.Seal()
}

// keyIn finds a key that belongs to a partition.
func keyIn(part uint16, name string) string {
	for i := 0; ; i++ {
		if k := "player/" + name + strconv.Itoa(i); PartitionOf(k) == part {
			return k
		}
	}
}

func id(name string, boot uint64) NodeID { return NodeID{Name: name, Boot: boot} }
