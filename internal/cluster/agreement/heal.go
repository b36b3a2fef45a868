package agreement

import (
	"cmp"
	"slices"

	"gamed/internal/shard"
)

// foreign reports whether a linked peer serves on another side of a split, with a table that is not newer than ours.
//
// The current table may already absorb the peer's side. Then the peer has some time to install it. If it misses that, it is absorbed again.
// A peer whose side was absorbed without it still has the changes that it made since then. If it joined like a new node, it could be given
// partitions over its own state.
func (m *Machine) foreign(p *peer) bool {
	t := m.table
	switch {
	case !p.linked, !p.reported, p.left, !p.belongs, p.position.Term == 0, t.Term == 0, !m.Member(), p.position.newer(PositionOf(t)):
		return false
	case t.Has(p.id) && slices.Contains(t.Absorbed, p.position.Hash):
		return m.now-m.installed >= healedMax
	}
	return p.position.Hash != t.Hash && !slices.Contains(t.History, p.position.Hash)
}

// strangers returns the nodes that this one has met as members of another side, and that no table here has named. They count as missing.
// The holders that this side knows may all have ended, and have passed their partitions to them before.
func (m *Machine) strangers() (out []shard.Missing) {
	if m.cfg.Quorum || !m.Member() || !slices.Contains(m.table.Owner[:], shard.None) {
		return nil // no partition waits, and a needless table would delay the heal
	}
	for _, p := range m.peers {
		if p.serves && !p.member && !p.over {
			out = append(out, shard.Missing{ID: p.id})
		}
	}
	slices.SortFunc(out, func(a, b shard.Missing) int { return cmp.Compare(a.ID.Boot, b.ID.Boot) })
	return out
}

// keepRival keeps the table of a foreign peer. It returns false when no peer needs it.
func (m *Machine) keepRival(t *shard.Table) bool {
	for _, p := range m.peers {
		if m.foreign(p) && p.position.Hash == t.Hash {
			m.rivals[t.Hash] = t
			return true
		}
	}
	return of(m.table, t.Hash)
}

// fetchRivals makes sure that the coordinator has the tables of all other sides, and forgets the sides that are gone.
func (m *Machine) fetchRivals() {
	wanted := map[uint64]bool{}
	for _, p := range m.linked() {
		if !m.foreign(p) {
			continue
		}
		wanted[p.position.Hash] = true
		if m.rivals[p.position.Hash] == nil {
			m.fetch(p)
		}
	}
	for hash := range m.rivals {
		if !wanted[hash] {
			delete(m.rivals, hash)
		}
	}
	switch {
	case len(wanted) == 0:
		m.apart = 0
	case m.apart == 0:
		m.apart = max(m.now, 1)
	}
}

// rival returns the table of the side that is to be absorbed next, or nil. It waits until all nodes that may come with that side are
// linked, or until the time for that is over.
func (m *Machine) rival() *shard.Table {
	var r *shard.Table
	for _, p := range m.linked() {
		if t := m.rivals[p.position.Hash]; t != nil && m.foreign(p) && (r == nil || t.Newer(r)) {
			r = t
		}
	}
	if r == nil || wins(r, m.table) && m.now-m.apart < absorbMax {
		return nil
	}
	for _, id := range r.Nodes {
		p := m.peers[id]
		switch {
		case id == m.self, m.surely(id):
		case p != nil && p.reported && (m.foreign(p) && of(r, p.position.Hash) || p.position.Hash == m.table.Hash): // its side is known
		case m.now-m.apart < gatherMax:
			return nil
		}
	}
	return r
}

// of reports whether a hash belongs to a table or to one of its predecessors.
func of(t *shard.Table, hash uint64) bool {
	return hash == t.Hash || slices.Contains(t.History, hash) || slices.Contains(t.Absorbed, hash)
}

// theirs returns the nodes that come with the rival table, in its order. These are its members that have this table or one before it. A
// member that is not linked is included, because nothing better is known about it.
func (m *Machine) theirs(r *shard.Table) (ids []shard.NodeID) {
	for _, id := range r.Nodes {
		p := m.peers[id]
		if p != nil && (m.foreign(p) && of(r, p.position.Hash) || !p.linked && m.table.Has(id) && !m.gone(id)) {
			ids = append(ids, id)
		}
	}
	return ids
}

// absorbed returns the hashes that a table which absorbs r must name. The nodes of r's side must find their own table there, and those of
// our side must not.
func (m *Machine) absorbed(r *shard.Table) []uint64 {
	out := []uint64{}
	for _, hashes := range [][]uint64{{r.Hash}, r.History, r.Absorbed} {
		for _, h := range hashes {
			if h != m.table.Hash && !slices.Contains(m.table.History, h) && !slices.Contains(out, h) && len(out) < shard.AbsorbedMax {
				out = append(out, h)
			}
		}
	}
	return out
}

// spread reports whether all linked members have installed the current table. A table that heals a split must not be replaced earlier: a
// node that missed it would not know which node to merge with.
func (m *Machine) spread() bool {
	for _, id := range m.table.Nodes {
		if p := m.peers[id]; p != nil && p.linked && p.reported && p.position.Hash != m.table.Hash {
			return false
		}
	}
	return true
}
