package agreement

import (
	"slices"

	"gamed/internal/shard"
)

// draft is the next table while it is being made.
type draft struct {
	*shard.Table
	m         *Machine
	old       *shard.Table
	rival     *shard.Table // the table of the other side of a split, if this one absorbs it; or nil
	theirs    []shard.NodeID
	moves     int      // how many more owners this table may change for balance
	repair    bool     // the table only repairs, and moves nothing for balance
	kept      []uint16 // maps indexes into the nodes of old to indexes into those of the new table
	partial   int      // number of partitions that continue from an older state
	partialOf []shard.NodeID
	emptied   int // number of partitions that start empty although a node had their state
	lost      []shard.NodeID
	forgotten []shard.NodeID
	sig       string // see Machine.signature
}

// newDraft starts a table: its members, the tables that it follows, and the missing nodes.
func (m *Machine) newDraft(members []shard.NodeID, rival *shard.Table, term uint64) *draft {
	d := &draft{Table: shard.Empty(), m: m, old: m.table, rival: rival}
	d.Term, d.Coordinator, d.Nodes, d.PartTerm = term, m.self.Name, members, m.table.PartTerm
	if d.old.Term > 0 {
		d.History = append([]uint64{d.old.Hash}, d.old.History[:min(len(d.old.History), shard.HistoryMax-1)]...)
	}
	if rival != nil {
		d.Absorbed, d.theirs = m.absorbed(rival), m.theirs(rival)
	}
	d.Missing = d.missing()
	d.kept, d.WantCopies = kept(d.old, d.Table), m.cfg.Copies
	return d
}

// at returns the index of a node in the new table, or None.
func (d *draft) at(id shard.NodeID) uint16 {
	if i := indexOf(d.Nodes, id); i >= 0 {
		return uint16(i)
	}
	return shard.None
}

// keep converts an index of the old table to one of the new table, or None.
func (d *draft) keep(i uint16) uint16 {
	if int(i) < len(d.kept) {
		return d.kept[i]
	}
	return shard.None
}

func (d *draft) missed(id shard.NodeID) uint16 {
	for i, m := range d.Missing {
		if m.ID == id {
			return uint16(i)
		}
	}
	return shard.None
}

// maxMissing is the largest number of missing nodes in a table. Nodes that are surely gone are left out first.
const maxMissing = 512

// missing lists the missing nodes of the new table. These are the ones that were missing before, and the nodes of the old table, or of the
// other side's, that are not in the new one. A node is left out if it was drained, if its name is back, or if an operator gave it up.
func (d *draft) missing() []shard.Missing {
	all := slices.Concat(d.old.Missing, d.leavers(d.old), d.m.strangers())
	if d.rival != nil {
		all = append(all, d.rival.Missing...)
		all = append(all, d.leavers(d.rival)...)
	}
	var out []shard.Missing
	for _, miss := range all {
		name := miss.ID.Name
		if slices.ContainsFunc(d.Nodes, func(id shard.NodeID) bool { return id.Name == name }) {
			continue
		}
		if _, ok := d.m.forgotten[miss.ID]; ok {
			if !slices.Contains(d.forgotten, miss.ID) {
				d.forgotten = append(d.forgotten, miss.ID)
			}
			continue
		}
		miss.Dead = miss.Dead || d.m.surely(miss.ID)
		i := slices.IndexFunc(out, func(o shard.Missing) bool { return o.ID.Name == name })
		switch {
		case i < 0:
			out = append(out, miss)
		case out[i].ID == miss.ID:
			out[i].Dead = out[i].Dead || miss.Dead
		case out[i].Dead: // of two lives, keep the one that may still live
			out[i] = miss
		}
	}
	for len(out) > maxMissing {
		i := max(slices.IndexFunc(out, func(o shard.Missing) bool { return o.Dead }), 0)
		out = slices.Delete(out, i, i+1)
	}
	return out
}

// leavers returns the nodes of a table that are not in the new one and were not drained before.
func (d *draft) leavers(t *shard.Table) (out []shard.Missing) {
	for i, id := range t.Nodes {
		if d.at(id) != shard.None || d.spared(t, uint16(i)) {
			continue
		}
		out = append(out, shard.Missing{ID: id})
	}
	return out
}

// spared reports whether no partition has to wait for a node that is gone. Either it said goodbye, and others have all that it had. Or
// it was drained and has installed the table that says so. Before that it may still serve.
func (d *draft) spared(t *shard.Table, i uint16) bool {
	p := d.m.peers[t.Nodes[i]]
	return p != nil && (p.left && d.goesOn(t, i) || p.drained && holdsNothing(t, p.id))
}

// kept maps the indexes of a table's nodes to those of the next table, or to None.
func kept(before, t *shard.Table) []uint16 {
	to := make([]uint16, len(before.Nodes))
	for i, id := range before.Nodes {
		to[i] = uint16(indexOf(t.Nodes, id)) //nolint:gosec // -1 is None
	}
	return to
}

// part counts a partition that continues with the copies that are left, without the node that had everything.
func (d *draft) part(had shard.NodeID) {
	if d.partial++; !slices.Contains(d.partialOf, had) {
		d.partialOf = append(d.partialOf, had)
	}
}
