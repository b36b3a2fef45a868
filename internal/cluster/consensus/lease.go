package consensus

import (
	"fmt"
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// A lease prevents a replaced owner from serving stale reads. Writes do not need it: the copies reject them (rule 2).
//
// A node may act for timing.Lease after it sent a heartbeat that a majority of voters acknowledged. The leader removes an unresponsive
// member only when a majority has not heard from it for as long. The two majorities share a voter, so the lease has expired by then.
const (
	minLeaseExtension = 100 * time.Millisecond // the caller is told of a longer lease only if it is longer by at least this
	// minLinkAgeForLease is how old a link must be before its acks grant a lease. When a link is new, a shard table that removes this node may
	// still be in flight.
	minLinkAgeForLease = 300 * time.Millisecond
	cutOffAfter        = 500 * time.Millisecond // without a majority; a link that was reset is back sooner
)

type leaseState struct {
	publishedUntil time.Duration // the lease expiry last reported to the caller
	resumedAt      time.Duration // when the last pause ended; 0: there was none
	noQuorumSince  time.Duration // since when no majority is linked; 0: one is
	heartbeatAt    time.Duration
	hasServed      bool
	installing     []uint64 // for each pending Install: the first term that it brings
}

// heartbeatAck is an ack from a voter that had a newer table. It extends the lease only once this node has that table too.
type heartbeatAck struct {
	sentAt time.Duration
	table  uint64
}

func (m *Machine) recordHeartbeatAck(p *peer, sentAt time.Duration) {
	// A process that has never served cannot have been replaced.
	isLinkOldEnough := sentAt >= p.linkedAt+minLinkAgeForLease || m.lease.publishedUntil > m.now || !m.lease.hasServed
	isValid := sentAt > p.ackedSentAt && sentAt <= m.now && p.report.Cluster == m.table.Cluster
	mayReplace := p.pendingAck.sentAt == 0 || p.report.Table <= m.table.Term
	if isValid && isLinkOldEnough && mayReplace {
		p.pendingAck = heartbeatAck{sentAt, p.report.Table}
	}
}

func (m *Machine) clearHeartbeatAcks() {
	for _, p := range sched.Range(m.peers) {
		p.ackedSentAt = 0
		p.pendingAck = heartbeatAck{}
	}
}

// quorumLeaseExpiry returns the expiry of the lease that the voters have granted.
func (m *Machine) quorumLeaseExpiry() time.Duration {
	until := m.now + timing.Lease
	for _, voters := range m.log.voterSets() {
		var ends []time.Duration
		for _, id := range voters {
			ends = append(ends, m.leaseExpiryFromVoter(shard.MemberID(id)))
		}
		slices.Sort(ends)
		until = min(until, ends[(len(ends)-1)/2])
	}
	return until
}

func (m *Machine) leaseExpiryFromVoter(id shard.MemberID) (until time.Duration) {
	if id == m.member {
		return m.now + timing.Lease
	}

	member := m.table.Member(id)
	p := m.linkedPeerOf(id)
	if p == nil && member != nil {
		p = m.peers[member.Node]
	}
	if p == nil {
		return 0
	}
	if p.pendingAck.sentAt != 0 && p.pendingAck.table <= m.table.Term {
		p.ackedSentAt = p.pendingAck.sentAt
		p.pendingAck = heartbeatAck{}
	}
	if p.ackedSentAt == 0 {
		return 0
	}
	return p.ackedSentAt + timing.Lease
}

// isActiveMember reports whether the table lists this process, and has assigned the partitions.
func (m *Machine) isActiveMember() bool {
	return m.log != nil && m.table.Has(m.cfg.Self) && m.table.Stage != shard.Forming
}

// publishLease emits a Lease action if this step has shortened the lease, or extended it by at least minLeaseExtension.
func (m *Machine) publishLease() {
	l := &m.lease
	var until time.Duration
	switch {
	case m.isLeaving, !m.isActiveMember(), m.join.wrongClusterSince != 0, m.mayHaveLostDatabaseClaim():
	case m.serving.IsCutOff:
		until = m.now + MaxGap
	default:
		until = m.quorumLeaseExpiry()
		if until <= m.now && m.now-l.heartbeatAt >= raftTickInterval && l.noQuorumSince == 0 { // renew the lease before the next heartbeat
			l.heartbeatAt = m.now
			m.mustSendHeartbeats = true
		}
	}

	if until <= m.now {
		until = 0
	}

	switch {
	case until < l.publishedUntil: // must come before the Install of the table that revokes the lease
		m.actions = slices.Insert(m.actions, 0, Action(Lease{until}))
	case until >= l.publishedUntil+minLeaseExtension:
		m.actions = append(m.actions, Lease{until})
		l.hasServed = true
	default:
		return
	}
	l.publishedUntil = until
}

// installServingTable emits an Install action if the shard table to serve with has changed. That is the table agreed through Raft or, if
// this node keeps serving although it cannot reach a majority, one that uses only the nodes that it reaches.
func (m *Machine) installServingTable() {
	l := &m.lease
	if m.isLinkedToQuorum() {
		l.noQuorumSince = 0
	} else if l.noQuorumSince == 0 {
		l.noQuorumSince = m.now + 1 // plus one, because 0 means never
	}

	next := m.table
	switch {
	case next.Stage == shard.Forming:
		next = shard.Initial()
	case m.shouldServeWithoutQuorum():
		reached := []shard.NodeID{m.cfg.Self}
		for _, p := range m.linkedPeers() {
			if p.report.Cluster == next.Cluster && !p.report.HasMajority && next.Has(p.id) {
				reached = append(reached, p.id)
			}
		}
		isSame := m.serving.Term == next.Term && len(reached) == len(m.serving.Nodes)
		if m.serving.IsCutOff && isSame && !slices.ContainsFunc(reached, func(id shard.NodeID) bool { return !m.serving.Has(id) }) {
			return
		}
		next = next.CutOff(reached)
	}

	if next != m.serving {
		l.installing = append(l.installing, min(m.serving.Term+1, next.Term))
		m.serving = next
		m.mustSendHeartbeats = true
		m.actions = append(m.actions, Install{next})
	}
}

func (Installed) apply(m *Machine) {
	m.lease.installing = m.lease.installing[1:]
	m.mustSendHeartbeats = true
}

// hasInstalled reports whether the node serves by a table of at least this term.
func (r *Report) hasInstalled(term uint64) bool {
	return r.Table >= term && (r.Installing == 0 || r.Installing > term)
}

func (m *Machine) shouldServeWithoutQuorum() bool {
	l := &m.lease
	lacksQuorum := l.noQuorumSince != 0 && m.now-l.noQuorumSince >= cutOffAfter
	if !m.cfg.ServesWhenCutOff || !lacksQuorum || !m.isActiveMember() {
		return false
	}
	isAwake := l.resumedAt == 0 || m.now-l.resumedAt >= timing.Lease // after a pause the links need time to come back
	return m.serving.IsCutOff || isAwake && m.quorumLeaseExpiry() <= m.now
}

// Status describes this node's state in its cluster.
type Status struct {
	WhyNotServing   string // why it does not serve; "": it does
	Leader          string // the name of Raft's leader; "": there is none, as far as this node knows
	HasServed       bool
	HasQuorum       bool // a majority of the newest known table is linked: there is nothing to recover
	IsMinority      bool // it was in a cluster, and serves nothing because no majority is reachable
	IsDrainComplete bool // it is draining, and may stop now
	HasLeft         bool // it has done everything that Leave asks for

	Peers    []shard.NodeID // the linked nodes of its cluster
	Foreign  []shard.NodeID // the linked nodes of other clusters with the same name
	Problems []string       // for operators

	Slow map[string]string // the evidence for each member that is slow now, by name. Do not modify it
}

// Status returns this node's status in its cluster.
func (m *Machine) Status() Status {
	s := Status{WhyNotServing: m.whyNotServing(), HasServed: m.lease.hasServed, IsDrainComplete: m.isDrainComplete(),
		HasQuorum: m.hasQuorumByNewestTable(), HasLeft: m.isLeaving && !m.mustReleaseDatabaseClaim(), Slow: m.describeSlowMembers()}
	if leader := m.table.Member(m.leaderID()); leader != nil {
		s.Leader = leader.Node.Name
	}

	s.IsMinority = m.log != nil && m.lease.noQuorumSince != 0 && m.lease.publishedUntil <= m.now
	s.Peers = make([]shard.NodeID, 0, len(m.table.Members))
	for _, p := range m.linkedPeers() {
		switch r := p.report; {
		case m.isPeerInOtherCluster(r):
			s.Foreign = append(s.Foreign, p.id)
		case m.hasOurMemberID(p):
			s.Problems = append(s.Problems, fmt.Sprintf("node %s runs on a copy of this node's data directory: stop one of the two", p.id.Name))
		case r.Cluster == m.table.Cluster:
			s.Peers = append(s.Peers, p.id)
		}
	}

	for _, other := range m.listStrangers() {
		s.Problems = append(s.Problems, fmt.Sprintf("node %s belongs to another cluster named %q (id %s, here %s). Find out which of the "+
			"two has your players' state; stop the nodes of the other one, and start them with --join and empty data directories. "+
			"If both are meant to run, give them different names or gossip keys", other.id.Name, m.cfg.Name, other.report.Cluster, m.table.Cluster))
	}

	if m.versionConflict != "" && m.versionConflict != s.WhyNotServing {
		s.Problems = append(s.Problems, m.versionConflict)
	}
	if m.isLogSaveStuck() {
		s.Problems = append(s.Problems, "the partition table is not saved yet after a second: the data directory is slow or failing. "+
			"Meanwhile this node does not vote. Repair its disk, or stop it; if no majority is left then, see gamed cluster recover")
	}
	return s
}

func (m *Machine) whyNotServing() string {
	switch t := m.table; {
	case m.isLeaving:
		return "leaving the cluster"
	case m.log == nil || t.Term == 0:
		return m.whyNotInCluster()
	case m.join.wrongClusterSince != 0:
		return "a larger cluster has the same name, so the data directory or the database may belong to another cluster"
	case t.Stage == shard.Forming:
		return fmt.Sprintf("forming: %d of %d expected nodes have joined", len(t.Nodes), max(m.cfg.Expect, len(t.Nodes)))
	case m.lease.publishedUntil > m.now:
		return ""
	case !m.isLinkedToQuorum():
		return m.whyNoQuorum()
	case m.mayHaveLostDatabaseClaim():
		return "the database may belong to another cluster"
	case !m.isActiveMember():
		return fmt.Sprintf("waiting to be added to the table, which has version %d here", t.Term)
	}
	return "waiting for the voters to renew the lease"
}

func (m *Machine) whyNoQuorum() string {
	if m.versionConflict != "" { // the voters may be running, and a recovery would then start a second cluster
		return m.versionConflict
	}

	var missing []string
	for _, voter := range m.table.Voters() {
		if !m.isMemberReachable(voter.ID) {
			missing = append(missing, voter.Node.Name)
		}
	}
	return fmt.Sprintf("no majority: of %d voters, %v cannot be reached. Start them; if they are permanently lost, see gamed cluster recover",
		len(m.table.Voters()), missing)
}

// isDrainComplete reports whether this draining node may stop. It must have handed over the partitions and the Raft vote that other nodes
// can take, and the linked voters must have applied that change. Without a majority nothing can move, so there is no use in waiting if a
// store persists the state.
func (m *Machine) isDrainComplete() bool {
	self := m.table.Member(m.member)
	switch {
	case !m.isDraining:
		return false
	case self == nil:
		return true
	case m.lease.noQuorumSince != 0:
		return m.cfg.Store != store.InMemory && m.now-m.lease.noQuorumSince > timing.Lease
	case !self.Draining || m.mustHandOverVote(self) || m.mustHandOverPartitions(self):
		return false
	case self.IsLeaving() && slices.ContainsFunc(m.table.Assignments[:], m.mayHaveLastState):
		return false
	}

	return !slices.ContainsFunc(m.linkedPeers(), func(p *peer) bool {
		return p.report.Cluster == m.table.Cluster && m.log.isVoter(p.report.Member) && p.report.Applied < m.applied
	})
}

// mayHaveLastState reports whether a partition may have to go on from this node's spare (rule 6), because its owner cannot be reached.
func (m *Machine) mayHaveLastState(a shard.Assignment) bool {
	wasHolder := func(r shard.Replica) bool { return r.Member == m.member && r.HeldUntil > 0 }
	return slices.ContainsFunc(a.Replicas, wasHolder) && !m.isMemberReachable(ownerOf(a.Replicas))
}

// mustHandOverVote reports whether this node has a vote that it is going to lose. Unless the node leaves permanently, it loses the vote
// only if a Raft learner can take it over.
func (m *Machine) mustHandOverVote(self *shard.Member) bool {
	isLearner := func(other shard.Member) bool { return other.Presence == shard.Up && !other.Draining && !other.Voter }
	willLose := self.IsLeaving() || !self.Voter || slices.ContainsFunc(m.table.Members, isLearner)
	return willLose && m.log.isVoter(m.member)
}

// mustHandOverPartitions reports whether this node is still the owner or a copy of a partition that can do without it. With a file store, a
// stopping node stays a copy if the owner would otherwise be the only replica.
func (m *Machine) mustHandOverPartitions(self *shard.Member) bool {
	available := 0
	for i := range m.table.Members {
		available += boolToInt(m.table.Members[i].IsAvailable())
	}

	reports := m.healthView(m.table).Reports
	canCatchUp := func(other shard.Member) bool {
		isStaying := other.Presence == shard.Up && !other.Draining
		return isStaying && other.IsAiling && reports[other.ID].HasHealthyStore()
	}
	if available == 1 && slices.ContainsFunc(m.table.Members, canCatchUp) { // that member becomes the second replica, see chooseStandby
		available++
	}

	if staysCopy := m.cfg.Store == store.InFiles && self.Absence == shard.Stopping && available < 2; staysCopy {
		return available > 0 && m.table.OwnedBy(self.Node).Len() > 0
	}
	return holdsAnyPartition(m.table, m.member)
}

// holdsAnyPartition reports whether a member is the owner or a copy of any partition.
func holdsAnyPartition(t *shard.Table, id shard.MemberID) bool {
	return slices.ContainsFunc(t.Assignments[:], func(a shard.Assignment) bool {
		return slices.ContainsFunc(a.Replicas, func(r shard.Replica) bool { return r.Member == id && r.IsHolder() })
	})
}
