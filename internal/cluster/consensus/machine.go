package consensus

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"gamed/internal/base/sched"
	"gamed/internal/cluster/health"
	"gamed/internal/cluster/placement"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// Config configures a Machine.
type Config struct {
	Self             shard.NodeID
	Started          int64  // when the process started, by the wall clock. It only decides which of two lone nodes yields
	Name             string // cluster name
	Zone             string
	Copies           int  // copies per partition, besides its owner; 0: see shard.Table.WantCopies
	Expect           int  // number of new nodes needed to bootstrap a cluster; 0: no fixed number
	HasSeeds         bool // there are other nodes to join: never bootstrap a cluster alone, unless Expect is 1
	ServesWhenCutOff bool // without a majority the node keeps serving from memory

	Store        store.Kind
	HasDir       bool   // the log is persisted in a data directory
	Log          []byte // the log from the last Save; empty: the node is in no cluster yet
	Imported     uint64 // identifies what was imported into the data directory; 0: nothing
	ImportedTerm uint64 // the highest term in the imported data

	// Place computes where partitions should be. nil means placement.Compute. It may return nil for "not computed yet".
	Place func(nodes []placement.Node, copies int) *placement.Assignment
	// Random returns the ids of clusters and members. nil means rand.Uint64.
	Random func() uint64
}

const (
	raftTickInterval = 100 * time.Millisecond // Raft's unit of time
	fastTickInterval = 20 * time.Millisecond
	saveStuckAfter   = time.Second // while a save takes longer, Raft gets nothing new, because its responses would pile up

	// MaxGap is the longest pause after which a node may still trust what it knows about its peers.
	MaxGap = 1200 * time.Millisecond
)

// Machine is one node's consensus state machine. See the package comment.
type Machine struct {
	cfg     Config
	actions []Action

	now, startedAt     time.Duration
	tickedAt           time.Duration // when Raft last got a tick
	hasStarted         bool
	needsReconcile     bool // something has changed that reconcileClusterState must handle
	mustSendHeartbeats bool

	member      shard.MemberID
	log         *raftLog      // nil: the node is blank, that is, in no cluster
	joining     *raftLog      // the log of a cluster that has not sent its first table yet
	saving      *pendingSave  // nil: the log is on disk
	table       *shard.Table  // the last table that is on disk
	applied     uint64        // the index of the log that is on disk
	installedAt time.Duration // when table was installed
	serving     *shard.Table  // the last table given to the caller

	peers       map[shard.NodeID]*peer
	linkedCache []*peer // the linked peers that have reported, by name; nil: must be computed again

	lapsed, refusing []uint32 // the members that were silent for a whole lease, and those that refuse connections
	versionConflict  string   // the text of the last VersionConflict

	isDraining           bool
	absence              shard.Absence
	isLeaving            bool
	filled               Filled
	entitiesPerPartition int

	health   healthState
	lease    leaseState
	election electionState
	planner  plannerState
	join     joinState
	claim    claimState
}

// pendingSave holds output back until the log is persisted (rule 6).
type pendingSave struct {
	since    time.Duration
	log      *raftLog
	table    *shard.Table
	applied  uint64
	messages []*raftpb.Message
}

// New returns the machine of a node. The error says why its data directory cannot be used.
func New(cfg Config) (*Machine, error) {
	if cfg.Place == nil {
		cfg.Place = placement.Compute
	}
	if cfg.Random == nil {
		cfg.Random = sched.Rand().Uint64
	}

	m := &Machine{cfg: cfg, table: shard.Initial(), serving: shard.Initial(), peers: map[shard.NodeID]*peer{}}
	m.member = shard.MemberID(m.randomID())
	if len(cfg.Log) == 0 {
		return m, nil
	}

	saved, log, err := parseLog(cfg.Log)
	switch {
	case err != nil:
		return nil, err
	case saved.Name != cfg.Name:
		return nil, fmt.Errorf("%w, %q, and this node's is %q: check --cluster, or give the node an empty directory", ErrOtherCluster, saved.Name,
			cfg.Name)
	case saved.Store != cfg.Store:
		return nil, fmt.Errorf("its cluster keeps its state in %s, and this node in %s: see docs/guides/storage.md", saved.Store, cfg.Store)
	}

	m.member = saved.Member
	m.log = log
	m.table = log.table
	m.applied = log.applied
	return m, nil
}

// ErrOtherCluster means that a data directory or a database belongs to another cluster (rule 7).
var ErrOtherCluster = errors.New("it belongs to another cluster")

// randomID returns a number that Raft does not reserve.
func (m *Machine) randomID() uint64 { return m.cfg.Random()>>1 | 1 }

// Table returns the last agreed table, or the empty table before the first one.
func (m *Machine) Table() *shard.Table { return m.table }

// Step handles one event and returns the actions that follow. now is a monotonic time and must not go back. The actions are valid until the
// next call.
func (m *Machine) Step(now time.Duration, ev Event) []Action {
	m.actions = m.actions[:0]
	m.advanceClock(now)
	_, isTick := ev.(Tick)
	if _, isReport := ev.(ReportReceived); !isReport { // most reports are unchanged
		m.needsReconcile = !isTick
	}

	ev.apply(m)
	if (m.needsReconcile || isTick) && !m.isLeaving {
		m.needsReconcile = false
		m.reconcileClusterState()
	}
	if m.cfg.Store == store.InDatabase {
		m.pollRenewOrReleaseClaim()
	}

	m.publishLease()
	if m.mustSendHeartbeats {
		m.mustSendHeartbeats = false
		m.actions = append(m.actions, SendHeartbeats{})
	}
	return m.actions
}

// advanceClock moves the clock. A gap means that the process was paused.
func (m *Machine) advanceClock(now time.Duration) {
	if !m.hasStarted {
		m.hasStarted = true
		m.startedAt = now
		m.now = now
		m.tickedAt = now
		m.installedAt = now
		m.join.peersChangedAt = now
	}

	wasPaused := now-m.now > MaxGap
	m.now = max(m.now, now)
	if wasPaused {
		m.resetTimersAfterPause()
	}
}

func (Tick) apply(*Machine) {}

func (Suspended) apply(m *Machine) {
	m.resetTimersAfterPause()
	m.clearHeartbeatAcks()
}

func (ev GossipUpdate) apply(m *Machine) {
	m.getOrAddPeer(ev.ID).isAliveInGossip = ev.IsAlive
	m.join.peersChangedAt = m.now
}
func (ev Filled) apply(m *Machine) {
	m.filled = ev
	m.mustSendHeartbeats = m.mustSendHeartbeats || !ev.Partitions.Empty()
}
func (ev Load) apply(m *Machine) { m.entitiesPerPartition = ev.Entities }
func (ev Drain) apply(m *Machine) {
	wasDraining := m.isDraining
	m.isDraining = ev.On
	switch {
	case !ev.On:
		m.absence = 0
	case !m.cfg.HasDir:
		m.absence = shard.Leaving
	case ev.IsStop && !wasDraining: // if it was drained before, its partitions have moved, and should not come back
		m.absence = shard.Stopping
	}
	m.mustSendHeartbeats = true
}

func (ev ConnRefused) apply(m *Machine) {
	if p := m.peers[ev.ID]; p != nil && p.state == peerClosed {
		p.state = peerRefusing
	}
}

func (Leave) apply(m *Machine) {
	m.isLeaving = true
	m.broadcast(Message{Goodbye: true})
}

func (ev Forget) apply(m *Machine) {
	m.planner.forgetRequests.record(ev.Name, m.now)
	m.broadcast(Message{Forget: ev.Name})
}

func (ev Decommission) apply(m *Machine) {
	m.planner.decommissionRequests.record(ev.Name, m.now)
	m.broadcast(Message{Decommission: ev.Name})
}

func (m *Machine) broadcast(message Message) {
	for _, p := range m.linkedPeers() {
		m.actions = append(m.actions, Send{p.id, message})
	}
}

func (m *Machine) emitNotice(kind NoticeKind, partitions int, format string, args ...any) {
	m.actions = append(m.actions, Notice{Kind: kind, Text: fmt.Sprintf(format, args...), Partitions: partitions})
}

func (m *Machine) stopNode(err error) {
	m.isLeaving = true
	m.actions = append(m.actions, Stop{err})
}

func (ev MessageReceived) apply(m *Machine) {
	p := m.peers[ev.From]
	switch {
	case p == nil:
	case ev.Goodbye:
		p.state = peerLeft
		p.lastContact = m.now
		m.linkedCache = nil
		m.mustSendHeartbeats = true
	case p.report == nil:
	case len(ev.Raft) > 0:
		m.handleRaftMessage(p, &ev.Message)
	case p.report.Cluster != m.table.Cluster:
	case ev.Forget != "":
		m.planner.forgetRequests.record(ev.Forget, m.now)
	case ev.Decommission != "":
		m.planner.decommissionRequests.record(ev.Decommission, m.now)
	case ev.Recover:
		m.join.recoverUntil = m.now + recoverRequestTTL
	}
}

func (m *Machine) handleRaftMessage(p *peer, message *Message) {
	p.lastRaftMessage = m.now
	log := m.findOrCreateRaftLog(message)
	// The sender check below applies only to the current log, because a Raft message from the leader of a new cluster may arrive before that
	// leader's Report. If two processes run on copies of one data directory, they claim the same member id, and the check accepts the messages
	// of only one.
	if log == nil || m.isLogSaveStuck() {
		return
	}
	if log == m.log && m.linkedPeerOf(p.report.Member) != p {
		return
	}

	if log == m.joining {
		m.join.adoptedAt = m.now
		// The cluster may count on this node's vote before its first table arrives. Raft ignores requests for a vote while it believes in a
		// leader, and only the log of a member notices that the leader is gone.
		_ = log.node.ForgetLeader() // never fails
	}

	switch err := log.stepMessage(p.report.Member, message.Raft); {
	case errors.Is(err, ErrRolledBack):
		m.stopNode(err)
	case err != nil:
		m.emitNotice(Malformed, 0, "%s: %v", p.id, err)
	}
}

func (m *Machine) isLogSaveStuck() bool {
	return m.saving != nil && m.now-m.saving.since > saveStuckAfter
}

// reconcileClusterState does what the current state requires: it joins or bootstraps a cluster, runs Raft, and proposes and installs
// tables.
func (m *Machine) reconcileClusterState() {
	m.updatePeerLiveness()
	m.sampleStoreHealth()
	if m.leaderID() != m.member {
		m.health.detector = health.Detector{}
	}

	m.reconcileClusterMembership()
	if m.log != nil && m.now-m.tickedAt >= raftTickInterval && !m.isLogSaveStuck() {
		m.tickedAt = max(m.tickedAt+raftTickInterval, m.now-raftTickInterval)
		m.log.node.Tick()
	}

	m.processRaftReady()
	if m.log != nil && m.saving == nil && !m.isLeaving {
		m.updatePeersIfLeaderless()
		m.adoptSurvivorsWithoutQuorum()
		m.campaignIfLeaderless()
		m.processRaftReady()
		m.proposeNextTable()
		m.processRaftReady()
	}
	m.installServingTable()
}

// processRaftReady handles Raft's pending output. Its messages and tables wait until the log is on disk.
func (m *Machine) processRaftReady() {
	if m.saving != nil {
		return
	}

	if j := m.joining; j != nil {
		// While the node joins a cluster, nothing is saved until the first shard table arrives. That is safe: after a crash, the node's member id
		// is gone too, or it has no vote; see mayBecomeVoter.
		messages, _ := j.drainReady()
		if j.table.Term == 0 {
			m.sendRaftMessages(j, messages)
			return
		}
		m.log = j
		m.joining = nil
		m.saveLogThenSend(messages, true)
	} else if m.log != nil {
		m.saveLogThenSend(m.log.drainReady())
	}
}

func (m *Machine) saveLogThenSend(messages []*raftpb.Message, isLogChanged bool) {
	if !isLogChanged {
		m.sendRaftMessages(m.log, messages)
		return
	}

	m.saving = &pendingSave{since: m.now, log: m.log, table: m.log.table, applied: m.log.applied, messages: messages}
	if !m.cfg.HasDir {
		Saved{}.apply(m)
		return
	}

	s := m.log.toSavedLog()
	s.Name = m.cfg.Name
	s.Store = m.cfg.Store
	m.actions = append(m.actions, Save{s.encode()})
}

func (Saved) apply(m *Machine) {
	s := m.saving
	m.saving = nil
	if s == nil || s.log != m.log {
		return
	}

	m.mustSendHeartbeats = m.mustSendHeartbeats || s.applied != m.applied
	m.applied = s.applied
	if s.table != m.table {
		m.planner.dropRequestsForRemoved(m.table, s.table)
		m.planner.damper.observe(m.table, s.table, m.now)
		m.recordListedProcesses(s.table)
		m.join.isStillAlone = m.join.isStillAlone || s.table.Stage == shard.Alone
		m.table = s.table
		m.installedAt = m.now
		m.mustSendHeartbeats = true
		m.needsReconcile = true
	}
	m.sendRaftMessages(s.log, s.messages)
}

func (m *Machine) sendRaftMessages(log *raftLog, messages []*raftpb.Message) {
	for _, message := range messages {
		if p := m.linkedPeerOf(shard.MemberID(message.GetTo())); p != nil {
			m.actions = append(m.actions, Send{p.id, Message{Raft: marshal(message), Cluster: log.cluster, Parent: log.parent}})
		} else {
			log.node.ReportUnreachable(message.GetTo())
		}
	}
}

// electionState is what this node knows about a missing leader.
type electionState struct {
	since    time.Duration // when it last had a leader, campaigned, or saw a new election term
	term     uint64
	attempts int
}

// Voters campaign one after the other, so that they do not split the votes.
const (
	campaignStagger = 100 * time.Millisecond
	campaignBackoff = 150 * time.Millisecond
)

// backoff grows with the attempts, and has up to half as much jitter. Voters that know different configurations can each believe that it
// is their turn. Without the jitter they would split the votes in every term, because each campaign also resets Raft's random timer.
func (e *electionState) backoff(member shard.MemberID) time.Duration {
	base := campaignBackoff * time.Duration(min(e.attempts, 10))
	jitter := rand.New(rand.NewPCG(uint64(member), e.term)).Float64() / 2 //nolint:gosec // it only has to differ between voters and terms
	return time.Duration(float64(base) * (1 + jitter))
}

// updatePeersAfter is longer than an election takes, because a node of gamed 0.5 takes the sender of a snapshot for its leader, and refuses
// to vote until Raft's timer has expired.
const updatePeersAfter = time.Second

// updatePeersIfLeaderless sends what this node has applied to the members that stay behind it. A change of voters takes effect on a node
// only when it applies the entry, and Raft passes that on only through a leader. If just a learner had heard it from the last leader, the
// new voters would wait for a majority of the old ones, while the learner reported that there is nothing to recover.
func (m *Machine) updatePeersIfLeaderless() {
	isLeaderless := !m.hasActiveLeader()
	for _, p := range m.linkedPeers() {
		r := p.report
		isOtherMember := r.Cluster == m.log.cluster && r.Member != m.member && m.table.Member(r.Member) != nil
		isBehind := isOtherMember && r.Applied < m.applied
		if !isLeaderless || !isBehind {
			p.behindSince = m.now
		} else if m.now-max(p.behindSince, p.linkedAt) >= updatePeersAfter {
			p.behindSince = m.now
			m.sendRaftMessages(m.log, []*raftpb.Message{m.log.snapshotFor(r.Member)})
		}
	}
}

// campaignIfLeaderless starts an election as soon as the link to the leader is gone. Raft alone would wait two seconds, and players would
// wait as long. If the leader is alive, the other voters reject the request, and nothing happens (PreVote).
func (m *Machine) campaignIfLeaderless() {
	status := m.log.node.BasicStatus()
	e := &m.election
	lead := shard.MemberID(status.Lead)
	if follows := lead != 0 && lead != m.member; follows && (!m.isMemberReachable(lead) || !m.log.isVoter(lead)) {
		_ = m.log.node.ForgetLeader() // never fails
		*e = electionState{since: m.now, term: status.GetTerm()}
	} else if lead != 0 {
		*e = electionState{since: m.now, term: status.GetTerm()}
		return
	}

	if status.GetTerm() != e.term { // an election is under way
		*e = electionState{since: m.now, term: status.GetTerm(), attempts: e.attempts + 1}
	}

	if !m.log.isVoter(m.member) || !m.isLinkedToQuorum() || m.isSeekingClusterAfterRestart() {
		e.since = m.now
		e.attempts = 0
		return
	}

	wait := e.backoff(m.member)
	for _, voter := range slices.Concat(m.log.voterSets()...) {
		if id := shard.MemberID(voter); id < m.member && m.isMemberReachable(id) {
			wait += campaignStagger
		}
	}

	if status.RaftState == raft.StatePreCandidate && e.attempts == 1 {
		wait = min(wait, fastTickInterval) // the others may not have noticed the leader's failure yet
	}

	if m.now-e.since >= wait {
		_ = m.log.node.Campaign() // never fails
		e.since = m.now
		e.attempts++
	}
}

// leaderID returns Raft's leader as far as this node knows, or 0.
func (m *Machine) leaderID() shard.MemberID {
	if m.log == nil {
		return 0
	}
	return shard.MemberID(m.log.node.BasicStatus().Lead)
}

// hasActiveLeader reports whether this node leads, or has heard from its leader within an election timeout. leaderID cannot tell: Raft's
// timer does not run on a learner.
func (m *Machine) hasActiveLeader() bool {
	p := m.linkedPeerOf(m.leaderID())
	return m.leaderID() == m.member || p != nil && m.now-p.lastRaftMessage < electionTicks*raftTickInterval
}

// NextTickIn returns the maximum delay until the next Tick.
func (m *Machine) NextTickIn() time.Duration {
	isUnsettled := m.leaderID() == m.member && !m.planner.isIdle
	if m.needsReconcile || isUnsettled || m.leaderID() == 0 {
		return fastTickInterval
	}
	return raftTickInterval
}

// Report returns what this node tells the others about itself.
func (m *Machine) Report() *Report {
	t := m.table
	r := &Report{Member: m.member, Cluster: t.Cluster, Parent: t.Parent, WantedCluster: m.join.wantedCluster, Table: t.Term,
		Applied: m.applied, Stage: m.stage(),
		Members: len(t.Members), Imported: t.Imported, HasMajority: m.isLinkedToQuorum(), Zone: m.cfg.Zone, Draining: m.isDraining,
		Started: m.cfg.Started, Lapsed: m.lapsed, Refusing: m.refusing, Absence: m.absence,
		StoreBehind: m.health.behind.percent(), StoreFailed: m.health.failed.percent(), SlowPeers: m.health.peers.SlowPeers,
		IsOverloaded: m.health.peers.IsOverloaded}
	if len(m.lease.installing) > 0 {
		r.Installing = m.lease.installing[0]
	}
	if m.claim.isKnown {
		r.ClaimCounter = m.claim.last.Counter
	}
	if t.Term == 0 {
		r.Imported = m.cfg.Imported
	}

	for _, p := range m.linkedPeers() {
		if !p.isDetour {
			r.Links = append(r.Links, ShortID(p.id))
		}
	}

	if !m.filled.Partitions.Empty() {
		r.Filled = slices.Clone(m.filled.Partitions[:])
		r.FilledTerm = m.filled.Table
	}
	return r
}
