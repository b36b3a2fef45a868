package core

import (
	"slices"
	"sync"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/cluster/health"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// peerHealth drives this node's health.Pinger, which detects slow peers (rule 10 of docs/how-it-works/architecture.md).
type peerHealth struct {
	epoch time.Time // the zero of the pinger's clock

	mu       sync.Mutex // guards what follows
	pinger   health.Pinger
	reported consensus.PeerHealth // the last report that was submitted to the consensus
}

// pingPadding fills three Ethernet packets, so that a link with a wrong MTU fails even while it is idle.
var pingPadding = make([]byte, 4000)

// pingPeers sends the pings that are due, and passes new observations on to the consensus.
func (c *Core) pingPeers() {
	cluster := c.opt.Cluster
	targets := health.Targets(c.Router.Table().Members, cluster.Self())
	if len(targets) == 0 {
		return
	}
	for i := range targets {
		targets[i].Link = cluster.Link(targets[i].Node)
	}

	h := &c.peerHealth
	h.mu.Lock()
	pings := h.pinger.Tick(time.Since(h.epoch), targets, c.StoreWriter.Latency())
	observed := consensus.PeerHealth{SlowPeers: h.pinger.Observations(), IsOverloaded: h.pinger.IsOverloaded()}
	hasChanged := !slices.Equal(observed.SlowPeers, h.reported.SlowPeers) || observed.IsOverloaded != h.reported.IsOverloaded
	h.reported = observed
	h.mu.Unlock()

	if hasChanged {
		cluster.Submit(observed)
	}
	for _, ping := range pings {
		m := &healthPing{SentAt: ping.SentAt}
		if ping.IsLarge {
			m.Padding = pingPadding
		}
		_ = cluster.Send(ping.To, envelope.Pack("", m)) // a ping that meets a full queue counts as unanswered
	}
}

// handleHealthPing replies from the first worker that is free. One busy worker therefore does not make the node look slow: the room that
// keeps it busy would be just as slow on another node.
func (c *Core) handleHealthPing(from shard.NodeID, m *healthPing) {
	reply := &healthReply{SentAt: m.SentAt, StoreLatency: c.StoreWriter.Latency()}
	c.Workers.OnFirstFree(func() { _ = c.opt.Cluster.Send(from, envelope.Pack("", reply)) })
}

func (c *Core) handleHealthReply(from shard.NodeID, m *healthReply) {
	c.StoreWriter.ObservePeerLatency(m.StoreLatency)

	h := &c.peerHealth
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pinger.HandleReply(time.Since(h.epoch), from, m.SentAt, m.StoreLatency)
}
