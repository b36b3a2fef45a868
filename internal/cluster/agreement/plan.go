package agreement

import (
	"cmp"
	"slices"
	"strconv"

	"gamed/internal/cluster/placement"
	"gamed/internal/shard"
)

// propose makes the next table, if one is due.
func (m *Machine) propose() {
	members, removed := m.members()
	rival := m.rival()
	if m.cfg.Quorum && m.table.Term > 0 && (!m.majority(m.table.Nodes, m.inReach) || m.outvoted() || m.undecided()) {
		return
	}
	if m.healed && m.now-m.installed < healedMax && !m.spread() || m.wanted(members) == nil {
		return
	}
	if (rival != nil || slices.ContainsFunc(m.linked(), m.outranks)) && m.inDoubt(members) {
		return // a dead member would win partitions that the other side still has
	}
	if m.rise(members, string(m.signature(members, false))) {
		return
	}
	if rival != nil {
		m.unite(members, rival)
		return
	}
	if m.cfg.Quorum && removed {
		if members = m.staying(members); m.wanted(members) == nil {
			return
		}
	}
	contested := m.contested()
	sig := m.signature(members, contested)
	w := &m.pending
	if string(sig) != w.wanted {
		if w.wanted == w.settled {
			w.first = m.now
		}
		w.wanted, w.last = string(sig), m.now
	}
	if string(sig) == w.settled {
		m.moveOn(members, string(sig))
		return
	}
	if m.table.Term > 0 {
		switch waited := m.now - w.first; {
		case removed && (waited < crashDelay || m.inDoubt(members)):
			return
		case !removed && (m.now-m.installed < stepEvery || waited < contactMin && m.silentNodeRestarted()):
			return
		case !removed && m.now-w.last < joinDelay && waited < joinDelayMax:
			return
		}
	}
	d := m.plan(members, nil, m.nextTerm(), contested)
	if d == nil {
		w.settled, w.inPlace = string(sig), false
		return
	}
	m.bring(d, string(sig))
}

// silentNodeRestarted reports whether partitions wait for silent nodes, and one of those has been restarted. Its last life may have passed them
// to nodes that this side has never seen. So the table that would begin them anew waits until such nodes have had time to connect.
func (m *Machine) silentNodeRestarted() bool {
	return !m.cfg.Quorum && slices.Contains(m.table.Owner[:], shard.None) &&
		slices.ContainsFunc(m.table.Missing, func(miss shard.Missing) bool { return !miss.Dead && m.restarted(miss.ID) })
}

// inDoubt reports whether a member that should stay is silent and no other member has a link to it. Within moments it is either heard again
// or given up, so the next table waits.
//
// Nodes that are lost together must leave in one table. With two tables, the first could give a partition to a copy that is lost as well.
//
// A member whose link is new is in doubt until its first report. It may have a newer table, and a table made here would begin a split.
// After a pause of this node, old links prove nothing either: their reports may have waited in the socket.
func (m *Machine) inDoubt(members []shard.NodeID) bool {
	return slices.ContainsFunc(members, func(id shard.NodeID) bool {
		if id == m.self {
			return false
		}
		if p := m.peers[id]; p != nil && p.linked {
			return !p.reported && m.now-p.up < contactMin || p.answered < m.lease.resumed && m.now-m.lease.resumed < contactMax
		}
		vouched, _ := m.witnesses(id)
		return !vouched
	})
}

// staying leaves out the nodes that want to join. Under quorum a table that removes nodes must not add any. Then every majority of it
// shares a node with every majority of the table before.
func (m *Machine) staying(members []shard.NodeID) (out []shard.NodeID) {
	for _, id := range members {
		if m.table.Has(id) {
			out = append(out, id)
		}
	}
	if len(out) == 0 {
		return members
	}
	return out
}

// unite makes the table that absorbs the other side of a split.
func (m *Machine) unite(members []shard.NodeID, rival *shard.Table) {
	for _, id := range m.theirs(rival) {
		if !slices.ContainsFunc(members, func(o shard.NodeID) bool { return o.Name == id.Name }) {
			members = append(members, id)
		}
	}
	if m.wanted(members) == nil {
		return
	}
	m.bring(m.plan(members, rival, m.nextTerm(), true), string(m.signature(members, false)))
}

// bring installs a table that was made here, or puts it to the vote, and sends it to the others. sig is the signature that it was planned
// for.
func (m *Machine) bring(d *draft, sig string) {
	if m.votes() && !m.lead() {
		return
	}
	d.sig, m.vote.draft, m.cfg.MinTerm = sig, d, max(m.cfg.MinTerm, d.Term)
	switch {
	case m.votes():
		m.accept(m.vote.Promised, d.Table)
		m.count()
	case m.founds(d.Table):
		m.found(d.Table)
		m.probe = true
	default:
		m.install(d.Table)
	}
	m.offer(d.Table)
}

// brought completes the installation of a table that was made here.
func (m *Machine) brought(d *draft) {
	m.pending = pending{wanted: d.sig, settled: d.sig}
	if !d.repair && d.OwnerTerm == d.Term {
		m.balanced = m.now
	}
	if len(d.lost) > 0 {
		m.out = append(m.out, Emptied{d.emptied, d.lost})
	}
	if d.partial > 0 {
		m.out = append(m.out, Partial{d.partial, d.partialOf})
	}
	for _, id := range d.forgotten {
		delete(m.forgotten, id)
		m.out = append(m.out, Forgotten{id})
	}
	if d.rival != nil {
		m.healed, m.apart = true, 0
		m.out = append(m.out, Absorbed{d.rival})
	}
}

// members returns the nodes that the next table should have, by seniority: the members that are not gone, then the new nodes by name.
// removed reports whether a member is gone.
func (m *Machine) members() (all []shard.NodeID, removed bool) {
	for _, id := range m.table.Nodes {
		if m.gone(id) {
			removed = true
		} else {
			all = append(all, id)
		}
	}
	var fresh []shard.NodeID
	if !m.Member() {
		fresh = append(fresh, m.self)
	}
	for _, p := range m.linked() {
		if indexOf(m.table.Nodes, p.id) < 0 && m.admissible(p) {
			fresh = append(fresh, p.id)
		}
	}
	slices.SortFunc(fresh, func(a, b shard.NodeID) int { return cmp.Compare(a.Name, b.Name) })
	return append(all, fresh...), removed
}

// linked returns the peers with a working link, sorted by name, so that a simulation can be repeated.
func (m *Machine) linked() []*peer {
	if m.links != nil {
		return m.links
	}
	ps := make([]*peer, 0, len(m.peers))
	for _, p := range m.peers {
		if p.linked && !p.left {
			ps = append(ps, p)
		}
	}
	slices.SortFunc(ps, func(a, b *peer) int {
		return cmp.Or(cmp.Compare(a.id.Name, b.id.Name), cmp.Compare(a.id.Boot, b.id.Boot))
	})
	m.links = ps
	return ps
}

// contested reports whether a node knows a fencing token that contradicts the table, or has another table of the same position. Then all
// tokens must grow.
func (m *Machine) contested() bool {
	mine := PositionOf(m.table)
	for _, p := range m.linked() {
		if p.reported && (p.contested && p.position == mine || p.position.conflicts(mine)) {
			return true
		}
	}
	return m.tokens.contested
}

func (m *Machine) isDraining(id shard.NodeID) bool {
	if id == m.self {
		return m.draining
	}
	p := m.peers[id]
	return p != nil && p.draining
}

// signature encodes everything that planning depends on. The result is valid until the next call.
func (m *Machine) signature(members []shard.NodeID, contested bool) []byte {
	b := m.sig[:0]
	for _, id := range members {
		b = append(append(b, id.Name...), '/')
		b = strconv.AppendUint(b, id.Boot, 16)
		if m.isDraining(id) {
			b = append(b, '-')
		}
		b = append(b, ' ')
	}
	if contested {
		b = append(b, '!')
	}
	for _, miss := range m.table.Missing { // what is known about missing nodes may have changed
		if _, ok := m.forgotten[miss.ID]; ok {
			b = append(append(b, " forget "...), miss.ID.Name...)
		} else if !miss.Dead && m.surely(miss.ID) {
			b = append(append(b, " dead "...), miss.ID.Name...)
		}
	}
	m.sig = b
	return b
}

// wanted computes where partitions should be: on the members that do not drain, or on all members if all of them drain. It returns nil
// while the placement is being computed.
func (m *Machine) wanted(members []shard.NodeID) *placement.Assignment {
	names := make([]string, 0, len(members))
	for _, id := range members {
		if !m.isDraining(id) {
			names = append(names, id.Name)
		}
	}
	if len(names) == 0 {
		for _, id := range members {
			names = append(names, id.Name)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if m.target == nil || !slices.Equal(m.target.Names, names) {
		m.target = m.cfg.Place(names)
	}
	return m.target
}

func (m *Machine) nextTerm() uint64 {
	term := max(m.table.Term, m.cfg.MinTerm, m.holdings.Floor)
	for _, p := range m.peers {
		term = max(term, p.position.Term)
		if m.table.Term == 0 {
			term = max(term, p.vote.Promised.Round)
		}
	}
	if m.ahead != nil {
		term = max(term, m.ahead.Term)
	}
	if m.table.Term == 0 {
		return max(term+1, m.cfg.FirstTerm)
	}
	return term + 1
}

// indexes returns a function that converts an index into names to the index of that name in nodes.
func indexes(names []string, nodes []shard.NodeID) func(uint16) uint16 {
	to := make([]uint16, len(names))
	for i, name := range names {
		to[i] = shard.None
		for j, id := range nodes {
			if id.Name == name {
				to[i] = uint16(j)
			}
		}
	}
	return func(i uint16) uint16 {
		if int(i) < len(to) {
			return to[i]
		}
		return shard.None
	}
}
