package shard

import (
	"testing"
)

func TestTable_MissingHasNoOwner(t *testing.T) {
	full := tableOf(1, id("a", 1))
	for _, partition := range []uint16{Partitions, Partitions + 1, None} {
		if _, ok := full.OwnerOf(partition); ok {
			t.Errorf("somebody owns partition %d", partition)
		}
	}

	if n, ok := full.OwnerOf(Partitions - 1); !ok || n.Name != "a" {
		t.Errorf("the last partition: %v %v", n, ok)
	}

	for p := range uint16(Partitions) {
		if _, ok := Empty().OwnerOf(p); ok {
			t.Fatalf("somebody owns partition %d of the empty table", p)
		}
	}
}

func TestDegraded(t *testing.T) {
	two := func() *Table { return tableOf(1, id("a", 1), id("b", 2)) }
	if two().IsDegraded() || tableOf(1, id("a", 1)).IsDegraded() {
		t.Error("a full table is degraded")
	}

	missing := two()
	bare := two()
	missing.Missing = []Missing{{ID: id("c", 3)}}
	bare.WantCopies = 2

	if !missing.IsDegraded() || !bare.IsDegraded() {
		t.Error("a table with a node missing, or too few nodes for its copies, is not degraded")
	}
}
