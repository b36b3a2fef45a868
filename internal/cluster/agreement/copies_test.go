package agreement

import (
	"fmt"
	"slices"
	"testing"

	"gamed/internal/shard"
)

// short describes which partition has too few copies. It returns "" when there is none.
func (s *sim) short() string {
	t := s.lives[0].m.Table()
	want := min(s.cfg.Copies, len(t.Nodes)-s.drained()-1)
	for p := range uint16(shard.Partitions) {
		if t.Copies[p].Len() < want || t.Filling[p] > 0 {
			return fmt.Sprintf("partition %d has copies %v, %d wanted, filling %d", p, t.CopiesOf(p), want, t.Filling[p])
		}
	}
	return ""
}

func (s *sim) drained() (n int) {
	for _, l := range s.lives {
		if l.drained {
			n++
		}
	}
	return n
}

// had returns the nodes that had everything of a partition, according to a table.
func had(t *shard.Table, p uint16) (ids []shard.NodeID) {
	if o, ok := t.OwnerOf(p); ok {
		return append([]shard.NodeID{o}, t.CopiesOf(p)...)
	}
	for n := range t.Last[p].Len() {
		ids = append(ids, t.Missing[t.Last[p].At(n)].ID)
	}
	return ids
}

// checkCopies checks the holders of each partition in a new table. The owner must have had everything, on this side of a split or on the
// absorbed one. Otherwise all nodes that had everything must really be dead or given up. A copy must have had everything before, or the
// owner must have reported this very filling as full.
func (s *sim) checkCopies(old, t *shard.Table) {
	took := s.took(t)
	for p := uint16(0); p < shard.Partitions && old.Term > 0; p += sampled {
		before := had(old, p)
		if took != nil {
			before = append(before, had(took, p)...)
		}
		gone := !slices.ContainsFunc(before, func(id shard.NodeID) bool {
			return !s.find(id).dead && !s.given[id] && s.find(id).left == 0
		})
		for _, id := range had(t, p) {
			f, filling := old.FillingOf(p)
			full := filling && f == id && s.fullSince(old, p)
			if _, owned := t.OwnerOf(p); owned && !slices.Contains(before, id) && !full && !gone {
				s.fail("partition %d: %s has it by table %d, and %s had it before: %s", p, id, t.Term, fmt.Sprint(before), t.Coordinator)
				return
			}
		}
	}
}

// fullSince reports whether the owner has said that the filling node has everything, by this table or by an earlier one with the same
// filling.
func (s *sim) fullSince(t *shard.Table, p uint16) bool {
	for u := t; u != nil && u.Since[p] == t.Since[p]; u = s.byHash[u.History[0]] {
		if said := s.said[u.Hash]; said != nil && said.Has(p) {
			return true
		}
		if len(u.History) == 0 {
			break
		}
	}
	return false
}

func firstCopy(t *shard.Table, part uint16) (id shard.NodeID, ok bool) {
	if copies := t.CopiesOf(part); len(copies) > 0 {
		return copies[0], true
	}
	return id, false
}

// Rule 3: a copy falls silent and is removed. If the owner dies later, the partition must wait for that copy, and not begin empty.
func TestASilentCopyIsRemembered(t *testing.T) {
	nodes := []shard.NodeID{{Name: "a", Boot: 1}, {Name: "b", Boot: 2}, {Name: "owner", Boot: 3}, {Name: "copy", Boot: 4}}
	m := New(Config{Self: nodes[0]})
	m.table = &shard.Table{Term: 1, Nodes: nodes}
	m.table.Owner[0] = 2
	m.table.Copies[0].Add(3)
	next := func(members []shard.NodeID) {
		t.Helper()
		m.table = m.plan(members, nil, m.nextTerm(), true).Table
		if former := m.table.Former[0]; former.Len() != 1 || m.table.Missing[former.At(0)].ID != nodes[3] {
			t.Fatalf("table %d has forgotten the silent copy", m.table.Term)
		}
	}
	next(nodes[:3])
	next(nodes[:3])
	m.end(m.peer(nodes[2]))
	next(nodes[:2])
	if owner, ok := m.table.OwnerOf(0); ok {
		t.Errorf("the partition begins again on %s", owner)
	}
}

// A copy is removed just after its owner has lost power, and comes back. When the owner is known to be dead, that copy has everything. A
// node that had just begun filling has a few entities, and an earlier copy has old ones.
func TestTheLatestCopyGoesOn(t *testing.T) {
	self, filling, earlier, latest, owner := node(1), node(2), node(3), node(4), node(5)
	m := New(Config{Self: self})
	for _, copy := range []uint16{2, 3} {
		table := &shard.Table{Term: m.nextTerm(), Nodes: []shard.NodeID{self, filling, earlier, latest, owner}}
		table.Owner[0], table.Filling[0] = 4, 2
		table.Copies[0].Add(copy)
		m.install(table)
	}
	for _, id := range []shard.NodeID{filling, earlier, latest} {
		m.peer(id).spares.Add(0)
	}
	next := func(members ...shard.NodeID) { m.install(m.plan(members, nil, m.nextTerm(), true).Table) }
	next(self, filling, earlier, owner)
	next(self, filling, earlier)
	next(self, filling, earlier, latest)
	m.end(m.peer(owner))
	next(self, filling, earlier, latest)
	if got, _ := m.table.OwnerOf(0); got != latest {
		t.Errorf("the partition goes on at %s, want %s", got, latest)
	}
}
