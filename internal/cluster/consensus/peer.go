package consensus

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"gamed/internal/shard"
)

// peer is what this node knows about one process of another node.
type peer struct {
	id       shard.NodeID
	state    peerState
	isSeen   bool // gossip says that it is alive
	isDetour bool
	since    time.Duration // while it is linked: since when
	contact  time.Duration // when it was last heard
	report   *Report       // nil: none has come over the present link

	owed      uint64 // a table that it did not have at owedSince
	owedSince time.Duration

	backed time.Duration // when this node sent the last heartbeat whose answer backs its lease; 0: none
	answer answer
}

type peerState uint8

const (
	silent   peerState = iota
	linked             // its link works
	closed             // the other side has closed its link
	refusing           // and its port refuses connections since. A firewall can do both, so this is only a good guess that it has ended
	left               // it has said goodbye
)

const (
	lagFor   = 5 * time.Second  // a linked member that does not get a table onto its disk in this time counts as silent
	leaveFor = 10 * time.Minute // a silent member without vote or partition leaves the table after this time
)

func (m *Machine) peer(id shard.NodeID) *peer {
	p := m.peers[id]
	if p == nil {
		p = &peer{id: id, contact: m.now}
		m.peers[id] = p
	}
	return p
}

func (ev LinkUp) apply(m *Machine) {
	if p := m.peer(ev.ID); p.state != left {
		p.state = linked
		p.isDetour = ev.IsDetour
		p.report = nil
		p.owed = 0
		p.since = m.now
		p.contact = m.now
	}

	m.links = nil
	m.entry.changed = m.now
	m.mustProbe = true
	m.claim.isRenewalDue = true // see lacksRenewal

	if m.leaving {
		m.out = append(m.out, Send{ev.ID, Message{Goodbye: true}})
	}
}

func (ev LinkDown) apply(m *Machine) {
	p := m.peer(ev.ID)
	if p.state != linked {
		return
	}

	p.state = silent
	p.report = nil
	if ev.Closed { // the other side may guess that this process has ended, and not wait for its lease
		p.state = closed
		p.backed = 0
		p.answer = answer{}
	}

	m.links = nil
	m.entry.changed = m.now
	m.leading.lastLoss = m.now
	m.mustProbe = true
}

func (ev Heard) apply(m *Machine) {
	p := m.peers[ev.From]
	r := ev.Report
	if p == nil {
		return
	}

	p.contact = m.now
	if p.state != linked || r.Member == 0 {
		return
	}
	if p.report == nil {
		m.links = nil
		m.entry.changed = m.now
	}

	m.hasNews = m.hasNews || p.report == nil || p.report.differs(r)
	p.report = r
	m.answered(p, ev.Sent)
}

// differs reports whether a later report says something that cannot wait for the next tick.
func (r *Report) differs(later *Report) bool {
	hasMoved := r.Cluster != later.Cluster || r.Wants != later.Wants || r.Draining != later.Draining
	hasLost := len(r.Links) > len(later.Links) || len(r.Lapsed) != len(later.Lapsed) || len(r.Refusing) != len(later.Refusing)
	return hasMoved || hasLost || r.Counter != later.Counter
}

// wakeUp ends a pause. The silence of other nodes means nothing then, and they may have gone on without this one.
func (m *Machine) wakeUp() {
	for _, p := range m.peers {
		p.since = m.now
		p.contact = m.now
		p.owed = 0
	}

	m.lease.resumed = m.now
	m.lease.apartSince = 0
	m.entry.strangerSince = 0
	m.claim.sameSince = m.now
	m.mustProbe = true
	m.hasNews = true
}

// linked returns the peers that have a link and have reported, sorted by name, so that a simulation can be repeated.
func (m *Machine) linked() []*peer {
	if m.links == nil {
		m.links = []*peer{}
		for _, p := range m.peers {
			if p.state == linked && p.report != nil {
				m.links = append(m.links, p)
			}
		}
		slices.SortFunc(m.links, func(a, b *peer) int {
			return cmp.Or(cmp.Compare(a.id.Name, b.id.Name), cmp.Compare(a.id.Boot, b.id.Boot))
		})
	}
	return m.links
}

// routeTo returns the linked process of a member, or nil. Of several it prefers the one that the table names.
func (m *Machine) routeTo(id shard.MemberID) (route *peer) {
	for _, p := range m.linked() {
		if p.report.Member == id && (route == nil || m.table.MemberOf(p.id) != nil) {
			route = p
		}
	}
	return route
}

// isLinked reports whether a member is this node, or has a link to it and takes part in its cluster.
func (m *Machine) isLinked(id shard.MemberID) bool {
	if id == m.member {
		return true
	}
	p := m.routeTo(id)
	return p != nil && m.isKin(p.report)
}

// isKin reports whether a node belongs to this cluster, or is about to. That is so for a blank node that asks to join. After a recovery it
// is so for the members that still have the old cluster's id.
func (m *Machine) isKin(r *Report) bool {
	t := m.table
	switch r.Cluster {
	case 0:
		return r.Wants != 0 && r.Wants == t.Cluster
	case t.Parent:
		return t.Member(r.Member) != nil
	}
	return r.Cluster == t.Cluster
}

// hasKin reports whether another node of this cluster is linked.
func (m *Machine) hasKin() bool {
	return slices.ContainsFunc(m.linked(), func(p *peer) bool { return m.isKin(p.report) })
}

// hasMajority reports whether this node is linked with most voters.
func (m *Machine) hasMajority() bool { return m.log != nil && m.log.hasMajority(m.isLinked) }

// isLagging reports whether a linked peer has not got a table in time.
func (m *Machine) isLagging(p *peer) bool { return !m.knows(p, p.owed) && m.now-p.owedSince > lagFor }

// knows reports whether a linked peer has a table of this cluster, or a later one.
func (m *Machine) knows(p *peer, table uint64) bool {
	return table == 0 || p.report.Cluster == m.table.Cluster && p.report.Table >= table
}

// isVouchedFor reports whether another node of this cluster has a link to a process. One dead link between two live nodes moves nothing.
func (m *Machine) isVouchedFor(id shard.NodeID) bool {
	return slices.ContainsFunc(m.linked(), func(p *peer) bool { return m.isKin(p.report) && slices.Contains(p.report.Links, Short(id)) })
}

// isRefusing reports whether a process's port refuses connections. If the link to it was a detour, only other nodes can find that out.
func (m *Machine) isRefusing(p *peer) bool {
	says := func(o *peer) bool { return m.isKin(o.report) && slices.Contains(o.report.Refusing, Short(p.id)) }
	return p.state == refusing || p.isDetour && slices.ContainsFunc(m.linked(), says)
}

// watchPeers updates what depends on time alone.
func (m *Machine) watchPeers() {
	for _, p := range m.linked() {
		if !m.isKin(p.report) || m.table.Member(p.report.Member) == nil {
			p.owed = 0
		} else if m.knows(p, p.owed) {
			p.owed = m.table.Term
			p.owedSince = m.now
		}
	}

	var lapsed, refuse []uint32
	for _, member := range m.table.Members {
		if member.Node == m.cfg.Self || member.Presence != shard.Up {
			continue
		}
		if p := m.peer(member.Node); m.silence(p) >= leaseTime {
			lapsed = append(lapsed, Short(p.id))
		} else if p.state == refusing {
			refuse = append(refuse, Short(p.id))
		}
	}

	m.mustProbe = m.mustProbe || !slices.Equal(lapsed, m.lapsed) || !slices.Equal(refuse, m.refusing)
	m.lapsed = lapsed
	m.refusing = refuse
	maps.DeleteFunc(m.peers, func(id shard.NodeID, p *peer) bool {
		return !p.isSeen && m.silence(p) > leaveFor && m.table.MemberOf(id) == nil
	})
}

// silence returns for how long a peer has not been heard as a node of this cluster.
func (m *Machine) silence(p *peer) time.Duration {
	if p.state == linked {
		return 0
	}
	return m.now - p.contact
}
