package shard

import (
	"strconv"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// tableOf returns a table in which the nodes own the partitions in turn.
func tableOf(term uint64, nodes ...NodeID) *Table {
	t := &Table{Cluster: 1, Term: term, WantCopies: 1}
	for i, node := range nodes {
		t.Members = append(t.Members, Member{ID: MemberID(i + 1), Node: node})
	}

	for p := range t.Assignments {
		t.Assignments[p] = Assignment{Term: term, OwnerTerm: term}
		for i, role := range []Role{Owner, Copy}[:min(len(nodes), 2)] {
			t.Assignments[p].Replicas = append(t.Assignments[p].Replicas, Replica{Member: MemberID((p+i)%len(nodes) + 1), Role: role})
		}
	}
	return t.Seal()
}

// keyIn finds a key that belongs to a partition.
func keyIn(partition uint16, name string) string {
	for i := 0; ; i++ {
		if k := "player/" + name + strconv.Itoa(i); PartitionOf(k) == partition {
			return k
		}
	}
}

func id(name string, boot uint64) NodeID { return NodeID{Name: name, Boot: boot} }
