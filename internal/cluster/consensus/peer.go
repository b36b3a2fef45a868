package consensus

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/shard"
)

// peer is what this node knows about one process of another node.
type peer struct {
	id              shard.NodeID
	state           peerState
	isAliveInGossip bool // gossip says that it is alive
	isDetour        bool
	linkedAt        time.Duration // while it is linked: since when
	lastContact     time.Duration // when it was last heard from
	lastRaftMessage time.Duration // when its last Raft message came
	listedAt        time.Duration // when this node got the first table that lists it; 0: unknown
	report          *Report       // nil: none received over the current link

	expectedTable uint64 // the term of the table that it must persist, see isLaggingBehindTable
	expectedSince time.Duration
	behindSince   time.Duration // since when it has lacked entries that no leader could send it, see updatePeersIfLeaderless
	reportedAfter time.Duration // when this node sent the last heartbeat that the peer has acked; report is newer than that

	ackedSentAt time.Duration // when this node sent the last heartbeat whose ack backs its lease; 0: none
	pendingAck  heartbeatAck
}

type peerState uint8

const (
	peerSilent   peerState = iota
	peerLinked             // its link works
	peerClosed             // the other side has closed its link
	peerRefusing           // closed, and its port refuses connections. It has probably exited, but a firewall looks the same
	peerLeft               // it has left gracefully
)

const (
	maxTableLag       = 5 * time.Second  // a linked member that does not persist a table in this time counts as silent
	removeSilentAfter = 10 * time.Minute // a silent member without data directory, vote or partition leaves the table after this time
)

func (m *Machine) getOrAddPeer(id shard.NodeID) *peer {
	p := m.peers[id]
	if p == nil {
		p = &peer{id: id, lastContact: m.now}
		m.peers[id] = p
	}
	return p
}

func (ev LinkUp) apply(m *Machine) {
	if p := m.getOrAddPeer(ev.ID); p.state != peerLeft {
		p.state = peerLinked
		p.isDetour = ev.IsDetour
		p.report = nil
		p.expectedTable = 0
		p.linkedAt = m.now
		p.lastContact = m.now
	}

	m.linkedCache = nil
	m.join.peersChangedAt = m.now
	m.mustSendHeartbeats = true
	m.claim.isRenewalDue = true // a renewal shows the peer whether it uses the real database or a stale copy

	if m.isLeaving {
		m.actions = append(m.actions, Send{ev.ID, Message{Goodbye: true}})
	}
}

func (ev LinkDown) apply(m *Machine) {
	p := m.getOrAddPeer(ev.ID)
	if p.state != peerLinked {
		return
	}

	p.state = peerSilent
	p.report = nil
	if ev.Closed { // the other side may guess that this process has exited, and not wait for its lease
		p.state = peerClosed
		p.ackedSentAt = 0
		p.pendingAck = heartbeatAck{}
	}

	m.linkedCache = nil
	m.join.peersChangedAt = m.now
	m.planner.linkLostAt = m.now
	m.mustSendHeartbeats = true
}

func (ev ReportReceived) apply(m *Machine) {
	p := m.peers[ev.From]
	r := ev.Report
	if p == nil {
		return
	}

	p.lastContact = m.now
	if p.state != peerLinked || r.Member == 0 {
		return
	}
	if p.report == nil {
		m.linkedCache = nil
		m.join.peersChangedAt = m.now
	}

	m.needsReconcile = m.needsReconcile || p.report == nil || p.report.hasUrgentChange(r)
	p.report = r
	m.join.isStillAlone = m.join.isStillAlone && r.Cluster != m.table.Cluster
	p.reportedAfter = max(p.reportedAfter, ev.HeartbeatSentAt)
	m.recordHeartbeatAck(p, ev.HeartbeatSentAt)
}

// hasUrgentChange reports whether a later report has a change that cannot wait for the next tick.
func (r *Report) hasUrgentChange(later *Report) bool {
	hasMoved := r.Cluster != later.Cluster || r.WantedCluster != later.WantedCluster || r.Draining != later.Draining
	hasLost := len(r.Links) > len(later.Links) || len(r.Lapsed) != len(later.Lapsed) || len(r.Refusing) != len(later.Refusing)
	return hasMoved || hasLost || r.ClaimCounter != later.ClaimCounter
}

// resetTimersAfterPause runs after this process was paused. The silence of other nodes means nothing then, and they may have continued
// without this one.
func (m *Machine) resetTimersAfterPause() {
	for _, p := range sched.Range(m.peers) {
		p.linkedAt = m.now
		p.lastContact = m.now
		p.expectedTable = 0
	}

	m.health.behind.ticks = nil // a pause explains a slow store, but not one that keeps failing
	m.lease.resumedAt = m.now
	m.lease.noQuorumSince = 0
	m.join.wrongClusterSince = 0
	m.claim.unchangedSince = m.now
	m.mustSendHeartbeats = true
	m.needsReconcile = true
}

// linkedPeers returns the peers that have a link and have reported, sorted by name, so that simulations are deterministic.
func (m *Machine) linkedPeers() []*peer {
	if m.linkedCache == nil {
		m.linkedCache = []*peer{}
		for _, p := range sched.Range(m.peers) {
			if p.state == peerLinked && p.report != nil {
				m.linkedCache = append(m.linkedCache, p)
			}
		}
		slices.SortFunc(m.linkedCache, func(a, b *peer) int {
			return cmp.Or(cmp.Compare(a.id.Name, b.id.Name), cmp.Compare(a.id.Boot, b.id.Boot))
		})
	}
	return m.linkedCache
}

// linkedPeerOf returns the linked process of a member, or nil. Of several it prefers the one that the table names.
func (m *Machine) linkedPeerOf(id shard.MemberID) (found *peer) {
	for _, p := range m.linkedPeers() {
		if p.report.Member == id && (found == nil || m.table.MemberOf(p.id) != nil) {
			found = p
		}
	}
	return found
}

// recordListedProcesses is called before a table replaces the current one.
func (m *Machine) recordListedProcesses(next *shard.Table) {
	for _, id := range next.Nodes {
		if id != m.cfg.Self && m.table.MemberOf(id) == nil {
			m.getOrAddPeer(id).listedAt = m.now
		}
	}
}

// isSuperseded reports whether the table has listed another process of a name since this one was last heard. After a power loss, its
// link lives on for a moment. If a new leader took it for a restart, it would give up the live successor with all its replicas.
func (m *Machine) isSuperseded(p *peer) bool {
	member := m.table.MemberByName(p.id.Name)
	if member == nil || member.Node == p.id {
		return false
	}
	listed := m.peers[member.Node]
	return listed != nil && p.lastContact < listed.listedAt
}

// isMemberReachable reports whether a member is this node, or has a link to it and takes part in its cluster.
func (m *Machine) isMemberReachable(id shard.MemberID) bool {
	if id == m.member {
		return true
	}
	p := m.linkedPeerOf(id)
	return p != nil && m.isInOrJoiningOurCluster(p.report)
}

// isInOrJoiningOurCluster reports whether a node belongs to this cluster, or is about to. That is so for a blank node that asks to join.
// After a recovery it is so for the members that still have the old cluster's id.
func (m *Machine) isInOrJoiningOurCluster(r *Report) bool {
	t := m.table
	switch r.Cluster {
	case 0:
		return r.WantedCluster != 0 && r.WantedCluster == t.Cluster
	case t.Parent:
		return t.Member(r.Member) != nil
	}
	return r.Cluster == t.Cluster
}

// hasLinkedClusterPeer reports whether another node of this cluster is linked.
func (m *Machine) hasLinkedClusterPeer() bool {
	return slices.ContainsFunc(m.linkedPeers(), func(p *peer) bool { return m.isInOrJoiningOurCluster(p.report) })
}

// isLinkedToQuorum reports whether this node is linked with a majority of the voters.
func (m *Machine) isLinkedToQuorum() bool {
	return m.log != nil && m.log.hasQuorum(m.isMemberReachable)
}

// isLaggingBehindTable reports whether a linked peer has not persisted a table in time. An old report is no evidence of that: on a busy
// leader, a newer one can wait in the inbox for seconds.
func (m *Machine) isLaggingBehindTable(p *peer) bool {
	return !m.peerHasTable(p, p.expectedTable) && p.reportedAfter-p.expectedSince > maxTableLag
}

// peerHasTable reports whether a linked peer has a partition table of this cluster whose term is at least minTerm.
func (m *Machine) peerHasTable(p *peer, minTerm uint64) bool {
	return minTerm == 0 || p.report.Cluster == m.table.Cluster && p.report.hasInstalled(minTerm)
}

// isReachableByOtherPeers reports whether another node of this cluster has a link to the process id. If so, that process keeps its
// partitions: one dead link between two live nodes is no reason to move them.
func (m *Machine) isReachableByOtherPeers(id shard.NodeID) bool {
	return slices.ContainsFunc(m.linkedPeers(), func(p *peer) bool {
		return m.isInOrJoiningOurCluster(p.report) && slices.Contains(p.report.Links, ShortID(id))
	})
}

// isRefusingConnections reports whether a process's port refuses connections. If the link to it was relayed through a third node, only
// other nodes can find that out.
func (m *Machine) isRefusingConnections(p *peer) bool {
	reportsRefusal := func(o *peer) bool {
		return m.isInOrJoiningOurCluster(o.report) && slices.Contains(o.report.Refusing, ShortID(p.id))
	}
	return p.state == peerRefusing || p.isDetour && slices.ContainsFunc(m.linkedPeers(), reportsRefusal)
}

// updatePeerLiveness updates what depends on time alone.
func (m *Machine) updatePeerLiveness() {
	for _, p := range m.linkedPeers() {
		if !m.isInOrJoiningOurCluster(p.report) || m.table.Member(p.report.Member) == nil {
			p.expectedTable = 0
		} else if m.peerHasTable(p, p.expectedTable) {
			p.expectedTable = m.table.Term
			p.expectedSince = m.now
		}
	}

	var lapsed, refuse []uint32
	for _, member := range m.table.Members {
		if member.Node == m.cfg.Self || member.Presence != shard.Up {
			continue
		}
		if p := m.getOrAddPeer(member.Node); m.silenceDuration(p) >= timing.Lease {
			lapsed = append(lapsed, ShortID(p.id))
		} else if p.state == peerRefusing {
			refuse = append(refuse, ShortID(p.id))
		}
	}

	m.mustSendHeartbeats = m.mustSendHeartbeats || !slices.Equal(lapsed, m.lapsed) || !slices.Equal(refuse, m.refusing)
	m.lapsed = lapsed
	m.refusing = refuse
	maps.DeleteFunc(m.peers, func(id shard.NodeID, p *peer) bool {
		return !p.isAliveInGossip && m.silenceDuration(p) > removeSilentAfter && m.table.MemberOf(id) == nil
	})
}

// silenceDuration returns for how long a peer has not been heard from. It is 0 while the peer is linked.
func (m *Machine) silenceDuration(p *peer) time.Duration {
	if p.state == peerLinked {
		return 0
	}
	return m.now - p.lastContact
}
