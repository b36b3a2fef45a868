package consensus

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"gamed/internal/base/sched"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// Every cluster is bootstrapped with one voter, its founder. The other nodes join it as they would join later. Until --expect of them have,
// the cluster is forming: no partition has an owner. A blank node, one that is in no cluster yet, joins one cluster only, so two clusters
// cannot both get more than half of all nodes.
//
// A recovery is a bootstrap too. It begins with the newest table of the reachable nodes, instead of an empty one.

const (
	foundingQuietTime = 250 * time.Millisecond // quiet time before bootstrapping, if no number of nodes is expected
	clusterSearchTime = 3 * time.Second        // how long a node looks for its cluster before it continues alone
	wrongClusterGrace = 3 * time.Second        // how long a node must have seen a larger cluster before it exits
	recoverRequestTTL = time.Minute            // how long an operator's recovery request is valid
	adoptionInterval  = time.Second            // see adoptSurvivorsWithoutQuorum
)

// joinState is what a node needs on its way into a cluster.
type joinState struct {
	peersChangedAt    time.Duration   // when a link or a known node last changed
	wantedCluster     shard.ClusterID // the cluster that this blank node asks to join
	hasYielded        bool            // it has left its cluster for another one, so it never bootstraps one alone
	isStillAlone      bool            // it has bootstrapped its cluster alone, and no other node has reported to be in it; see stage
	wrongClusterSince time.Duration   // since when it seems to be in the wrong cluster; 0: it does not
	successorSeenAt   time.Duration   // since when it sees a working cluster that was recovered from its own; 0: it does not
	adoptedAt         time.Duration   // when that cluster last sent it a Raft message
	adoptionSentAt    time.Duration   // when it last sent its table to the members that are still in the parent cluster
	recoverUntil      time.Duration   // when the operator's recovery request expires

	strangers           []stranger    // nodes of other clusters that gossip has rejected
	seedIsStrangerUntil time.Duration // --join has led to another cluster; this finding expires then
}

// reconcileClusterMembership joins, bootstraps, recovers or leaves a cluster.
func (m *Machine) reconcileClusterMembership() {
	if m.saving != nil {
		return
	}
	if m.log == nil {
		m.joinOrFoundCluster()
		return
	}

	if m.now-m.join.adoptedAt > wrongClusterGrace { // the recovered cluster has removed this node before its table arrived
		m.joining = nil
	}

	m.stopIfDataDirCloned()
	m.resolveClusterConflict()
	if m.log != nil && m.joining == nil && m.shouldRecoverCluster() {
		m.foundOrRecoverCluster()
	}
}

// joinOrFoundCluster lets a node that is in no cluster ask to join the best known cluster, or bootstrap one.
func (m *Machine) joinOrFoundCluster() {
	var best *Report
	for _, p := range m.linkedPeers() {
		if r := p.report; r.Cluster != 0 && (best == nil || compareClusters(r, best) > 0) {
			best = r
		}
	}

	wanted := shard.ClusterID(0)
	switch {
	case best == nil:
		if m.shouldFoundCluster() {
			m.foundOrRecoverCluster()
		}
	case m.cfg.Imported != 0 && best.Imported != m.cfg.Imported:
		m.stopNode(fmt.Errorf("data directory: %w. An import creates a new cluster, so stop all nodes of the running one, "+
			"and empty their directories",
			ErrOtherCluster))
	case m.databaseAllowsJoining(best.Cluster):
		wanted = best.Cluster
	}

	if wanted != m.join.wantedCluster {
		m.join.wantedCluster = wanted // m.joining stays: a broken link must not make the node forget for whom it has voted
		m.mustSendHeartbeats = true
	}
}

// stage returns the stage of this node's cluster, as other nodes should see it. A table that admits a second node says Formed, but that
// node may never get it, and join another cluster. Without a store, the lone node must then still yield, or both clusters stay for ever.
func (m *Machine) stage() shard.Stage {
	if m.join.isStillAlone && m.cfg.Store == store.InMemory {
		return shard.Alone
	}
	return m.table.Stage
}

// compareClusters returns a positive number if a node should rather be in the cluster of a than in that of b.
func compareClusters(a, b *Report) int {
	return cmp.Or(
		boolToInt(a.Stage == shard.Formed)-boolToInt(b.Stage == shard.Formed),
		boolToInt(a.Stage == shard.Alone)-boolToInt(b.Stage == shard.Alone),
		boolToInt(a.HasMajority)-boolToInt(b.HasMajority),
		cmp.Compare(a.Members, b.Members),
		cmp.Compare(a.Cluster, b.Cluster))
}

// findOrCreateRaftLog returns the log that a Raft message is for, or nil. It creates a log if the message is from the cluster that this
// node wants to join, or from a cluster that was recovered from this node's own.
func (m *Machine) findOrCreateRaftLog(message *Message) *raftLog {
	isWanted := m.log == nil && message.Cluster != 0 && message.Cluster == m.join.wantedCluster
	switch {
	case m.log != nil && m.log.cluster == message.Cluster:
		return m.log
	case m.log == nil && !isWanted:
		return nil
	case m.joining != nil && m.joining.cluster == message.Cluster:
		return m.joining
	}

	isRecovered := m.log != nil && message.Parent == m.log.cluster && !m.isLinkedToQuorum()
	if !isWanted && !isRecovered {
		return nil
	}

	log, err := newRaftLog(message.Cluster, message.Parent, m.member, raft.NewMemoryStorage())
	must(err)
	m.joining = log
	return log
}

// adoptSurvivorsWithoutQuorum sends the table to the members that have not heard of the recovery of their cluster. That is the leader's
// job. If it has died, they could not take part in the next recovery, although they may have the only state of a partition.
func (m *Machine) adoptSurvivorsWithoutQuorum() {
	if m.log.parent == 0 || m.now-m.join.adoptionSentAt < adoptionInterval || m.isLinkedToQuorum() {
		return
	}

	for _, p := range m.linkedPeers() {
		if p.report.Cluster == m.log.parent && m.log.table.Member(p.report.Member) != nil {
			m.join.adoptionSentAt = m.now
			m.sendRaftMessages(m.log, []*raftpb.Message{m.log.snapshotFor(p.report.Member)})
		}
	}
}

// shouldFoundCluster reports whether this blank node, which sees no cluster, should bootstrap one.
func (m *Machine) shouldFoundCluster() bool {
	met := len(m.linkedPeers()) + 1
	hasSearched := m.now-m.startedAt >= clusterSearchTime
	switch {
	case m.cfg.Store == store.InDatabase && !m.mayTakeDatabaseClaim():
		return false
	case m.join.recoverUntil > m.now:
		return true
	case m.join.hasYielded && met == 1:
		return false
	case !m.cfg.HasSeeds && m.cfg.Expect <= 1:
		return true
	case m.versionConflict != "": // the incompatible node may be in the cluster that has the players' state
		return false
	case !m.isPreferredFounder():
		return false
	case m.cfg.Expect > 0:
		// With --expect 1 the node first looks for its cluster. Otherwise it would bootstrap a second one at each restart.
		isAgreed := met > 1 && m.haveAllKnownPeersReported()
		return met >= m.cfg.Expect && (isAgreed || hasSearched)
	}

	isCalm := met > 1 && m.now-m.join.peersChangedAt >= foundingQuietTime
	return isCalm && (m.haveAllKnownPeersReported() || hasSearched)
}

// haveAllKnownPeersReported reports whether all nodes that gossip knows have reported. One of them may know a cluster.
func (m *Machine) haveAllKnownPeersReported() bool {
	for _, p := range sched.Range(m.peers) {
		hasReported := p.id.Name == m.cfg.Self.Name || slices.ContainsFunc(m.linkedPeers(), func(o *peer) bool { return o.id.Name == p.id.Name })
		if p.isAliveInGossip && p.state != peerLeft && !hasReported {
			return false
		}
	}
	return true
}

// isPreferredFounder reports whether this node comes before all linked ones: nodes with imported entities first, then by name.
func (m *Machine) isPreferredFounder() bool {
	return !slices.ContainsFunc(m.linkedPeers(), func(p *peer) bool {
		return cmp.Or(boolToInt(m.cfg.Imported != 0)-boolToInt(p.report.Imported != 0), cmp.Compare(p.id.Name, m.cfg.Self.Name)) < 0
	})
}

// isSeekingClusterAfterRestart reports whether a restarted node that is its own majority should wait a moment. Its --join may lead to a
// cluster to which its data directory does not belong.
func (m *Machine) isSeekingClusterAfterRestart() bool {
	if !m.cfg.HasSeeds || len(m.cfg.Log) == 0 || m.lease.hasServed {
		return false
	}
	return !m.hasLinkedClusterPeer() && m.now-m.startedAt < clusterSearchTime
}

// whyNotInCluster explains why this node is in no cluster.
func (m *Machine) whyNotInCluster() string {
	met := len(m.linkedPeers()) + 1
	switch why := m.whyCannotTakeDatabaseClaim(); {
	case m.versionConflict != "":
		return m.versionConflict
	case m.join.wantedCluster != 0:
		return fmt.Sprintf("waiting to be admitted to cluster %s. That needs a majority of its voters; and if a partition in this node's "+
			"last data directory has no owner, it needs that directory, another holder, "+
			"or gamed node forget %s", m.join.wantedCluster, m.cfg.Self.Name)
	case why != "":
		return why
	case m.cfg.Expect > 0:
		return fmt.Sprintf("forming: %d of %d expected nodes are meshed", met, m.cfg.Expect)
	case met > 1:
		return fmt.Sprintf("forming: agreeing on the first table with %d other nodes", met-1)
	}
	return "forming: no node named by --join was found yet, and this node does not bootstrap a cluster alone"
}

// foundOrRecoverCluster bootstraps a cluster, or recovers this node's own. With a database, it takes the claim first.
func (m *Machine) foundOrRecoverCluster() {
	if m.cfg.Store == store.InDatabase {
		m.tryTakeDatabaseClaim()
	} else {
		m.startNewClusterLog(shard.ClusterID(m.randomID()), nil)
	}
}

// startNewClusterLog begins the log of a new cluster. databaseTerms are the partitions' terms in the database, if there is one. The new
// cluster's terms are higher than all that any store knows, so nothing has to be cleared there.
func (m *Machine) startNewClusterLog(id shard.ClusterID, databaseTerms []uint64) {
	old := m.table
	d := m.newTableDraft()
	d.Cluster = id
	d.Parent = old.Cluster
	d.Predecessors = m.claim.predecessorsOfNewCluster(old)
	d.Term = slices.Max(append([]uint64{old.Term, m.cfg.ImportedTerm}, databaseTerms...)) + 1

	if m.log == nil {
		d.initFoundingTable()
		m.emitNotice(Founded, 0, "cluster %s is founded", id)
	} else {
		d.initRecoveryTable(databaseTerms)
		m.emitNotice(Recovered, 0, "cluster %s continues as %s with %d of %d members", old.Cluster, id, len(d.Members), len(old.Members))
	}

	m.log = bootstrapLog(d.seal(), m.member)
	m.joining = nil
	m.join.wantedCluster = 0
	m.join.recoverUntil = 0
	m.saveLogThenSend(nil, true)
}

func (d *tableDraft) initFoundingTable() {
	m := d.machine
	d.Stage = shard.Forming
	d.Imported = m.cfg.Imported
	d.ImportedTerm = m.cfg.ImportedTerm
	d.Members = []shard.Member{{ID: m.member, Node: m.cfg.Self, Zone: m.cfg.Zone, Voter: true}}
	for p := 0; d.Imported != 0 && p < shard.Partitions; p++ {
		d.Assignments[p].Replicas = []shard.Replica{{Member: m.member, Role: shard.Copy, Cold: true}}
	}
}

// initRecoveryTable removes all members to which this node has no link. The next table finds owners for their partitions (rule 3 of
// docs/how-it-works/architecture.md).
func (d *tableDraft) initRecoveryTable(databaseTerms []uint64) {
	m := d.machine
	for _, member := range slices.Clone(d.Members) {
		if p := m.linkedPeerOf(member.ID); member.ID != m.member && (p == nil || p.report.Cluster != d.Parent) {
			d.removeMember(member.ID)
		}
	}

	d.admitMember(m.cfg.Self, m.Report())
	for _, p := range m.linkedPeers() {
		if p.report.Cluster == d.Parent {
			d.admitMember(p.id, p.report)
		}
	}

	for i := range d.Members {
		d.Members[i].Voter = d.Members[i].ID == m.member
	}
	if len(d.Members) == 1 { // the operator has chosen a single node, which grows like any other (rule 8)
		d.WantCopies = cmp.Or(m.cfg.Copies, 1)
		d.setNeedsTwoDisks(false)
	}

	for p := range d.Assignments {
		assignment := &d.Assignments[p]
		if p < len(databaseTerms) && databaseTerms[p] > assignment.Term { // a later owner has written without these replicas
			assignment.Replicas = nil
		}
		assignment.Term = d.Term
		assignment.OwnerTerm = d.Term
		assignment.RollbackTerm = d.Term // the lost majority may have gone on without the survivors, whatever their table says
	}
}

// apply passes an operator's request for a recovery to the reachable node with the newest table, which may be this one.
func (Recover) apply(m *Machine) {
	if p := m.peerWithNewestTable(); p != nil && m.log != nil {
		m.actions = append(m.actions, Send{p.id, Message{Recover: true}})
	} else {
		m.join.recoverUntil = m.now + recoverRequestTTL
	}
}

// peerWithNewestTable returns the linked node of this cluster with the newest table, or nil if that is this node.
func (m *Machine) peerWithNewestTable() (best *peer) {
	table := m.table.Term
	name := m.cfg.Self.Name
	for _, p := range m.linkedPeers() {
		if r := p.report; r.Cluster == m.table.Cluster && cmp.Or(cmp.Compare(r.Table, table), cmp.Compare(name, p.id.Name)) > 0 {
			best = p
			table = r.Table
			name = p.id.Name
		}
	}
	return best
}

// hasQuorumByNewestTable reports whether the cluster has a majority, according to the newest table of any reachable node. A node that is
// behind may be linked with most voters of its old table, but they will never elect it.
func (m *Machine) hasQuorumByNewestTable() bool {
	if p := m.peerWithNewestTable(); p != nil && p.report.Table > m.table.Term {
		return p.report.HasMajority
	}
	return m.isLinkedToQuorum()
}

// shouldRecoverCluster reports whether this node should bootstrap a cluster in place of its own. Without data directories that happens
// automatically, when the majority is permanently lost: every member is linked, or has been replaced by a blank process.
func (m *Machine) shouldRecoverCluster() bool {
	isInWorkingCluster := func(p *peer) bool {
		return m.peerHasTable(p, m.table.Term) && p.report.HasMajority || p.report.Parent == m.table.Cluster
	}
	if m.hasQuorumByNewestTable() || slices.ContainsFunc(m.linkedPeers(), isInWorkingCluster) {
		m.join.recoverUntil = 0
		return false
	}
	if m.join.recoverUntil > m.now {
		return true
	}
	if m.cfg.HasDir || !m.isSureOfNewestTable() || m.now-m.join.peersChangedAt < foundingQuietTime {
		return false
	}

	return !slices.ContainsFunc(m.table.Members, func(member shard.Member) bool {
		isAccounted := func(p *peer) bool {
			return p.id.Name == member.Node.Name && (p.report.Cluster == 0 || p.report.Cluster == m.table.Cluster)
		}
		return member.Node.Name != m.cfg.Self.Name && !slices.ContainsFunc(m.linkedPeers(), isAccounted)
	})
}

// isSureOfNewestTable reports whether this node has the newest table, and all linked nodes know which table it has. Two nodes that get the
// same table at the same moment each have an older report of the other. Both would recover the cluster, and split it.
func (m *Machine) isSureOfNewestTable() bool {
	isUninformed := func(p *peer) bool { return p.reportedAfter <= m.installedAt }
	return m.peerWithNewestTable() == nil && !slices.ContainsFunc(m.linkedPeers(), isUninformed)
}

// isPeerInOtherCluster reports whether a node is in another cluster than this one, and will stay there.
func (m *Machine) isPeerInOtherCluster(r *Report) bool {
	isAdopting := m.joining != nil && m.joining.cluster == r.Cluster
	areFormed := m.table.Cluster != 0 && r.Cluster != 0
	return areFormed && !m.isInOrJoiningOurCluster(r) && !isAdopting
}

// resolveClusterConflict decides what happens when two clusters with one name meet. They never merge (rule 7). A node that has nothing to
// lose drops its state, to join the other cluster. One with a store exits if it is clearly in the wrong cluster. Otherwise both keep
// running, and report each other.
func (m *Machine) resolveClusterConflict() {
	strangers := m.listStrangers()
	if !slices.ContainsFunc(strangers, func(s stranger) bool { return s.report.Parent == m.table.Cluster && s.report.HasMajority }) {
		m.join.successorSeenAt = 0
	} else if m.join.successorSeenAt == 0 {
		m.join.successorSeenAt = m.now
	}

	isMisplaced := false
	for _, s := range strangers {
		own := m.Report()
		other := s.report
		if m.shouldYieldToOtherCluster(own, other) {
			m.resetToBlankNode(s.id)
			return
		}
		isMisplaced = isMisplaced || !s.isAccidental && m.isSelfInWrongCluster(own, other)
		if isMisplaced && m.join.wrongClusterSince != 0 && m.now-m.join.wrongClusterSince > wrongClusterGrace {
			m.stopNode(fmt.Errorf("this node's state: %w (id %s) than node %s (id %s). If that one has your players' state, "+
				"start this node with an empty data directory", ErrOtherCluster, own.Cluster, s.id.Name, other.Cluster))
			return
		}
	}

	if !isMisplaced || m.cfg.Store == store.InMemory {
		m.join.wrongClusterSince = 0
	} else if m.join.wrongClusterSince == 0 {
		m.join.wrongClusterSince = m.now + 1 // plus one, because 0 means never
	}
}

// isSelfInWrongCluster reports whether this node is clearly in the wrong one of two clusters.
func (m *Machine) isSelfInWrongCluster(own, other *Report) bool {
	switch {
	case other.Cluster == own.Parent || !other.HasMajority:
		return false
	case other.Parent == own.Cluster: // a recovery has removed this node, even if it is the only voter of its old table
		return !own.HasMajority || !m.lease.hasServed || !m.hasLinkedClusterPeer()
	case own.HasMajority && (own.Members > 1 || own.Started < other.Started): // a returning old disk must not stop a serving node
		return false
	}

	isLarger := other.Members > 1 && other.Members >= own.Members
	isNewcomer := own.Stage == shard.Alone && other.Stage == shard.Formed // it has never had a second node, and the other one has
	return isLarger || isNewcomer
}

// stopIfDataDirCloned stops a starting node whose data directory is a copy of a running node's, as after cloning a machine. Both would be
// the same member, with the same vote.
func (m *Machine) stopIfDataDirCloned() {
	for _, p := range m.linkedPeers() {
		if m.hasOurMemberID(p) && !m.lease.hasServed {
			m.stopNode(fmt.Errorf("the data directory is a copy of that of node %s, which is running: "+
				"start a new node with an empty one", p.id.Name))
			return
		}
	}
}

func (m *Machine) hasOurMemberID(p *peer) bool {
	return p.report.Member == m.member && p.id.Name != m.cfg.Self.Name
}

func (m *Machine) shouldYieldToOtherCluster(own, other *Report) bool {
	switch {
	case own.Stage == shard.Forming:
		return other.Stage != shard.Forming || other.Cluster > own.Cluster
	case m.cfg.Store != store.InMemory || other.Stage == shard.Forming:
		return false
	case own.Stage == shard.Alone:
		return other.Stage == shard.Formed || cmp.Or(cmp.Compare(own.Started, other.Started), cmp.Compare(own.Cluster, other.Cluster)) > 0
	}

	// If the other cluster was recovered from this node's own, this node may be a member of it, and get its first Raft message in a moment.
	waitingSince := max(m.join.successorSeenAt, m.join.peersChangedAt, m.lease.resumedAt)
	mayBeAdopted := other.Parent == own.Cluster && m.now-waitingSince < wrongClusterGrace
	isOtherServing := other.HasMajority && other.Stage == shard.Formed
	return !own.HasMajority && isOtherServing && !mayBeAdopted
}

func (m *Machine) resetToBlankNode(yieldTo shard.NodeID) {
	m.emitNotice(Yielded, 0, "this node leaves cluster %s, drops its state, and joins the cluster of %s", m.table.Cluster, yieldTo.Name)
	m.log = nil
	m.joining = nil
	m.table = shard.Initial()
	m.applied = 0
	m.member = shard.MemberID(m.randomID())
	m.filled = Filled{}
	m.mustSendHeartbeats = true
	m.join = joinState{peersChangedAt: m.now, hasYielded: true}
	m.clearHeartbeatAcks()
}
