package agreement

import (
	"cmp"
	"slices"
	"time"

	"gamed/internal/cluster/placement"
	"gamed/internal/shard"
)

// This file plans tables. A partition moves in small steps. Each step is a new table. Here node c should
// become the owner:
//
//	owner a · copies b
//	owner a · copies b · filling c     c receives the state
//	owner a · copies b c               c was reported to have everything
//	owner c · copies b a               for all others this looks like a crash in which nothing was lost
//	owner c · copies b                 the extra copy is removed
//
// After a crash the next table only turns copies into owners. New copies are filled from the table after that on.

// stepEvery is the least time between two tables that move partitions. The table after a crash does not wait for it.
const stepEvery = 250 * time.Millisecond

// Owners change in batches, because players wait while the old owner's workers release the entities. One table moves about entitiesAtOnce,
// and at least minMoves partitions.
const (
	entitiesAtOnce = 6000
	minMoves       = 16
)

// holding says which nodes have a partition, as indexes into the nodes of the table that is being made.
type holding struct {
	owner   uint16 // shard.None: the partition is unavailable
	copies  shard.Holders
	filling uint16 // index plus one; 0: no node
	since   uint64
	last    []shard.NodeID // if there is no owner: the last nodes that had everything
	former  []shard.NodeID // nodes that were removed because they were silent: they may be alive, with most of the state
}

// has reports whether a node has all state of the partition.
func (h *holding) has(i uint16) bool { return i != shard.None && (h.owner == i || h.copies.Has(i)) }

func (h *holding) hasAll(nodes []uint16) bool {
	return !slices.ContainsFunc(nodes, func(i uint16) bool { return !h.has(i) })
}

// plan makes the next table. It returns nil when nothing has to change. If rival is not nil, the table absorbs the other side of a
// split. If bump is set, every partition gets a new term.
func (m *Machine) plan(members []shard.NodeID, rival *shard.Table, term uint64, bump bool) *draft {
	d := m.newDraft(members, rival, term)
	want := m.wanted(members)
	at := indexes(want.Names, members)
	ours, theirs := d.sides()
	d.repair = rival != nil || m.lostHolder(d)
	d.Settled, d.moves = true, max(minMoves, entitiesAtOnce/max(m.holdings.Entities, 1))
	calm := !d.repair && !m.restless(members)
	for p := range uint16(shard.Partitions) {
		targets := d.targets(want, at, int(p))
		h := ours.holding(p, targets)
		if h.owner == shard.None && rival != nil {
			if other := theirs.holding(p, targets); other.owner != shard.None {
				other.former = slices.Concat(other.former, h.last, h.former)
				h = other
			} else {
				h.last = append(h.last, other.last...)
				h.former = append(h.former, other.former...)
			}
		}
		switch {
		case d.old.Term == 0: // there is no state yet, so every node has all of it
			h.owner = targets[0]
			for _, i := range targets[1:] {
				h.copies.Add(i)
			}
		case h.owner == shard.None && d.awaits(p, &h):
		case h.owner == shard.None:
			d.beginAnew(p, &h, targets)
		case !d.repair:
			d.advance(p, &h, targets, calm)
		}
		d.put(p, &h, bump)
		d.Settled = d.Settled && (h.owner == shard.None || h.owner == targets[0] && h.hasAll(targets) && h.copies.Len() < len(targets) && h.filling == 0)
	}
	if !bump && d.sameAs(m.table) {
		return nil
	}
	d.Seal()
	return d
}

// lostHolder reports whether an owner is gone. Then the next table only repairs, so that players wait as briefly as possible.
func (m *Machine) lostHolder(d *draft) bool {
	for _, o := range m.table.Owner {
		if o != shard.None && d.keep(o) == shard.None {
			return true
		}
	}
	return false
}

// targets returns the nodes that should have a partition, the owner first.
func (d *draft) targets(want *placement.Assignment, at func(uint16) uint16, p int) (list []uint16) {
	for n := range 1 + d.m.cfg.Copies {
		if i := at(want.Holder(p, n)); i != shard.None {
			list = append(list, i)
		}
	}
	return list
}

// side maps the nodes of one side's table to those of the new table. Nodes that went over to the other side do not count.
type side struct {
	d      *draft
	t      *shard.Table
	kept   []uint16
	others []shard.NodeID // the nodes of the other side
}

func (d *draft) sides() (ours, theirs side) {
	ours = side{d, d.old, kept(d.old, d.Table), d.theirs}
	if d.rival == nil {
		return ours, theirs
	}
	theirs = side{d, d.rival, kept(d.rival, d.Table), d.old.Nodes}
	for i, id := range d.old.Nodes {
		if slices.Contains(d.theirs, id) {
			ours.kept[i] = shard.None
		}
	}
	for i, id := range d.rival.Nodes {
		if !slices.Contains(d.theirs, id) {
			theirs.kept[i] = shard.None
		}
	}
	return ours, theirs
}

func (s *side) at(i uint16) uint16 {
	if int(i) < len(s.kept) {
		return s.kept[i]
	}
	return shard.None
}

// holding returns the nodes that still have a partition. If its owner is gone, a copy becomes the owner, if possible one that placement
// wants there.
func (s *side) holding(p uint16, targets []uint16) holding {
	h := holding{owner: s.at(s.t.Owner[p])}
	for n := range s.t.Former[p].Len() {
		h.former = append(h.former, s.t.Missing[s.t.Former[p].At(n)].ID)
	}
	if s.t.Owner[p] == shard.None {
		for n := range s.t.Last[p].Len() {
			id := s.t.Missing[s.t.Last[p].At(n)].ID
			h.last = append(h.last, id)
			// A node that comes from the other side of a split may have passed the partition on there. That side's table knows.
			if h.owner == shard.None && !slices.Contains(s.others, id) {
				h.owner = s.d.at(id)
			}
		}
		return h
	}
	leaves := func(i uint16) {
		if s.at(i) == shard.None {
			h.former = append([]shard.NodeID{s.t.Nodes[i]}, h.former...) // the latest first
		}
	}
	for n := range s.t.Copies[p].Len() {
		h.copies.Add(s.at(s.t.Copies[p].At(n)))
		leaves(s.t.Copies[p].At(n))
	}
	leaves(s.t.Owner[p])
	if f := s.t.Filling[p]; f > 0 {
		if i := s.at(f - 1); i != shard.None {
			h.filling, h.since = i+1, s.t.Since[p]
		}
	}
	if h.owner != shard.None {
		return h
	}
	next := h.copies.At(0)
	for _, i := range targets {
		if h.copies.Has(i) {
			next = i
			break
		}
	}
	if next == shard.None {
		id, _ := s.t.OwnerOf(p)
		last := append([]shard.NodeID{id}, s.t.CopiesOf(p)...)
		return holding{owner: shard.None, last: last, former: slices.DeleteFunc(h.former, func(id shard.NodeID) bool { return slices.Contains(last, id) })}
	}
	h.owner = next
	h.copies.Remove(next)
	return h
}

// goesOn reports whether other nodes in the new table have everything that a node had.
func (d *draft) goesOn(t *shard.Table, i uint16) bool {
	for p := range uint16(shard.Partitions) {
		if t.Owner[p] != i && !t.Copies[p].Has(i) {
			continue
		}
		others := t.Copies[p]
		others.Add(t.Owner[p])
		others.Remove(i)
		there := false
		for n := range others.Len() {
			there = there || d.at(t.Nodes[others.At(n)]) != shard.None
		}
		if !there {
			return false
		}
	}
	return true
}

// awaits reports whether a node that had a partition may still come back. Until then the partition is unavailable.
func (d *draft) awaits(p uint16, h *holding) bool {
	for _, miss := range d.Missing { // a former copy that was back, and is silent again, is no longer named by the table
		if !miss.Dead && d.m.hasSpare(miss.ID, p) && !slices.Contains(h.last, miss.ID) && !slices.Contains(h.former, miss.ID) {
			h.former = append(h.former, miss.ID)
		}
	}
	d.Last[p], d.Former[p] = d.silent(h.last), d.silent(h.former)
	if d.Last[p].Len()+d.Former[p].Len() == 0 {
		// All holders that this side knows are dead. But if it is not the larger side, the other one may have moved the partition before.
		var others []shard.NodeID
		for _, m := range d.Missing {
			if !m.Dead {
				others = append(others, m.ID)
			}
		}
		stayed := 0 // nodes that have just started do not make this side larger: their last lives may have been drained on the other one
		for _, id := range d.Nodes {
			if d.old.Has(id) {
				stayed++
			}
		}
		// A larger side must wait too if the holders were cut off before they died. They may have passed the partition to a silent node.
		wasCutOff := !d.m.cfg.Quorum && d.old.Owner[p] == shard.None
		if len(others) >= stayed || wasCutOff {
			d.Former[p] = d.silent(others)
		}
	}
	return d.Last[p].Len()+d.Former[p].Len() > 0
}

// hasSpare reports whether a node has some state of a partition. For a node without a link, its last report counts.
func (m *Machine) hasSpare(id shard.NodeID, part uint16) bool {
	p := m.peers[id]
	return id == m.self && m.holdings.Spares.Has(part) || p != nil && p.spares.Has(part)
}

// partTerms has the term of a table for each partition.
type partTerms [shard.Partitions]uint64

// noteHolders remembers the last table in which each node had all of a partition. Tables forget a former copy as soon as it is back. Its
// spare state must still be preferred to that of an earlier copy, and to the few entities of a filling node.
func (m *Machine) noteHolders(t *shard.Table) {
	for i, id := range t.Nodes {
		if m.heldIn[id] == nil {
			m.heldIn[id] = new(partTerms)
		}
		for p := range t.Owner {
			if t.Owner[p] == uint16(i) || t.Copies[p].Has(uint16(i)) {
				m.heldIn[id][p] = t.Term
			}
		}
	}
}

// lastHeld returns the term that noteHolders has remembered, or 0.
func (m *Machine) lastHeld(id shard.NodeID, part uint16) uint64 {
	if terms := m.heldIn[id]; terms != nil {
		return terms[part]
	}
	return 0
}

// silent returns those of the nodes that are missing and may live.
func (d *draft) silent(ids []shard.NodeID) (list shard.Holders) {
	for _, id := range ids {
		if i := d.missed(id); i != shard.None && !d.Missing[i].Dead {
			list.Add(i)
		}
	}
	return list
}

// beginAnew finds an owner for a partition when all nodes that had it are known to be dead. The next best state is on a former copy that
// was not yet told to delete it. If there is none, the partition starts empty.
func (d *draft) beginAnew(p uint16, h *holding, targets []uint16) {
	h.last = append(h.last, h.former...)
	had := len(h.last) > 0
	order := slices.Concat(h.last, d.Nodes)
	*h = holding{owner: shard.None, last: h.last}
	for n := len(order) - len(d.Nodes) - 1; n >= 0; n-- { // a node that is back may not have reported its state yet
		if i := d.at(order[n]); i != shard.None {
			h.owner = i
		}
	}
	slices.SortStableFunc(order, func(a, b shard.NodeID) int { return cmp.Compare(d.m.lastHeld(b, p), d.m.lastHeld(a, p)) })
	for _, id := range order {
		if d.m.hasSpare(id, p) {
			if i := d.at(id); i != shard.None {
				h.owner = i
				break
			}
		}
	}
	switch {
	case h.owner != shard.None && had:
		d.part(h.last[0])
	case h.owner == shard.None:
		if len(targets) > 0 {
			h.owner = targets[0]
		}
		if had {
			d.emptied++
		}
		for _, id := range h.last {
			if !slices.Contains(d.lost, id) {
				d.lost = append(d.lost, id)
			}
		}
	}
	h.last = nil
}

// advance moves a partition one step further. If calm is set, the step leads towards the targets. Otherwise it only makes sure that there
// are enough copies.
func (d *draft) advance(p uint16, h *holding, targets []uint16, calm bool) {
	if !calm { // keep the present nodes, and add wanted ones until there are enough
		stay := []uint16{h.owner}
		for n := range h.copies.Len() {
			stay = append(stay, h.copies.At(n))
		}
		for _, i := range targets {
			if len(stay) <= d.m.cfg.Copies && !slices.Contains(stay, i) {
				stay = append(stay, i)
			}
		}
		targets = stay
	}
	wanted := func(i uint16) bool { return slices.Contains(targets, i) }
	if h.filling > 0 && d.m.filled.Has(p) && d.m.sameFilling(d, p, h) {
		h.copies.Add(h.filling - 1)
		h.filling, h.since = 0, 0
	} else if first := d.heir(h, targets); h.copies.Has(first) {
		if d.moves--; d.moves < 0 {
			return
		}
		h.copies.Remove(first)
		h.copies.Add(h.owner)
		h.owner = first
		return
	}
	if h.filling > 0 && !wanted(h.filling-1) {
		h.filling, h.since = 0, 0
	}
	settled := h.hasAll(targets) // a drained node is removed even if no node can replace it
	for n := h.copies.Len() - 1; n >= 0; n-- {
		if i := h.copies.At(n); (settled || h.copies.Len() > d.m.cfg.Copies) && !wanted(i) {
			h.copies.Remove(i)
		}
	}
	for _, i := range targets {
		if h.filling == 0 && !h.has(i) && h.copies.Len() < shard.MaxHolders {
			h.filling, h.since = i+1, d.Term
		}
	}
}

// heir returns the node that should become the owner as soon as it is a copy. An owner that drains does not wait for the best one: its
// worker may be blocked, and could then fill no node.
func (d *draft) heir(h *holding, targets []uint16) uint16 {
	if !h.has(targets[0]) && d.m.isDraining(d.Nodes[h.owner]) {
		for n := range h.copies.Len() {
			if i := h.copies.At(n); !d.m.isDraining(d.Nodes[i]) {
				return i
			}
		}
	}
	return targets[0]
}

// sameFilling reports whether the report of a full node belongs to this filling, and not to an earlier one.
func (m *Machine) sameFilling(d *draft, p uint16, h *holding) bool {
	id, ok := m.table.FillingOf(p)
	return ok && d.Nodes[h.filling-1] == id && m.table.Since[p] == h.since
}

// put writes a partition into the table.
func (d *draft) put(p uint16, h *holding, bump bool) {
	before, owned := d.old.OwnerOf(p)
	d.Owner[p], d.Copies[p] = h.owner, h.copies
	if bump || (h.owner != shard.None) != owned || owned && d.Nodes[h.owner] != before {
		d.PartTerm[p] = d.Term
		if h.filling > 0 { // a new owner starts the filling again
			h.since = d.Term
		}
	}
	d.Filling[p], d.Since[p] = h.filling, h.since
	if h.owner != shard.None {
		d.Former[p] = d.silent(slices.Concat(h.last, h.former))
	}
}

// sameAs reports whether the draft says the same as a table.
func (d *draft) sameAs(t *shard.Table) bool {
	return slices.Equal(d.Nodes, t.Nodes) && slices.Equal(d.Missing, t.Missing) && d.Owner == t.Owner && d.Copies == t.Copies &&
		d.Filling == t.Filling && d.Since == t.Since && d.Last == t.Last && d.Former == t.Former && d.WantCopies == t.WantCopies && d.Settled == t.Settled
}

// moveOn makes the next table of a move, when the previous one has been in force for stepEvery. It is used while the members stay the same.
// Under quorum it waits for the old leases: a further table would begin that wait again.
func (m *Machine) moveOn(members []shard.NodeID, sig string) {
	w := &m.pending
	fenced := m.holdings.Floor > 0 && slices.Min(m.table.PartTerm[:]) <= m.holdings.Floor
	if w.inPlace && !fenced || !m.force.whole || m.now-m.installed < stepEvery || m.now-m.installed < healedMax && m.Merged() == 0 || m.inDoubt(members) {
		return
	}
	if d := m.plan(members, nil, m.nextTerm(), fenced); d != nil {
		m.bring(d, sig)
		m.pending.inPlace = false
		return
	}
	w.inPlace = !m.restless(members)
}

// holdsNothing reports whether a table gives a node no role for any partition.
func holdsNothing(t *shard.Table, id shard.NodeID) bool {
	roles := t.Roles(id)
	return !slices.ContainsFunc(roles[:], func(r shard.Role) bool { return r != shard.Nothing })
}

// carryCopies returns the filling nodes that are still known to be full after a new table: those whose filling the table did not change.
func carryCopies(before, t *shard.Table, filled *shard.PartSet) (out shard.PartSet) {
	for p := range uint16(shard.Partitions) {
		was, ok1 := before.FillingOf(p)
		is, ok2 := t.FillingOf(p)
		if filled.Has(p) && ok1 && ok2 && was == is && before.Since[p] == t.Since[p] {
			out.Add(p)
		}
	}
	return out
}

// wins reports whether the side of table a continues after a split, and not the side of b. The side with more members wins, then the one
// with the later table, then the one whose coordinator has the lower name.
func wins(a, b *shard.Table) bool {
	return cmp.Or(cmp.Compare(len(a.Nodes), len(b.Nodes)), cmp.Compare(a.Term, b.Term), cmp.Compare(b.Coordinator, a.Coordinator)) > 0
}

// outranks reports whether a peer comes from the other side of a split and this node's side continues, although the peer's table is newer.
func (m *Machine) outranks(p *peer) bool {
	t := m.ahead
	return !m.cfg.Quorum && t != nil && m.Member() && p.reported && p.belongs && p.position.Hash == t.Hash && t.Newer(m.table) &&
		!t.Follows(m.table) && !slices.Contains(t.Absorbed, m.table.Hash) && wins(m.table, t)
}

// rise makes a table with the same content, but with a term above that of the losing side. Only then do the losing side's nodes accept the
// tables that follow.
func (m *Machine) rise(members []shard.NodeID, sig string) bool {
	if !slices.ContainsFunc(m.linked(), m.outranks) {
		return false
	}
	m.bring(m.plan(members, nil, m.nextTerm(), true), sig)
	return true
}

// fill records partitions whose filling node has everything. It reports whether any of them is new.
func (m *Machine) fill(table uint64, parts *shard.PartSet) bool {
	if table != m.table.Hash || !m.filled.AddAll(parts) {
		return false
	}
	m.pending.inPlace = false
	return true
}

// Merged returns the hash of the table if every member has installed it and has no commands left from a split. Otherwise it returns 0.
func (m *Machine) Merged() uint64 {
	for _, id := range m.table.Nodes {
		if p := m.peers[id]; id == m.self && !m.merged() || id != m.self && (p == nil || !p.merged || p.last != m.table.Hash) {
			return 0
		}
	}
	return m.table.Hash
}

// merged reports whether the owners have all commands that this node kept when it last changed sides.
func (m *Machine) merged() bool { return m.holdings.Merged >= m.switched }
