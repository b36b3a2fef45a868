package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/base/wait"
	"gamed/internal/cluster/consensus"
	"gamed/internal/cluster/health"
	"gamed/internal/cluster/mesh"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// eventLoop is the state of the goroutine that makes all decisions. Only that goroutine uses it.
type eventLoop struct {
	cluster   *Cluster
	ctx       context.Context
	self      shard.NodeID
	startedAt time.Time
	machine   *consensus.Machine
	installer *installer
	status    consensus.Status // as it was last published
	members   map[shard.NodeID]*peerProcess
	picked    map[string]shard.NodeID // for each name: the process of the node that the mesh dials
	peers     []mesh.Peer             // the list that was last given to the mesh
	meta      nodeMeta                // the metadata that was last given to gossip

	versionConflict string // as it was last given to the consensus machine

	mustSendHeartbeats bool      // the report must be sent at once
	tickedAt           time.Time // when the consensus machine got its last Tick
	nodeTickAt         time.Time // the first wait.Tick after tickedAt
	changedAt          time.Time // when a link, a table or the health of a node last changed

	mustPublish      bool      // something has happened that must be published at once
	publishedAt      time.Time // when publishStatus was last called
	isPublishPending bool      // publishStatus was skipped since then

	refreshedAt time.Time      // when refreshMembership was last called; zero: a member may have changed since then
	memberList  []MemberStatus // result of buildMemberList

	allowedUpdatedAt time.Time // when updateAllowedPeers last computed its set; zero: it has changed

	firstGossipAt                   time.Time // when gossip reported the first other node
	activeChecks                    int       // number of duplicates that are being checked, see checkNodesWithSameName
	nameTakenSince, nameTakenLastAt time.Time // when others first and last refused this node because its name is taken
	isLeaving                       bool
}

func newEventLoop(ctx context.Context, c *Cluster) *eventLoop {
	install := func(t *shard.Table) {
		c.opt.OnTable(t)
		c.Submit(consensus.Installed{})
	}
	return &eventLoop{cluster: c, ctx: ctx, self: c.self, startedAt: c.startedAt, meta: c.meta, machine: c.machine,
		members: map[shard.NodeID]*peerProcess{}, picked: map[string]shard.NodeID{}, installer: newInstaller(&c.lease, install)}
}

func (l *eventLoop) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.cluster.inbox.wake:
		case <-timer.C:
		}
		l.handleInboxBatch(l.cluster.inbox.takeBatch())
		wake := time.Until(l.nextTickAt())
		if l.isPublishPending && !l.isSteady() {
			wake = min(wake, publishInterval)
		}
		timer.Reset(wake)
	}
}

// isSteady reports whether the loop may follow the node's tick. After a change it keeps its own time. A peer's lease expires just after a
// tick, because its last heartbeat arrived just after one, so each failover would otherwise wait for almost a whole tick.
func (l *eventLoop) isSteady() bool { return l.tickedAt.Sub(l.changedAt) > health.Window }

func (l *eventLoop) nextTickAt() time.Time {
	at := l.tickedAt.Add(l.machine.NextTickIn())
	if l.isSteady() && l.nodeTickAt.Before(at) {
		return l.nodeTickAt
	}
	return at
}

// handleInboxBatch handles all reports in the inbox, lets the consensus machine decide, and publishes what has changed.
func (l *eventLoop) handleInboxBatch(in inboxBatch) {
	now := time.Now()
	l.cluster.metrics.overflow.Add(float64(in.overflow))
	for _, g := range in.gossip {
		l.handleGossipEvent(g, now)
	}
	for _, m := range in.strangers {
		l.handleStranger(m)
	}
	for id, event := range in.links {
		l.handleLinkEvent(id, event, now)
	}
	if len(in.links) > 0 {
		l.updateAdvertisedHost()
	}
	if len(in.gossip)+len(in.links) > 0 {
		l.updateVersionConflict()
	}

	hasNews := len(in.gossip)+len(in.links)+len(in.events) > 0
	for _, r := range in.reports {
		isNew := l.handlePeerReport(r)
		hasNews = hasNews || isNew
	}

	for _, ev := range in.events {
		l.handleConsensusEvent(ev, now)
	}

	for r := range in.refusals {
		if r.byPeer && r.reason == mesh.RefusedNameTaken.String() {
			l.handleNameTakenRefusal(r.peer, now)
		}
		l.emitEvent(EventRefused, r.peer, fmt.Sprintf("hello refused: %s", r.reason))
	}

	for id, alive := range in.duplicateChecks {
		l.handleDuplicateCheckResult(id, alive)
	}

	// A tick visits all members. Ticking on every heartbeat would make an idle node's work quadratic in the cluster size.
	if hasNews || !now.Before(l.nextTickAt()) {
		l.tickedAt = now
		l.nodeTickAt = time.Now().Add(wait.AlignToTick(wait.Tick))
		l.stepWithSuspendCheck(consensus.Tick{})
	}

	l.checkNodesWithSameName(now)
	if l.mustPublish || len(in.gossip)+len(in.links) > 0 {
		l.mustPublish = true
		l.changedAt = now
		l.refreshedAt = time.Time{}
	}

	l.isPublishPending = !l.mustPublish && now.Sub(l.publishedAt) < publishInterval
	if !l.isPublishPending {
		l.mustPublish = false
		l.publishedAt = now
		l.publishStatus(now)
	}
}

// handlePeerReport gives the consensus machine a peer's report. It returns false if the report only repeats the peer's last one.
func (l *eventLoop) handlePeerReport(r consensus.ReportReceived) (isNew bool) {
	l.stepWithSuspendCheck(r)
	m := l.members[r.From]
	if m == nil {
		return true
	}

	if m.isDraining != r.Report.Draining {
		m.isDraining = r.Report.Draining
		l.refreshedAt = time.Time{}
	}
	isNew = m.lastReport != r.Report
	m.lastReport = r.Report
	return isNew
}

// handleConsensusEvent gives the consensus machine an event from the inbox, and records what it means for the members.
func (l *eventLoop) handleConsensusEvent(ev consensus.Event, now time.Time) {
	l.stepWithSuspendCheck(ev)
	switch ev := ev.(type) {
	case consensus.StoreHealth, consensus.PeerHealth, consensus.Filled:
		l.changedAt = now
	case consensus.Drain:
		l.meta.Draining = ev.On
	case consensus.Leave:
		l.leaveGossip()
	case consensus.Forget:
		l.forgetDeadMember(ev.Name)
		l.mustPublish = true
	case consensus.MessageReceived:
		if ev.Forget != "" {
			l.forgetDeadMember(ev.Forget)
		}
		if ev.Goodbye {
			m := l.getOrAddMember(ev.From, now)
			m.hasLeft = true
			m.changedAt = now
			l.emitEvent(EventLeft, ev.From, "")
		}
	}
}

// publishInterval is the minimum time between two calls of publishStatus while only heartbeats arrive. In a cluster of 100 nodes about a
// thousand arrive each second, and hardly any of them carries a change.
const publishInterval = 50 * time.Millisecond

// stepWithSuspendCheck gives an event to the consensus machine. If the host was suspended, it sends consensus.Suspended first.
func (l *eventLoop) stepWithSuspendCheck(ev consensus.Event) {
	lease := &l.cluster.lease
	now := time.Now()
	if lease.wasSuspended(now) {
		l.stepMachineAndRunActions(consensus.Suspended{})
	}
	lease.skew.Store(lease.wallClockSkewAt(now))
	l.stepMachineAndRunActions(ev)
}

// stepMachineAndRunActions gives an event to the consensus machine and carries out the actions that it returns.
func (l *eventLoop) stepMachineAndRunActions(ev consensus.Event) {
	for _, a := range l.machine.Step(time.Since(l.startedAt), ev) {
		switch a := a.(type) {
		case consensus.Install:
			l.installTable(a.Table)
		case consensus.Lease:
			if l.cluster.lease.until.Load() == 0 || a.Until == 0 {
				l.mustPublish = true
			}
			l.installer.setLease(a.Until)
		case consensus.Send:
			_ = l.cluster.mesh.SendControl(a.To, envelope.Pack("", &a.Message)) // it may be lost
		case consensus.SendHeartbeats:
			l.mustSendHeartbeats = true
			l.mustPublish = true
		case consensus.Save:
			l.cluster.tasks.Go(func() { l.cluster.saveRaftLogWithRetry(l.ctx, a.Log) })
		case consensus.QueryClaim:
			l.cluster.tasks.Go(func() { l.cluster.Submit(a.Execute(l.ctx, l.cluster.opt.Database)) })
		case consensus.Notice:
			l.logAndEmitNotice(a)
		case consensus.Stop:
			l.cluster.stopWithError(a.Err)
		}
	}
}

// saveRaftLogWithRetry persists the Raft log, and retries until it succeeds. Meanwhile the node serves with its last table.
func (c *Cluster) saveRaftLogWithRetry(ctx context.Context, log []byte) {
	for ctx.Err() == nil {
		err := c.opt.Dir.Write(log)
		if err == nil {
			c.Submit(consensus.Saved{})
			return
		}
		c.rareLog.Warn("log", "the table cannot be written to the data directory", "err", err)
		wait.Sleep(ctx, timing.Heartbeat)
	}
}

func (l *eventLoop) installTable(t *shard.Table) {
	l.mustPublish = true
	l.cluster.metrics.recordTable(t, l.self)
	l.cluster.log.Info("table installed", "cluster", t.Cluster, "term", t.Term, "nodes", len(t.Nodes), "cut_off", t.IsCutOff)
	l.cluster.clockSync.selectReferenceNode(t, l.cluster.table.Load(), l.self)
	l.cluster.table.Store(t)
	l.installer.add(l.ctx, t)
	l.emitEvent(EventTable, shard.NodeID{Name: l.status.Leader}, fmt.Sprintf("term %d with %d nodes", t.Term, len(t.Nodes)))
}

// logAndEmitNotice tells operators of an event that the consensus machine reports, such as a cluster bootstrap or data loss. Only the node
// that created the new shard table does so.
func (l *eventLoop) logAndEmitNotice(n consensus.Notice) {
	level := slog.LevelWarn
	switch n.Kind {
	case consensus.Malformed:
		l.cluster.reportMalformed(shard.NodeID{}, "a message about the table was refused", errors.New(n.Text))
		return
	case consensus.Founded, consensus.FromStore:
		level = slog.LevelInfo
	case consensus.Lost:
		level = slog.LevelError
		l.cluster.metrics.lost.Add(float64(n.Partitions))
	case consensus.Partial:
		l.cluster.metrics.partial.Add(float64(n.Partitions))
	case consensus.Recovered, consensus.Yielded, consensus.Forgotten, consensus.Ailing:
	}

	l.cluster.log.Log(l.ctx, level, n.Text, "event", string(n.Kind))
	l.emitEvent(string(n.Kind), shard.NodeID{}, n.Text)
}

// handleGossipEvent handles gossip's report about a node.
func (l *eventLoop) handleGossipEvent(g gossipEvent, now time.Time) {
	id := g.meta.Node
	l.allowedUpdatedAt = time.Time{}
	m := l.getOrAddMember(id, now)
	if l.firstGossipAt.IsZero() {
		l.firstGossipAt = now
	}

	before := m.meta
	if m.isAliveInGossip != g.isAlive {
		m.changedAt = now
	}

	if m.isVerified { // once the node has had a link, gossip may change only its cluster, whether it has served, and whether it drains
		was := m.meta
		was.HasServed = g.meta.HasServed
		was.Draining = g.meta.Draining
		was.Cluster = g.meta.Cluster
		g.meta = was
	}

	wasKnown := m.hasMeta
	m.meta = g.meta
	m.addr = g.addr
	m.isAliveInGossip = g.isAlive
	m.hasMeta = true
	m.isVerified = m.isVerified || m.isLinked

	if !m.isLinked {
		m.isDraining = g.meta.Draining
	}

	if why := g.meta.whyIncompatible(&l.meta); !wasKnown || before.Config != g.meta.Config {
		m.incompatibility = why
		if why != "" {
			l.cluster.metrics.refused.Inc()
			l.cluster.rareLog.Warn("refused "+id.Name, "node refused", "node", id.String(), "addr", g.addr, "reason", why)
			l.emitEvent(EventRefused, id, why)
		}
	}

	if m.incompatibility != "" || id.Name == l.self.Name {
		return
	}
	l.stepWithSuspendCheck(consensus.GossipUpdate{ID: id, IsAlive: g.isAlive})
}

func (l *eventLoop) getOrAddMember(id shard.NodeID, now time.Time) *peerProcess {
	m := l.members[id]
	if m == nil {
		m = &peerProcess{id: id, changedAt: now, stateSince: now, state: stateCount}
		l.members[id] = m
	}
	return m
}

// handleLinkEvent handles the mesh's report about a link.
func (l *eventLoop) handleLinkEvent(id shard.NodeID, event linkEvent, now time.Time) {
	m := l.getOrAddMember(id, now)
	if event.downReason != "" {
		m.isLinked = false
		m.changedAt = now
		if event.lastReport.Report != nil { // the mesh has acked that heartbeat, which may have renewed the peer's lease
			l.stepWithSuspendCheck(event.lastReport)
		}
		ev := consensus.LinkDown{ID: id}
		switch event.downReason {
		case mesh.ClosedByPeer.String(), mesh.ClosedReset.String(), mesh.ClosedError.String():
			ev.Closed = true
		}
		l.stepWithSuspendCheck(ev)
		l.emitEvent(EventLinkDown, id, event.downReason)
	}

	if event.isUp {
		m.isLinked = true
		m.changedAt = now
		m.isVerified = m.hasMeta
		l.learnPlayersAddr(m)
		m.incompatibility = ""
		l.stepWithSuspendCheck(consensus.LinkUp{ID: id, IsDetour: event.via != ""})
		l.emitEvent(EventLinkUp, id, "")
	}
}

// leaveGossip tells gossip that this node leaves. The consensus machine has already told the linked nodes.
func (l *eventLoop) leaveGossip() {
	if l.isLeaving {
		return
	}
	l.isLeaving = true
	l.cluster.tasks.Go(func() {
		if err := l.cluster.gossip.list.Leave(gossipLeaveTimeout); err != nil {
			l.cluster.log.Debug("leave gossip", "err", err)
		}
		close(l.cluster.left)
	})
}

// publishStatus passes changes of the cluster's state on to the mesh, to gossip, to the seedJoiner, and to the goroutines that read
// Cluster.view.
func (l *eventLoop) publishStatus(now time.Time) {
	before := l.status
	l.status = l.machine.Status()
	l.meta.HasServed = l.status.HasServed
	l.cluster.agreed.Store(l.machine.Table())
	l.cluster.foreign.Store(new(l.status.Foreign))

	if now.Sub(l.refreshedAt) >= timing.Heartbeat || l.status.WhyNotServing != "" || l.status.Leader != before.Leader {
		l.refreshMembership(now)
	}

	l.publishReportAndMeta()
	l.cluster.publishMembersAndStatus(l.memberList, l.status)
	l.cluster.metrics.leader.Set(float64(max(compareBools(l.status.Leader == l.self.Name, false), 0)))
	for _, problem := range l.status.Problems {
		l.cluster.rareLog.Warn(problem, "the cluster needs an operator", "problem", problem)
	}
}

// refreshMembership computes everything that depends on the list of members. It sorts, so a heartbeat without changes must not trigger it.
// It runs twice a second even then, because the states of members also depend on timeouts.
func (l *eventLoop) refreshMembership(now time.Time) {
	l.refreshedAt = now
	l.pruneDeadMembers(now)
	var count [stateCount]int
	for _, m := range l.members {
		if m.incompatibility != "" || slices.Contains(l.status.Foreign, m.id) {
			continue
		}
		if s := l.computeMemberState(m); s != m.state {
			was := m.state
			m.state = s
			m.stateSince = now
			l.reportStateChange(m, was)
		}
		if m.state != stateDead || !m.hasLeft {
			count[m.state]++
		}
	}

	count[l.ownState()]++
	for s, n := range count {
		l.cluster.metrics.members[s].Set(float64(n))
	}
	if peers := l.selectMeshPeers(now); !slices.Equal(peers, l.peers) && !l.isLeaving {
		l.peers = peers
		l.cluster.mesh.SetPeers(peers)
	}

	l.updateAllowedPeers(now)
	l.cluster.seeds.view.Store(l.buildSeedView(now))
	l.cluster.hasOthers.Store(l.hasOtherStayingMembers(now))
	l.memberList = l.buildMemberList()
}

// publishReportAndMeta updates what this node tells the others about itself.
func (l *eventLoop) publishReportAndMeta() {
	report := l.machine.Report()
	l.cluster.report.Store(new(envelope.Marshal(report)))
	if l.mustSendHeartbeats {
		l.mustSendHeartbeats = false
		l.cluster.mesh.SendHeartbeats()
	}

	l.meta.Cluster = clusterMetaOf(report, l.cluster.opt.Store)
	if l.cluster.gossip.setMeta(l.meta) {
		wait.TrySignal(l.cluster.metaChanged)
	}
}

func (l *eventLoop) ownState() memberState {
	if l.meta.Draining {
		return stateDraining
	}
	return stateAlive
}

// reportStateChange reports a member's new state to the log and to operators.
func (l *eventLoop) reportStateChange(m *peerProcess, previous memberState) {
	kind := EventDead
	switch {
	case m.state == stateSuspect && previous == stateCount:
		return // it was reported by gossip but is not linked yet
	case m.state == stateDead && (m.hasLeft || previous == stateCount):
		return // its departure was already reported, or it was never seen alive
	case m.state == stateAlive:
		kind = EventJoined
	case m.state == stateSuspect:
		kind = EventSuspect
	case m.state == stateDraining:
		kind = EventDraining
	}

	l.cluster.log.Info("member "+m.state.String(), "node", m.id.String(), "mesh", m.meta.Mesh)
	l.emitEvent(kind, m.id, m.state.String())
}

func (l *eventLoop) emitEvent(kind string, node shard.NodeID, text string) {
	l.cluster.opt.OnEvent(Event{Time: time.Now(), Kind: kind, Node: node.Name, Text: text})
}
