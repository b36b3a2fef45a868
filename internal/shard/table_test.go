package shard

import (
	"testing"
)

func TestTable_MissingHasNoOwner(t *testing.T) {
	full := tableOf(1, id("a", 1))
	for _, partition := range []uint16{Partitions, Partitions + 1, None} {
		if _, ok := full.OwnerOf(partition); ok {
			t.Errorf("OwnerOf(%d) = true for a partition out of range, want false", partition)
		}
	}

	if n, ok := full.OwnerOf(Partitions - 1); !ok || n.Name != "a" {
		t.Errorf("OwnerOf(the last partition) = %v, %v; want a, true", n, ok)
	}

	for p := range uint16(Partitions) {
		if _, ok := Empty().OwnerOf(p); ok {
			t.Fatalf("OwnerOf(%d) = true in the empty table, want false", p)
		}
	}
}

func TestDegraded(t *testing.T) {
	two := func() *Table { return tableOf(1, id("a", 1), id("b", 2)) }
	if two().IsDegraded() || tableOf(1, id("a", 1)).IsDegraded() {
		t.Error("IsDegraded = true for a complete table, want false")
	}

	missing := two()
	bare := two()
	missing.Missing = []Missing{{ID: id("c", 3)}}
	bare.WantCopies = 2

	if !missing.IsDegraded() || !bare.IsDegraded() {
		t.Error("IsDegraded = false with a missing node or too few copies, want true")
	}
}
