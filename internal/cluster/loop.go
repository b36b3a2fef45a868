package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/cluster/mesh"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wait"
)

// loop is the state of the goroutine that makes all decisions. Only that goroutine uses it.
type loop struct {
	cluster *Cluster
	ctx     context.Context
	self    shard.NodeID
	started time.Time
	machine *consensus.Machine
	status  consensus.Status // as it was last published
	members map[shard.NodeID]*member
	picked  map[string]shard.NodeID // for each name: the life of the node that the mesh dials
	peers   []mesh.Peer             // the list that was last given to the mesh
	meta    meta                    // the metadata that was last given to gossip

	probe bool // the report must be sent at once

	news      bool      // something has happened that must be published at once
	published time.Time // when publish was last called
	late      bool      // publish was skipped since then

	surveyed time.Time // when survey was last called; zero: a member may have changed since then
	listed   []Member  // result of survey: see view

	expected time.Time // when the set of expected nodes was last computed, see expect; zero: it has changed

	first            time.Time // when gossip reported the first other node
	asking           int       // number of twins that are being asked, see askTwins
	taken, takenLast time.Time // when others first and last refused this node because its name is taken
	leaving          bool
}

func newLoop(ctx context.Context, c *Cluster) *loop {
	return &loop{cluster: c, ctx: ctx, self: c.self, started: c.began, meta: c.meta, machine: c.machine,
		members: map[shard.NodeID]*member{}, picked: map[string]shard.NodeID{}}
}

func (l *loop) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.cluster.inbox.wake:
		case <-timer.C:
		}
		l.turn(l.cluster.inbox.take())
		wake := l.machine.Wake()
		if l.late {
			wake = min(wake, publishEvery)
		}
		timer.Reset(wake)
	}
}

// turn handles all reports in the inbox, lets the machine decide, and publishes what has changed.
func (l *loop) turn(in letters) {
	now := time.Now()
	l.cluster.metrics.overflow.Add(float64(in.overflow))
	for _, g := range in.gossip {
		l.hear(g, now)
	}
	for id, k := range in.links {
		l.link(id, k, now)
	}
	if len(in.links) > 0 {
		l.settleHost()
	}

	for id, r := range in.reports {
		if m := l.members[id]; m != nil && m.draining != r.Report.Draining {
			m.draining = r.Report.Draining
			l.surveyed = time.Time{}
		}
		l.step(r)
	}

	for _, ev := range in.events {
		l.handle(ev, now)
	}

	for r := range in.refusals {
		if r.byPeer && r.reason == mesh.RefusedNameTaken.String() {
			l.nameTaken(r.peer, now)
		}
		l.event(EventRefused, r.peer, fmt.Sprintf("hello refused: %s", r.reason))
	}

	for id, alive := range in.twins {
		l.answered(id, alive)
	}

	l.step(consensus.Tick{})
	l.askTwins(now)
	if l.news || len(in.gossip)+len(in.links) > 0 {
		l.news = true
		l.surveyed = time.Time{}
	}

	l.late = !l.news && now.Sub(l.published) < publishEvery
	if !l.late {
		l.news = false
		l.published = now
		l.publish(now)
	}
}

// handle gives the machine an event from the inbox, and notes what it means for the members.
func (l *loop) handle(ev consensus.Event, now time.Time) {
	l.step(ev)
	switch ev := ev.(type) {
	case consensus.Drain:
		l.meta.Draining = ev.On
	case consensus.Leave:
		l.goodbye()
	case consensus.Forget:
		l.unlist(ev.Name)
		l.news = true

	case consensus.Received:
		if ev.Forget != "" {
			l.unlist(ev.Forget)
		}
		if ev.Goodbye {
			m := l.member(ev.From, now)
			m.left = true
			m.turned = now
			l.event(EventLeft, ev.From, "")
		}
	}
}

// publishEvery is the least time between two calls of publish while only heartbeats arrive. In a cluster of 100 nodes about a thousand
// arrive each second, and hardly any of them says something new.
const publishEvery = 50 * time.Millisecond

// step gives an event to the machine. If the host was suspended, the machine learns that first.
func (l *loop) step(ev consensus.Event) {
	lease := &l.cluster.lease
	now := time.Now()
	if lease.wasSuspended(now) {
		l.act(consensus.Suspended{})
	}
	lease.skew.Store(lease.skewAt(now))
	l.act(ev)
}

// act gives an event to the machine and carries out the actions that it returns.
func (l *loop) act(ev consensus.Event) {
	for _, a := range l.machine.Step(time.Since(l.started), ev) {
		switch a := a.(type) {
		case consensus.Install:
			l.install(a.Table)
		case consensus.Lease:
			if before := l.cluster.lease.until.Swap(int64(a.Until)); before == 0 || a.Until == 0 {
				l.news = true
			}
		case consensus.Send:
			_ = l.cluster.mesh.SendControl(a.To, envelope.Pack("", &a.Message)) // it may be lost
		case consensus.Probe:
			l.probe = true
			l.news = true
		case consensus.Save:
			l.cluster.tasks.Go(func() { l.cluster.saveLog(l.ctx, a.Log) })
		case consensus.AskClaim:
			l.cluster.tasks.Go(func() { l.cluster.Tell(a.Do(l.ctx, l.cluster.opt.Database)) })
		case consensus.Notice:
			l.notice(a)
		case consensus.Stop:
			l.cluster.fatal(a.Err)
		}
	}
}

// saveLog writes the Raft log, and tries again until that works. Meanwhile the node serves by its last table.
func (c *Cluster) saveLog(ctx context.Context, log []byte) {
	for ctx.Err() == nil {
		err := c.opt.Dir.Write(log)
		if err == nil {
			c.Tell(consensus.Saved{})
			return
		}
		c.loud.Warn("log", "the table cannot be written to the data directory", "err", err)
		wait.Sleep(ctx, heartbeat)
	}
}

func (l *loop) install(t *shard.Table) {
	l.news = true
	l.cluster.metrics.table(t, l.self)
	l.cluster.log.Info("table installed", "cluster", t.Cluster, "term", t.Term, "nodes", len(t.Nodes), "cut_off", t.IsCutOff)
	l.cluster.time.follow(t, l.cluster.table.Load(), l.self)
	l.cluster.table.Store(t)
	l.cluster.opt.OnTable(t)
	l.event(EventTable, shard.NodeID{Name: l.status.Leader}, fmt.Sprintf("term %d with %d nodes", t.Term, len(t.Nodes)))
}

// notice tells operators of a founding or a loss. Only the node that made the table does.
func (l *loop) notice(n consensus.Notice) {
	level := slog.LevelWarn
	switch n.Kind {
	case consensus.Malformed:
		l.cluster.malformed(shard.NodeID{}, "a message about the table was refused", errors.New(n.Text))
		return
	case consensus.Founded, consensus.FromStore:
		level = slog.LevelInfo
	case consensus.Lost:
		level = slog.LevelError
		l.cluster.metrics.lost.Add(float64(n.Partitions))
	case consensus.Partial:
		l.cluster.metrics.partial.Add(float64(n.Partitions))
	case consensus.Recovered, consensus.GaveWay, consensus.Forgotten:
	}

	l.cluster.log.Log(l.ctx, level, n.Text, "event", string(n.Kind))
	l.event(string(n.Kind), shard.NodeID{}, n.Text)
}

// hear handles gossip's report about a node.
func (l *loop) hear(g gossiped, now time.Time) {
	id := g.meta.Node
	l.expected = time.Time{}
	m := l.member(id, now)
	if l.first.IsZero() {
		l.first = now
	}

	before := m.meta
	if m.gossip != g.alive {
		m.turned = now
	}

	if m.proved { // once the node has had a link, gossip may change only whether it has served, and whether it drains
		was := m.meta
		was.HasServed = g.meta.HasServed
		was.Draining = g.meta.Draining
		g.meta = was
	}

	wasKnown := m.known
	m.meta = g.meta
	m.addr = g.addr
	m.gossip = g.alive
	m.known = true
	m.proved = m.proved || m.linked

	if !m.linked {
		m.draining = g.meta.Draining
	}

	if why := g.meta.unfit(&l.meta); !wasKnown || before.Config != g.meta.Config {
		m.unfit = why
		if why != "" {
			l.cluster.metrics.refused.Inc()
			l.cluster.loud.Warn("refused "+id.Name, "node refused", "node", id.String(), "addr", g.addr, "reason", why)
			l.event(EventRefused, id, why)
		}
	}

	if m.unfit != "" || id.Name == l.self.Name {
		return
	}
	l.step(consensus.Seen{ID: id, IsAlive: g.alive})
}

func (l *loop) member(id shard.NodeID, now time.Time) *member {
	m := l.members[id]
	if m == nil {
		m = &member{id: id, turned: now, since: now, state: states}
		l.members[id] = m
	}
	return m
}

// link handles the mesh's report about a link.
func (l *loop) link(id shard.NodeID, k linked, now time.Time) {
	m := l.member(id, now)
	if k.down != "" {
		m.linked = false
		m.turned = now
		if k.last.Report != nil { // the mesh has answered it, and so may have renewed a lease
			l.step(k.last)
		}
		ev := consensus.LinkDown{ID: id}
		switch k.down {
		case mesh.ClosedByPeer.String(), mesh.ClosedReset.String(), mesh.ClosedError.String():
			ev.Closed = true
		}
		l.step(ev)
		l.event(EventLinkDown, id, k.down)
	}

	if k.up {
		m.linked = true
		m.turned = now
		m.proved = m.known
		m.unfit = ""
		l.step(consensus.LinkUp{ID: id, IsDetour: k.via != ""})
		l.event(EventLinkUp, id, "")
	}
}

// goodbye tells gossip that this node leaves. The machine has told the linked nodes.
func (l *loop) goodbye() {
	if l.leaving {
		return
	}
	l.leaving = true
	l.cluster.tasks.Go(func() {
		if err := l.cluster.gossip.list.Leave(leaveWait); err != nil {
			l.cluster.log.Debug("leave gossip", "err", err)
		}
		close(l.cluster.left)
	})
}

// publish passes on what has changed: to the mesh, to gossip, to the loop of the seeds, and to the readers of the views.
func (l *loop) publish(now time.Time) {
	before := l.status
	l.status = l.machine.Status()
	l.meta.HasServed = l.status.HasServed
	l.cluster.agreed.Store(l.machine.Table())
	l.cluster.foreign.Store(new(l.status.Foreign))

	if now.Sub(l.surveyed) >= heartbeat || l.status.Waiting != "" || l.status.Leader != before.Leader {
		l.survey(now)
	}

	l.describe()
	l.cluster.show(l.listed, l.status)
	l.cluster.metrics.leader.Set(float64(max(order(l.status.Leader == l.self.Name, false), 0)))
	for _, problem := range l.status.Problems {
		l.cluster.loud.Warn(problem, "the cluster needs an operator", "problem", problem)
	}
}

// survey computes everything that depends on the list of members. It sorts, so a heartbeat that says nothing new must not cause it. It runs
// twice a second even then, because members change with time alone.
func (l *loop) survey(now time.Time) {
	l.surveyed = now
	l.forgetDead(now)
	var count [states]int
	for _, m := range l.members {
		if m.unfit != "" || slices.Contains(l.status.Foreign, m.id) {
			continue
		}
		if s := l.judge(m); s != m.state {
			was := m.state
			m.state = s
			m.since = now
			l.changed(m, was)
		}
		if m.state != stateDead || !m.left {
			count[m.state]++
		}
	}

	count[l.ownState()]++
	for s, n := range count {
		l.cluster.metrics.members[s].Set(float64(n))
	}
	if peers := l.wanted(now); !slices.Equal(peers, l.peers) && !l.leaving {
		l.peers = peers
		l.cluster.mesh.SetPeers(peers)
	}

	l.expect(now)
	l.cluster.seeds.wanted.Store(l.search(now))
	l.cluster.others.Store(l.others(now))
	l.listed = l.view()
}

// describe updates what this node tells the others about itself.
func (l *loop) describe() {
	l.cluster.report.Store(new(envelope.Marshal(l.machine.Report())))
	if l.probe {
		l.probe = false
		l.cluster.mesh.Probe()
	}
	if b := l.meta.encode(); !slices.Equal(b, *l.cluster.gossip.meta.Load()) {
		l.cluster.gossip.meta.Store(&b)
		wait.Offer(l.cluster.announce)
	}
}

func (l *loop) ownState() state {
	if l.meta.Draining {
		return stateDraining
	}
	return stateAlive
}

// changed reports a member's new state to the log and to operators.
func (l *loop) changed(m *member, was state) {
	kind := EventDead
	switch {
	case m.state == stateSuspect && was == states:
		return // it was reported by gossip but is not linked yet
	case m.state == stateDead && (m.left || was == states):
		return // its goodbye was already reported, or it was never seen alive
	case m.state == stateAlive:
		kind = EventJoined
	case m.state == stateSuspect:
		kind = EventSuspect
	case m.state == stateDraining:
		kind = EventDraining
	}

	l.cluster.log.Info("member "+m.state.String(), "node", m.id.String(), "mesh", m.meta.Mesh)
	l.event(kind, m.id, m.state.String())
}

func (l *loop) event(kind string, node shard.NodeID, text string) {
	l.cluster.opt.OnEvent(Event{Time: time.Now(), Kind: kind, Node: node.Name, Text: text})
}
