package agreement

import (
	"fmt"
	"slices"

	"gamed/internal/shard"
)

// sampled is the distance between the partitions that the expensive checks look at.
const sampled = 17

// installed checks a table that a node installs: by itself, against the table before it, and against what is true in the simulation.
func (s *sim) installed(l *life, t *shard.Table, own bool) {
	s.logf("%s installs %d by %s %x nodes %v missing %v", l.id, t.Term, t.Coordinator, t.Hash>>48, t.Nodes, t.Missing)
	old := shard.Empty()
	if n := len(l.tables); n > 0 {
		old = l.tables[n-1]
	}
	if old.Term > 0 && !t.Newer(old) {
		s.fail("%s installed (%d %s) after (%d %s)", l.id, t.Term, t.Coordinator, old.Term, old.Coordinator)
	}
	l.tables = append(l.tables, t)
	if own {
		s.made++
		key := fmt.Sprint(l.id.Boot, t.Term)
		if h, ok := s.tables[key]; ok && h != t.Hash {
			s.fail("%s made two tables of term %d", l.id, t.Term)
		}
		s.tables[key] = t.Hash
		s.checkCopies(old, t)
	}
	s.checkShape(t)
	s.checkSuccessor(t)
	s.checkFounded(t)
	if old.Has(l.id) {
		s.checkLineage(l, old, t)
	}
	s.checkLease(l)
}

// checkSuccessor checks that, under quorum, each table has only one successor. Exceptions are allowed if half of the voters forgot their
// vote or were given up.
func (s *sim) checkSuccessor(t *shard.Table) {
	s.byHash[t.Hash] = t
	if !s.cfg.Quorum || len(t.History) == 0 {
		return
	}
	before := s.byHash[t.History[0]]
	next, ok := s.next[t.History[0]]
	if !ok || before == nil {
		s.next[t.History[0]] = t.Hash
		return
	}
	there := 0
	for _, id := range before.Nodes {
		if l := s.find(id); !l.dead && l.left == 0 && !s.given[id] {
			there++
		}
	}
	if next != t.Hash && 2*there > len(before.Nodes) {
		s.fail("table %d is followed by %x and by %x", before.Term, next>>48, t.Hash>>48)
	}
}

// checkFounded checks that a majority founds a cluster and that no second cluster is founded, unless a node forgot that it had agreed.
func (s *sim) checkFounded(t *shard.Table) {
	if !s.cfg.Quorum || len(t.History) != 1 || !s.immortal {
		return
	}
	if s.founded == 0 {
		s.founded = t.History[0]
	}
	if s.founded != t.History[0] {
		s.fail("two clusters are founded, the second by %s", t.Coordinator)
	}
}

// checkShape checks a table by itself.
func (s *sim) checkShape(t *shard.Table) {
	names := map[string]bool{}
	for _, id := range t.Nodes {
		if names[id.Name] {
			s.fail("two lives of %s in one table", id.Name)
		}
		names[id.Name] = true
	}
	for _, m := range t.Missing {
		if names[m.ID.Name] {
			s.fail("%s is missing, and there or missing twice", m.ID)
		}
		names[m.ID.Name] = true
		if l := s.find(m.ID); m.Dead && !l.dead && s.now-l.left > 0 && l.left == 0 && !s.given[m.ID] {
			s.fail("%s is dead by the table, and lives", m.ID)
		}
	}
	for p := range shard.Partitions {
		owned := t.Owner[p] != shard.None
		if owned && (t.Copies[p].Has(t.Owner[p]) || t.PartTerm[p] > t.Term || t.PartTerm[p] == 0) || !owned && t.Copies[p].Len() > 0 {
			s.fail("partition %d: owner %d copies %v term %d", p, t.Owner[p], t.Copies[p], t.PartTerm[p])
		}
		if !owned && t.Last[p].Len()+t.Former[p].Len() == 0 {
			s.fail("partition %d waits for no node", p)
		}
	}
}

// checkLineage checks that a node that serves accepts only two kinds of tables. Either the table follows its own one; then no owner changes
// without a new token. Or the table absorbs its side of a split; then the node's state is asked for.
func (s *sim) checkLineage(l *life, old, t *shard.Table) {
	if !t.Has(l.id) {
		s.fail("%s installed a table that it is not in", l.id)
		return
	}
	follows := t.Follows(old)
	if !follows && !slices.Contains(t.Absorbed, old.Hash) {
		s.fail("%s installed a table of another side that did not take it in", l.id)
	}
	for p := uint16(0); p < shard.Partitions; p++ {
		was, before := old.OwnerOf(p)
		is, after := t.OwnerOf(p)
		if t.PartTerm[p] < old.PartTerm[p] || before && after && was != is && t.PartTerm[p] == old.PartTerm[p] {
			s.fail("partition %d: %s with token %d, then %s with %d", p, was, old.PartTerm[p], is, t.PartTerm[p])
			return
		}
	}
}

// took returns the table of the other side that t absorbs, or nil.
func (s *sim) took(t *shard.Table) *shard.Table {
	if len(t.Absorbed) == 0 {
		return nil
	}
	return s.byHash[t.Absorbed[0]]
}

// related reports whether two tables come from the same first table. Nodes that have forgotten everything may found a new cluster while a
// node of the old one still lives.
func related(t, u *shard.Table) bool {
	return slices.ContainsFunc(append([]uint64{t.Hash}, t.History...), func(h uint64) bool { return of(u, h) }) || of(t, u.Hash)
}

// checkLease checks that, under quorum, two nodes never hold leases while both own the same partition. The only exception is a later table
// that moves the partition away from the earlier owner.
func (s *sim) checkLease(l *life) {
	if !s.cfg.Quorum || l.lease <= s.now || !l.m.Member() {
		return
	}
	t := l.m.Table()
	for _, o := range s.all {
		if o == l || o.dead || o.lease <= s.now {
			continue
		}
		u := o.m.Table()
		if t.Hash == u.Hash || !related(t, u) || t.Newer(u) && t.Has(o.id) || u.Newer(t) && u.Has(l.id) {
			continue
		}
		for p := uint16(0); p < shard.Partitions; p += sampled {
			mine, _ := t.OwnerOf(p)
			theirs, _ := u.OwnerOf(p)
			if mine == l.id && theirs == o.id {
				s.fail("partition %d: %s acts until %v by table %d, %s until %v by table %d", p, l.id, l.lease, t.Term, o.id, o.lease, u.Term)
				return
			}
		}
	}
}
