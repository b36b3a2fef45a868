package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"log"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"gamed/internal/base/logging"
	"gamed/internal/base/logging/metric"
	"gamed/internal/base/wait"
	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
)

// gossip wraps memberlist. It tells the inbox which nodes are alive and which are not. Nothing else is sent over gossip.
type gossip struct {
	conf          *memberlist.Config
	list          *memberlist.Memberlist // nil before start
	transport     *transport
	meta          atomic.Pointer[[]byte]      // encoded metadata of this node
	cluster       atomic.Pointer[clusterMeta] // the part of it that refuseIfStranger needs
	inbox         *inbox
	malformedMeta atomic.Uint64 // counts nodes with malformed metadata

	lastAlive map[string]time.Time // names in gossip, and when each was last reported alive; memberlist's lock guards this field and the next
	sweptAt   time.Time            // when old names were last deleted
}

// newGossip binds the gossip port.
func newGossip(o *Options, id shard.NodeID, in *inbox) (*gossip, error) {
	bind, err := net.ResolveTCPAddr("tcp", o.GossipAddr) // it prefers IPv4
	if err != nil {
		return nil, fmt.Errorf("gossip address %q: %w", o.GossipAddr, err)
	}

	ip := "0.0.0.0"
	port := bind.Port
	if bind.IP != nil {
		ip = bind.IP.String()
	}

	g := &gossip{inbox: in, lastAlive: map[string]time.Time{}}
	c := memberlist.DefaultLANConfig()
	c.Name = gossipName(id)
	c.Label = "gamed/" + o.Cluster
	c.BindAddr = ip
	c.BindPort = port
	c.ProbeInterval = 500 * time.Millisecond
	c.ProbeTimeout = 200 * time.Millisecond
	c.SuspicionMult = 3
	c.SuspicionMaxTimeoutMult = 3
	c.GossipInterval = 100 * time.Millisecond
	c.PushPullInterval = 5 * time.Second
	c.TCPTimeout = 2 * time.Second
	c.DeadNodeReclaimTime = time.Second
	c.EnableCompression = false

	if c.Keyring, err = newKeyring(o.GossipKeys); err != nil {
		return nil, fmt.Errorf("gossip key: %w", err)
	}

	// no ConflictDelegate: another node that claims this node's name is logged by memberlist and changes nothing
	c.Delegate = g
	c.Events = g
	c.Alive = g
	c.Merge = g
	c.Logger = log.New(&logWriter{log: logging.Throttle{To: o.Log}, refusals: newGossipRefusalCounters(o.Registerer)}, "", 0)

	if g.transport, err = newTransport(o.network, ip, port, gossipFilter{c.Keyring, c.Label}, c.Logger); err != nil {
		return nil, fmt.Errorf("gossip port %s is in use or unavailable (TCP and UDP are needed): %w", o.GossipAddr, err)
	}

	c.Transport = g.transport
	metric.Of(o.Registerer, "cluster").CounterFunc("gossip_streams_displaced_total",
		"Gossip connections closed because too many were open, from one address or in total.", g.transport.streamSlots.EvictedCount)
	c.BindPort = g.transport.GetAutoBindPort()

	switch {
	case o.AdvertiseHost != "":
		host, err := net.ResolveIPAddr("ip", o.AdvertiseHost)
		if err != nil {
			_ = g.transport.Shutdown()
			return nil, fmt.Errorf("advertise host %q: %w", o.AdvertiseHost, err)
		}
		c.AdvertiseAddr = host.IP.String()
	case net.ParseIP(ip).IsUnspecified():
		c.AdvertiseAddr = GuessOutboundAddr(o.Join, ip == "0.0.0.0").String()
	}

	c.AdvertisePort = cmp.Or(o.PublicGossipPort, c.BindPort)
	g.conf = c
	return g, nil
}

// advertiseAddr returns the address at which other nodes reach this node's gossip.
func (g *gossip) advertiseAddr() (*net.TCPAddr, error) {
	ip, port, err := g.transport.FinalAdvertiseAddr(g.conf.AdvertiseAddr, g.conf.AdvertisePort)
	if err != nil {
		return nil, fmt.Errorf("find the address to advertise: %w", err)
	}
	return &net.TCPAddr{IP: ip, Port: port}, nil
}

// start starts to gossip.
func (g *gossip) start() error {
	time.Sleep(wait.AlignToTick(wait.Tick)) // memberlist's tickers keep the phase of this moment
	list, err := memberlist.Create(g.conf)
	if err != nil {
		return fmt.Errorf("start gossip: %w", err)
	}
	g.list = list
	return nil
}

// stop shuts gossip down without notifying the other nodes, and waits until the sockets are closed.
func (g *gossip) stop() {
	if g.list != nil {
		_ = g.list.Shutdown() // closes the transport; its errors are logged
		return
	}
	_ = g.transport.Shutdown()
}

// setMeta replaces this node's metadata, and reports whether it has changed.
func (g *gossip) setMeta(m nodeMeta) (isChanged bool) {
	encoded := m.encode()
	g.cluster.Store(&m.Cluster)
	old := g.meta.Swap(&encoded)
	return old == nil || !slices.Equal(*old, encoded)
}

// NodeMeta implements memberlist.Delegate.
func (g *gossip) NodeMeta(int) []byte { return *g.meta.Load() }

// NotifyMsg implements memberlist.Delegate. Nodes send no messages over gossip.
func (g *gossip) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate.
func (g *gossip) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (g *gossip) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (g *gossip) MergeRemoteState([]byte, bool) {}

// NotifyJoin implements memberlist.EventDelegate. Like the next two methods it runs under memberlist's lock, so it only copies what it
// needs and returns.
func (g *gossip) NotifyJoin(n *memberlist.Node) { g.enqueueNodeEvent(n, true) }

// NotifyUpdate implements memberlist.EventDelegate.
func (g *gossip) NotifyUpdate(n *memberlist.Node) { g.enqueueNodeEvent(n, true) }

// NotifyLeave implements memberlist.EventDelegate. It is called after a crash as well as after a graceful leave.
func (g *gossip) NotifyLeave(n *memberlist.Node) { g.enqueueNodeEvent(n, false) }

// Bounds of NotifyAlive. A table has at most consensus.MaxMembers nodes. Gossip allows more, for processes that have just exited.
const (
	maxGossipNodes = 4 * consensus.MaxMembers
	// longer than memberlist remembers dead nodes, and far longer than it takes until live ones are reported again
	gossipNodeTTL = 2 * time.Minute
)

var errTooManyNodes = errors.New("too many nodes are known")

// NotifyAlive implements memberlist.AliveDelegate. An error keeps a node out of memberlist's list. Without the limit, any process with the
// gossip key could fill the memory with forged nodes. A node that was admitted before it joined another cluster stays listed, so that its
// new metadata reaches everyone.
func (g *gossip) NotifyAlive(n *memberlist.Node) error {
	_, isKnown := g.lastAlive[n.Name]
	if !isKnown && g.refuseIfStranger(n) != nil {
		return errStranger
	}

	now := time.Now()
	if !isKnown && len(g.lastAlive) >= maxGossipNodes {
		if now.Sub(g.sweptAt) < time.Second {
			return errTooManyNodes
		}
		g.sweptAt = now
		for name, at := range g.lastAlive {
			if now.Sub(at) > gossipNodeTTL {
				delete(g.lastAlive, name)
				g.transport.addrOverrides.Delete(name)
			}
		}
		if len(g.lastAlive) >= maxGossipNodes {
			return errTooManyNodes
		}
	}

	g.lastAlive[n.Name] = now
	return nil
}

func (g *gossip) enqueueNodeEvent(n *memberlist.Node, isAlive bool) {
	if n.Name == g.conf.Name {
		return
	}

	m, err := parseMeta(n.Meta)
	if err != nil || gossipName(m.Node) != n.Name {
		g.malformedMeta.Add(1)
		return
	}

	addr := n.Address()
	if m.Gossip != "" { // memberlist cannot change the address of a live node, so the metadata corrects a wrong first guess
		addr = m.Gossip
	}

	g.transport.setAddrOverride(n.Name, n.Address(), addr)
	name := n.Name
	event := gossipEvent{meta: m, addr: addr, isAlive: isAlive}
	g.inbox.updateAndWake(func(in *inboxBatch) { putBounded(in, &in.gossip, name, event) })
}
