package cluster

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"

	"gamed/internal/base/wait"
	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// view is the data that Members and Ready return. It is immutable.
type view struct {
	members []MemberStatus
	status  consensus.Status

	sorted sync.Once // addrs is computed only once, because each login asks for it
	addrs  []string
}

// buildMemberList returns the list of members by name, including this node.
func (l *eventLoop) buildMemberList() []MemberStatus {
	own := MemberStatus{Node: l.self, State: l.ownState().String(), Addr: l.meta.Players, Version: l.meta.Version,
		Gossip: cmp.Or(l.meta.Gossip, l.cluster.addrs.gossip.String())}
	latest := make(map[string]*peerProcess, len(l.members)) // a restarted node is listed once, without its former processes
	for _, m := range l.members {
		isUnverified := m.state == stateDead && !m.isVerified && !m.hasLeft // it never had a link, so it may be forged
		isPeer := m.incompatibility == "" && m.id.Name != l.self.Name && !slices.Contains(l.status.Foreign, m.id)
		if !isPeer || m.state == stateCount || isUnverified {
			continue
		}
		o := latest[m.id.Name]
		if o == nil || cmp.Or(compareBools(m.isLinked, o.isLinked), cmp.Compare(m.meta.Started, o.meta.Started),
			cmp.Compare(m.id.Boot, o.id.Boot)) > 0 {
			latest[m.id.Name] = m
		}
	}

	out := append(make([]MemberStatus, 0, len(latest)+1), own)
	for _, m := range latest {
		if m.state != stateDead || !m.hasLeft { // a node that left gracefully is not a failure
			out = append(out, MemberStatus{Node: m.id, State: m.state.String(), Addr: m.playersAddr, Gossip: m.addr, Version: m.meta.Version})
		}
	}

	t := l.machine.Table()
	for _, m := range t.Members { // it went missing before this process started
		if m.Presence != shard.Up && !slices.ContainsFunc(out, func(o MemberStatus) bool { return o.Node.Name == m.Node.Name }) {
			out = append(out, MemberStatus{Node: m.Node, State: stateDead.String()})
		}
	}

	for i := range out {
		if m := t.MemberByName(out[i].Node.Name); m != nil {
			out[i].Role = l.raftRoleOf(m)
			out[i].Zone = m.Zone
		}
	}

	slices.SortFunc(out, func(a, b MemberStatus) int { return cmp.Compare(a.Node.Name, b.Node.Name) })
	return out
}

func (l *eventLoop) raftRoleOf(m *shard.Member) string {
	switch {
	case m.Node.Name == l.status.Leader:
		return "leader"
	case m.Voter:
		return "voter"
	}
	return "learner"
}

// publishMembersAndStatus publishes a new view.
func (c *Cluster) publishMembersAndStatus(members []MemberStatus, status consensus.Status) {
	c.view.Store(&view{members: members, status: status})
	ready := 0.0
	if status.WhyNotServing == "" {
		ready = 1
	}

	c.metrics.ready.Set(ready) // only once, or a scrape could see 0 on a node that is ready
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.cuts) > 0 && members != nil {
		c.updateGossipBlocklist(members)
	}
}

// Self returns the id of this node.
func (c *Cluster) Self() shard.NodeID { return c.self }

// Table returns the current table, or the empty one before the first. Do not change it.
func (c *Cluster) Table() *shard.Table { return c.table.Load() }

// Status returns this node's status in its cluster.
func (c *Cluster) Status() consensus.Status { return c.view.Load().status }

// Members returns all known nodes by name: this one, those that are alive, and those that died within the last day.
func (c *Cluster) Members() []MemberStatus {
	members := slices.Clone(c.view.Load().members)
	for _, p := range c.mesh.Peers() {
		for i := range members {
			if p.Up && members[i].Node == p.ID {
				members[i].RTT = p.RTT
				members[i].Via = p.Via
			}
		}
	}
	return members
}

// PlayersAddrs returns the player addresses of the other nodes, the newest member first. Those of healthy nodes are preferred; the others
// are returned only if there is no healthy one. The caller must not change the list.
func (c *Cluster) PlayersAddrs() []string {
	v := c.view.Load()
	v.sorted.Do(func() {
		// the table lists the longest-standing node first, so sort in reverse
		members := slices.Clone(v.members)
		order := c.table.Load().Nodes
		slices.SortStableFunc(members, func(a, b MemberStatus) int {
			return cmp.Compare(slices.Index(order, b.Node), slices.Index(order, a.Node))
		})

		var others []string
		for _, m := range members {
			switch {
			case m.Node == c.self || m.Addr == "" || m.State == stateDead.String():
			case m.State == stateAlive.String():
				v.addrs = append(v.addrs, m.Addr)
			default:
				others = append(others, m.Addr)
			}
		}

		if len(v.addrs) == 0 { // an address that may not respond is better for the client than none
			v.addrs = others
		}
	})
	return v.addrs
}

// PlayersAddr returns the player address of another node that is healthy, or "".
func (c *Cluster) PlayersAddr(node shard.NodeID) string {
	for _, m := range c.view.Load().members {
		if m.Node == node && node != c.self && m.State == stateAlive.String() {
			return m.Addr
		}
	}
	return ""
}

// Ready reports whether the cluster allows this node to serve players. If not, it returns the reasons.
func (c *Cluster) Ready() (ok bool, reasons []string) {
	if w := c.view.Load().status.WhyNotServing; w != "" {
		return false, []string{w}
	}
	return true, nil
}

// Send queues a copy of e for a node, behind everything sent to it before. It does not block. After mesh.ErrBusy or mesh.ErrNoLink e was
// not queued.
func (c *Cluster) Send(to shard.NodeID, e *envelope.Envelope) error {
	if e.Kind == envelope.Memory { // a report of memory usage is needed most when the data lane is full
		return c.mesh.SendControl(to, e)
	}
	return c.mesh.Send(to, e)
}

// Link returns the number of the link to a node, or 0 when there is none. If the number has changed since an envelope was sent, the
// envelope may be lost.
func (c *Cluster) Link(to shard.NodeID) uint64 { return c.mesh.Link(to) }

// Backlog returns how many bytes for a node are queued in this process. It returns false when there is no link.
func (c *Cluster) Backlog(to shard.NodeID) (bytes int, up bool) { return c.mesh.Backlog(to) }

// InterceptPackets shows each UDP packet of the gossip port to take. Gossip does not get those for which it returns true. Anybody may have
// sent them. take must not block.
func (c *Cluster) InterceptPackets(take func(packet []byte) bool) {
	c.gossip.transport.intercept.Store(&take)
}

// MeshAddr returns the address on which this node listens for the mesh, with the real port if port 0 was configured.
func (c *Cluster) MeshAddr() net.Addr { return c.listener.Addr() }

// GossipAddr returns the address on which this node listens for gossip (TCP and UDP).
func (c *Cluster) GossipAddr() net.Addr {
	return &net.TCPAddr{IP: net.ParseIP(c.gossip.conf.BindAddr), Port: c.gossip.conf.BindPort}
}

// SetDraining sets whether this node should hand off all its partitions. The other nodes learn it within a heartbeat, and the next tables
// move its partitions to them.
func (c *Cluster) SetDraining(on bool) {
	c.Submit(consensus.Drain{On: on})
}

// BeginStop is SetDraining for a node whose process is about to exit. If the node has a data directory, it stays a member and the cluster
// expects it to return (rule 9 of docs/how-it-works/architecture.md).
func (c *Cluster) BeginStop() { c.Submit(consensus.Drain{On: true, IsStop: true}) }

// Submit gives an event to the consensus machine. It does not block.
func (c *Cluster) Submit(ev consensus.Event) {
	c.inbox.updateAndWake(func(in *inboxBatch) { in.events = append(in.events, ev) })
}

// Leave moves this node's partitions to other nodes, which may take up to 3 s, and announces its departure, so that peers need not wait for
// failure detection. Afterwards this node takes no further part, and the caller should cancel Run. Leave returns an error if the
// announcement may not have been sent.
func (c *Cluster) Leave(ctx context.Context) error {
	c.mu.Lock()
	running := c.isRunning && !c.isKilled
	c.mu.Unlock()

	if !running {
		return nil
	}

	c.BeginStop()
	handoverCtx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()

	for handoverCtx.Err() == nil && !c.IsDrainComplete() {
		wait.Sleep(handoverCtx, pollInterval)
	}

	links := map[shard.NodeID]uint64{}
	for _, p := range c.mesh.Peers() {
		links[p.ID] = c.Link(p.ID)
	}

	c.Submit(consensus.Leave{})
	goodbyeCtx, cancel := context.WithTimeout(ctx, 2*gossipLeaveTimeout)
	defer cancel()

	select {
	case <-c.left:
		// Leaving the gossip finishes at once if gossip knows no live node, as just after a network partition. This node's goodbye message may
		// then still be in the mesh's queue, and if it exited now, the others would report a crash. So wait for the links to close: a peer closes
		// its link when it has read the goodbye.
		for !c.Status().HasLeft && goodbyeCtx.Err() == nil {
			wait.Sleep(goodbyeCtx, pollInterval)
		}
		for id, link := range links {
			for link != 0 && c.Link(id) == link && goodbyeCtx.Err() == nil {
				wait.Sleep(goodbyeCtx, pollInterval)
			}
		}
		return nil
	case <-goodbyeCtx.Done():
		return errors.Join(errors.New("leave: the other nodes may not have been notified"), ctx.Err())
	}
}

// IsDrainComplete reports whether this node, which is draining, may stop. It has no partition and will get none, or there is no other node
// that could take them.
func (c *Cluster) IsDrainComplete() bool {
	return !c.HasOtherMembers() || c.Status().IsDrainComplete
}

// HasOtherMembers reports whether there are other nodes that will stay. A node whose link has just broken still counts for a moment.
func (c *Cluster) HasOtherMembers() bool { return c.hasOthers.Load() }

// StoreKind returns where the cluster persists its entities.
func (c *Cluster) StoreKind() store.Kind { return c.opt.Store }

// Cut simulates a network partition. With on it drops the link and the gossip to all nodes of a name, until it is called with on = false.
// Call it on both sides: otherwise gossip that the other side sends by TCP still gets through.
func (c *Cluster) Cut(name string, on bool) {
	c.mu.Lock()
	if on {
		c.cuts[name] = true
	} else {
		delete(c.cuts, name)
	}
	c.updateGossipBlocklist(c.view.Load().members)
	c.mu.Unlock()
	c.mesh.Cut(name, on)
}

// updateGossipBlocklist tells the gossip transport which nodes are cut off. Cluster.mu must be held.
func (c *Cluster) updateGossipBlocklist(members []MemberStatus) {
	set := &cutSet{names: maps.Clone(c.cuts), addrs: map[string]bool{}}
	for _, m := range members {
		if c.cuts[m.Node.Name] && m.Gossip != "" {
			set.addrs[m.Gossip] = true
		}
	}
	c.gossip.transport.cut.Store(set)
}

// Kill simulates a crash: it closes all sockets and notifies no other node. Run returns nil soon after.
func (c *Cluster) Kill() {
	c.mu.Lock()
	running := c.isRunning
	c.isKilled = true
	if c.cancel != nil {
		c.cancel(errKilled)
	}
	c.mu.Unlock()
	if !running {
		_ = c.listener.Close()
		c.gossip.stop()
	}
}
