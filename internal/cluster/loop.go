package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"gamed/internal/cluster/agreement"
	"gamed/internal/cluster/mesh"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// loop is the state of the goroutine that makes all decisions. Only that goroutine uses it.
type loop struct {
	c       *Cluster
	ctx     context.Context
	self    shard.NodeID
	started time.Time
	machine *agreement.Machine
	members map[shard.NodeID]*member
	picked  map[string]shard.NodeID // for each name: the life of the node that the mesh dials
	peers   []mesh.Peer             // the list that was last given to the mesh
	meta    meta                    // the metadata that was last given to gossip
	report  []byte                  // the report that was last given to the mesh

	probe bool // the report must be sent at once

	news      bool      // something has happened that must be published at once
	published time.Time // when publish was last called
	late      bool      // publish was skipped since then

	surveyed time.Time // when survey was last called; zero: a member may have changed since then
	links    []uint64  // result of survey: the boot ids of the nodes with a direct link
	listed   []Member  // result of survey: see view

	expected time.Time // when the set of expected nodes was last computed, see expect; zero: it has changed

	first            time.Time // when gossip reported the first other node
	asking           int       // number of twins that are being asked, see askTwins
	taken, takenLast time.Time // when others first and last refused this node because its name is taken
	sealed           *shard.Table
	encoded          []byte // sealed in its encoded form
	leaving          bool
}

func newLoop(ctx context.Context, c *Cluster) *loop {
	first := c.opt.FirstTerm
	if first == 0 {
		first = uint64(max(time.Since(epoch)/time.Minute, 1))
	}
	return &loop{c: c, ctx: ctx, self: c.self, started: c.began, meta: c.meta,
		members: map[shard.NodeID]*member{}, picked: map[string]shard.NodeID{},
		machine: agreement.New(agreement.Config{Self: c.self, Expect: c.opt.Expect, Search: len(c.opt.Join) > 0,
			Quorum: c.opt.Policy == Quorum, Copies: c.opt.Copies, MinTerm: c.opt.MinTerm, FirstTerm: first, Place: (&placer{c: c}).place})}
}

// epoch is the zero point for the terms of first tables.
var epoch = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

func (l *loop) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.c.inbox.wake:
		case <-timer.C:
		}
		l.turn(l.c.inbox.take())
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
	l.c.metrics.overflow.Add(float64(in.overflow))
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
		if m := l.members[id]; m != nil && m.draining != r.Draining {
			m.draining, l.surveyed = r.Draining, time.Time{}
		}
		l.step(*r)
	}
	for id := range in.leaves {
		l.leave(id, now)
	}
	for name, tell := range in.forgets {
		l.forget(name, tell)
	}
	for id, t := range in.tables {
		l.step(agreement.Received{From: id, Table: t})
	}
	for id := range in.fetches {
		l.step(agreement.Asked{From: id})
	}
	for id := range in.refused {
		l.step(agreement.Refused{ID: id})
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
	if in.filled != nil {
		l.step(*in.filled)
	}
	if in.holdings != nil {
		l.step(*in.holdings)
	}
	if in.draining != nil {
		l.meta.Draining = *in.draining
		l.step(agreement.Drain{On: *in.draining})
	}
	if in.leave && !l.leaving {
		l.goodbye()
	}
	l.step(agreement.Tick{})
	l.askTwins(now)
	if l.news || !in.quiet() {
		l.news, l.surveyed = true, time.Time{}
	}
	if l.late = !l.news && len(in.reports) > 0 && now.Sub(l.published) < publishEvery; !l.late {
		l.news, l.published = false, now
		l.publish(now)
	}
}

// publishEvery is the least time between two calls of publish while only heartbeats arrive. In a cluster of 100 nodes about a thousand
// arrive each second, and hardly any of them says something new.
const publishEvery = 50 * time.Millisecond

// step gives an event to the machine. If the host was suspended, the machine learns that first.
func (l *loop) step(ev agreement.Event) {
	lease, now := &l.c.lease, time.Now()
	if lease.wasSuspended(now) {
		l.act(agreement.Suspended{})
	}
	lease.skew.Store(lease.skewAt(now))
	l.act(ev)
}

// act gives an event to the machine and carries out the actions that it returns.
func (l *loop) act(ev agreement.Event) {
	for _, a := range l.machine.Step(time.Since(l.started), ev) {
		if _, lease := a.(agreement.Lease); !lease {
			l.news = true
		}
		switch a := a.(type) {
		case agreement.Install:
			l.install(a.Table, a.Made)
		case agreement.Send:
			l.tell(a.To, &envelope.Envelope{Kind: envelope.Table, Event: tellTable, Payload: l.encode(a.Table)})
		case agreement.Fetch:
			l.tell(a.To, &envelope.Envelope{Kind: envelope.Table, Event: tellFetch})
		case agreement.Lease:
			l.c.lease.until.Store(int64(a.Until))
		case agreement.Probe:
			l.probe = true
		case agreement.Replaced:
			l.c.fatal(fmt.Errorf("%w (%s)", ErrReplaced, a.By))
		default:
			l.tellOf(a)
		}
	}
}

func (l *loop) encode(t *shard.Table) []byte {
	if l.sealed != t {
		l.sealed, l.encoded = t, appendTable(nil, t)
	}
	return l.encoded
}

// tell sends an envelope on the control lane. If it is lost, the other side asks again.
func (l *loop) tell(to shard.NodeID, e *envelope.Envelope) {
	if err := l.c.mesh.SendControl(to, e); err != nil {
		l.c.log.Debug("tell a node of the table", "node", to.String(), "what", e.Event, "err", err)
	}
}

func (l *loop) install(t *shard.Table, made bool) {
	if made {
		l.c.metrics.made.Inc()
	}
	l.c.metrics.table(t, l.self)
	l.c.log.Info("table installed", "term", t.Term, "coordinator", t.Coordinator, "hash", fmt.Sprintf("%016x", t.Hash), "nodes", len(t.Nodes), "made_here", made)
	if l.c.opt.Policy == Quorum && len(t.Nodes) == 2 {
		l.c.loud.Warn("two nodes", "two nodes under policy quorum: neither goes on without the other; start a third one", "term", t.Term)
	}
	l.c.time.follow(t, l.c.table.Load(), l.self)
	l.c.table.Store(t)
	l.c.opt.OnTable(t)
	l.event(EventTable, shard.NodeID{Name: t.Coordinator}, fmt.Sprintf("term %d with %d nodes", t.Term, len(t.Nodes)))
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
	if m.proved { // once the node has had a link, gossip may change only its table's term and hash, and whether it drains
		was := m.meta
		was.Term, was.Hash, was.Draining = g.meta.Term, g.meta.Hash, g.meta.Draining
		g.meta = was
	}
	wasKnown := m.known
	m.meta, m.addr, m.gossip, m.known = g.meta, g.addr, g.alive, true
	m.proved = m.proved || m.linked
	if !m.linked {
		m.draining = g.meta.Draining
	}
	if why := g.meta.unfit(&l.meta); !wasKnown || before.Config != g.meta.Config {
		if m.unfit = why; why != "" {
			l.c.metrics.refused.Inc()
			l.c.loud.Warn("refused "+id.Name, "node refused", "node", id.String(), "addr", g.addr, "reason", why)
			l.event(EventRefused, id, why)
		}
	}
	if m.unfit != "" || id.Name == l.self.Name {
		return
	}
	if g.alive {
		l.step(agreement.Seen{ID: id, Draining: g.meta.Draining})
	} else {
		l.step(agreement.Lost{ID: id})
	}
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
		m.linked, m.turned = false, now
		ev := agreement.LinkDown{ID: id}
		switch k.down {
		case mesh.ClosedByPeer.String(), mesh.ClosedReset.String(), mesh.ClosedError.String():
			ev.Closed = true
		case mesh.ClosedDetour.String():
			ev.Detour = true
		case mesh.ClosedSilent.String():
			ev.Silent = 3 * heartbeat
		}
		l.step(ev)
		l.event(EventLinkDown, id, k.down)
	}
	if k.up {
		m.linked, m.direct, m.turned = true, k.via == "", now
		m.proved, m.unfit = m.known, ""
		l.step(agreement.LinkUp{ID: id})
		if l.leaving {
			l.tell(id, &envelope.Envelope{Kind: envelope.Table, Event: tellLeave})
		}
		l.event(EventLinkUp, id, "")
	}
}

// leave handles a node's goodbye.
func (l *loop) leave(id shard.NodeID, now time.Time) {
	m := l.member(id, now)
	m.left, m.turned = true, now
	l.step(agreement.Left{ID: id})
	l.event(EventLeft, id, "")
}

// goodbye tells the other nodes that this node leaves, over the mesh and by gossip.
func (l *loop) goodbye() {
	l.leaving = true
	l.step(agreement.Leave{})
	for id, m := range l.members {
		if m.linked {
			l.tell(id, &envelope.Envelope{Kind: envelope.Table, Event: tellLeave})
		}
	}
	l.c.tasks.Go(func() {
		if err := l.c.gossip.list.Leave(leaveWait); err != nil {
			l.c.log.Debug("leave gossip", "err", err)
		}
		close(l.c.left)
	})
}

// publish passes on what has changed: to the mesh, to gossip, to the loop of the seeds, and to the readers of the views.
func (l *loop) publish(now time.Time) {
	if now.Sub(l.surveyed) >= heartbeat || !l.machine.Member() {
		l.survey(now)
	}
	l.describe()
	l.c.lease.alone.Store(l.machine.Minority())
	l.c.relieved.Store(l.machine.Relieved())
	l.c.show(l.listed, l.machine.Waiting())
	l.c.merged.Store(l.machine.Merged())
}

// survey computes everything that depends on the list of members. It sorts, so a heartbeat that says nothing new must not cause it. It runs
// twice a second even then, because members change with time alone.
func (l *loop) survey(now time.Time) {
	l.surveyed, l.links = now, l.links[:0]
	l.forgetDead(now)
	var count [states]int
	for _, m := range l.members {
		if m.linked && m.direct {
			l.links = append(l.links, m.id.Boot)
		}
		if m.unfit != "" {
			continue
		}
		if s := l.judge(m); s != m.state {
			was := m.state
			m.state, m.since = s, now
			l.changed(m, was)
		}
		if m.state != stateDead || !m.left {
			count[m.state]++
		}
	}
	count[l.ownState()]++
	for s, n := range count {
		l.c.metrics.members[s].Set(float64(n))
	}
	if peers := l.wanted(now); !slices.Equal(peers, l.peers) && !l.leaving {
		l.peers = peers
		l.c.mesh.SetPeers(peers)
	}
	l.expect(now)
	l.c.seeds.wanted.Store(l.search(now))
	l.c.others.Store(l.others(now))
	slices.Sort(l.links)
	l.listed = l.view()
}

// describe updates what this node tells the others about itself.
func (l *loop) describe() {
	t := l.machine.Table()
	r := l.machine.Report()
	r.Draining = l.meta.Draining
	r.Links = l.links
	if b := appendReport(nil, &r); !slices.Equal(b, l.report) {
		l.report = b
		l.c.report.Store(&b)
		l.step(agreement.Told{})
	}
	if l.probe {
		l.probe = false
		l.c.mesh.Probe()
	}
	l.meta.Term, l.meta.Hash = t.Term, t.Hash
	if !l.machine.Member() {
		l.meta.Term, l.meta.Hash = 0, 0
	}
	if b := l.meta.append(nil); !slices.Equal(b, *l.c.gossip.meta.Load()) {
		l.c.gossip.meta.Store(&b)
		select {
		case l.c.announce <- struct{}{}:
		default:
		}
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
	l.c.log.Info("member "+m.state.String(), "node", m.id.String(), "mesh", m.meta.Mesh)
	l.event(kind, m.id, m.state.String())
}

func (l *loop) event(kind string, node shard.NodeID, text string) {
	l.c.opt.OnEvent(Event{Time: time.Now(), Kind: kind, Node: node.Name, Text: text})
}
