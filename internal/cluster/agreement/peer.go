package agreement

import (
	"slices"
	"time"

	"gamed/internal/shard"
)

// peer is what this node knows about one life of another node.
type peer struct {
	id      shard.NodeID
	seen    bool // gossip says that it is alive
	lost    bool // gossip says that it is dead
	linked  bool
	up      time.Duration // since when it is linked
	closed  bool          // the other side closed the link
	detour  bool          // see LinkDown
	left    bool          // it said that it leaves for good
	over    bool          // its process has surely ended: it left, its port refuses connections after the link was closed, or another life of it is linked
	ended   time.Duration // when over was set
	contact time.Duration // when it was last heard; valid while it is not linked

	reported  bool // a report has come since the link is up
	position  Position
	last      uint64 // hash of the table in its last report, also while the link is down
	belongs   bool   // it is a member of its own table
	serves    bool   // like belongs, but it stays set when the link ends; see strangers
	founding  bool   // it has agreed to found a cluster with that table
	ahead     uint64
	contested bool
	inForce   bool
	spares    shard.PartSet
	vote      Vote
	readyAt   time.Duration // quorum: when the leases that it backed have ended, by its last report
	answered  time.Duration // when we sent the latest heartbeat that it has answered
	backed    time.Duration // quorum: when we sent the latest heartbeat whose answer backs this node's lease
	links     []uint64
	draining  bool
	drained   bool // it has reported a table that gives it no role, and has no state left
	merged    bool // see Report

	newer, asked time.Duration // when its newer table was first noticed, and when its table was last fetched; 0: never

	member     bool // it was in one of our tables
	again      bool // it came back into one
	flaps      bool // it came back twice within a short time
	readmitted time.Duration
}

func (m *Machine) peer(id shard.NodeID) *peer {
	p := m.peers[id]
	if p == nil {
		p = &peer{id: id, contact: m.now}
		m.peers[id] = p
	}
	return p
}

func (m *Machine) see(ev Seen) {
	p := m.peer(ev.ID)
	if !p.seen {
		m.changed = m.now
	}
	p.seen, p.lost = true, false
	if !p.reported {
		p.draining = ev.Draining
	}
}

func (m *Machine) linkUp(id shard.NodeID) {
	p := m.peer(id)
	p.linked, p.up, p.closed, p.over = true, m.now, false, p.left
	m.links = nil
	m.changed = m.now
	for other, q := range m.peers {
		if other.Name == id.Name && other != id && !q.linked {
			m.end(q)
		}
	}
}

func (m *Machine) linkDown(ev LinkDown) {
	p := m.peer(ev.ID)
	if p.linked {
		p.contact = m.now - max(ev.Silent, 0)
	}
	m.links = nil
	p.linked, p.reported, p.links, p.position = false, false, nil, Position{}
	p.belongs, p.founding, p.ahead, p.inForce, p.vote = false, false, 0, false, Vote{}
	p.closed, p.detour, p.newer = ev.Closed, ev.Detour, 0
	m.changed = m.now
	if m.restarted(ev.ID) {
		m.end(p)
	}
}

// end records that a peer's process has surely ended.
func (m *Machine) end(p *peer) {
	if !p.over {
		p.over, p.ended = true, m.now
	}
}

// maxTerm is larger than every term that a real cluster can reach. termsAhead is the largest believable distance between a term and our
// own.
const (
	maxTerm    = 1 << 62
	termsAhead = 1 << 32
)

// believable reports whether a term can be real.
func (m *Machine) believable(term uint64) bool {
	return term <= maxTerm && (m.table.Term == 0 || term <= m.table.Term+termsAhead)
}

func (m *Machine) report(ev Report) {
	p := m.peers[ev.From]
	if p == nil || !p.linked {
		return
	}
	if !m.believable(ev.Position.Term) {
		m.out = append(m.out, Refuse{ev.From, "impossible term"})
		return
	}
	if !p.reported {
		m.changed = m.now
	}
	p.reported, p.position, p.contested, p.draining = true, ev.Position, ev.Contested, ev.Draining
	p.last, p.merged, p.spares = ev.Position.Hash, ev.Merged, ev.Spares
	p.drained = p.draining && p.merged && p.spares.Empty() && (p.drained || p.last == m.table.Hash && holdsNothing(m.table, p.id))
	m.fill(ev.Position.Hash, &ev.Filled)
	p.belongs, p.ahead, p.inForce, p.readyAt = ev.Member, ev.Ahead, ev.InForce, m.now+max(ev.Fence, 0)
	p.vote, p.founding, p.serves = ev.Vote, ev.Founding, ev.Member
	p.links = append(p.links[:0], ev.Links...)
	if ev.Sent > p.answered && ev.Sent <= m.now {
		p.answered = ev.Sent
	}
	if m.backs(p) {
		p.backed = p.answered
	}
}

// gone reports whether a node of the table counts as dead. One of these must be true:
//
//   - It left, another life of it is linked, or its link was closed and its port refuses connections.
//   - It has been silent for 2 s, no other member has a link to it, and gossip or another member says that it is gone.
//   - It has been silent for 3 s, and no other member has a link to it.
func (m *Machine) gone(id shard.NodeID) bool {
	p := m.peers[id]
	if id == m.self {
		return false
	}
	if p == nil || p.left {
		return true
	}
	if p.linked {
		return false
	}
	if m.surely(id) {
		return true
	}
	silent := m.now - p.contact
	if silent < contactMin && !p.detour { // this node cannot see the port of a node behind a detour, so the witnesses decide at once
		return false
	}
	vouched, agreed := m.witnesses(id)
	return !vouched && (p.lost || agreed || silent >= contactMax)
}

// surely reports whether the process of a node has ended without doubt, or an operator says so.
func (m *Machine) surely(id shard.NodeID) bool {
	p := m.peers[id]
	if id == m.self || p != nil && p.linked && !p.left {
		return false
	}
	if id.Name == m.self.Name || p != nil && p.over {
		return true
	}
	if _, ok := m.forgotten[id]; ok && !(m.Member() && m.table.Has(id)) { // a node that is in the table must be found gone first
		return true
	}
	return m.restarted(id)
}

// restarted reports whether a later life of a node is linked. Another life that was in our tables before this one is not a later life: it
// is an earlier one, whose dead link has not been noticed yet.
func (m *Machine) restarted(id shard.NodeID) bool {
	for other, q := range m.peers {
		if other.Name == id.Name && other != id && q.linked && !q.left && !(q.member && m.table.Has(id)) {
			return true
		}
	}
	return false
}

// witnesses asks what the other members of the table report about a node. vouched: at least one has a link to it. agreed: at least one has
// none.
func (m *Machine) witnesses(id shard.NodeID) (vouched, agreed bool) {
	for _, w := range m.table.Nodes {
		p := m.peers[w]
		if p == nil || !p.linked || !p.reported || w == id {
			continue
		}
		if p.sees(id) {
			vouched = true
		} else {
			agreed = true
		}
	}
	return vouched, agreed
}

// admissible reports whether a node that is not in the table may join it.
func (m *Machine) admissible(p *peer) bool {
	switch {
	case !p.linked, !p.reported, p.left, p.id.Name == m.self.Name:
		return false
	case p.belongs && p.position.newer(PositionOf(m.table)): // we have to join its table, not it ours
		return false
	case m.foreign(p): // it comes with its whole side of a split: see heal.go
		return false
	case m.table.Term == 0 && p.founding: // it belongs to another cluster that is being founded
		return false
	}
	for _, id := range m.table.Nodes {
		if id.Name == p.id.Name && id != p.id && !m.gone(id) {
			return false
		}
	}
	for other, q := range m.peers { // of two lives that are both linked, the older link stays: see mesh
		if other.Name == p.id.Name && other.Boot < p.id.Boot && q.linked && q.reported && !q.left {
			return false
		}
	}
	return true
}

// sees reports whether the peer has a working link to a node.
func (p *peer) sees(id shard.NodeID) bool {
	return slices.ContainsFunc(p.links, func(boot uint64) bool { return boot>>32 == id.Boot>>32 })
}
