package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/logging"
	"gamed/internal/base/timing"
	"gamed/internal/base/wait"
	"gamed/internal/cluster/clock"
	"gamed/internal/cluster/consensus"
	"gamed/internal/cluster/mesh"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

const (
	gossipLeaveTimeout = 500 * time.Millisecond // time for gossip to spread the leave message
	handoverTimeout    = 3 * time.Second        // time for the other nodes to take over what this node owned
	// Gossip keeps spreading an update after this timeout. A longer wait would delay shutdown.
	announceTimeout  = 10 * time.Millisecond
	announceInterval = 500 * time.Millisecond
	pollInterval     = 20 * time.Millisecond
)

// Cluster is this node's membership in the cluster. See the package comment. Its methods may be called from any goroutine.
type Cluster struct {
	opt         Options
	log         *slog.Logger
	self        shard.NodeID
	meta        nodeMeta // the metadata at the start
	addrs       *advertisedAddrs
	gossip      *gossip
	mesh        *mesh.Mesh
	listener    net.Listener
	metrics     *metrics
	inbox       *inbox
	peerReports reportCache
	seeds       *seedJoiner
	machine     *consensus.Machine // only the event loop uses it

	metaChanged chan struct{} // capacity 1: the metadata has changed
	left        chan struct{} // closed when this node has left the cluster
	tasks       sync.WaitGroup

	table        atomic.Pointer[shard.Table]
	agreed       atomic.Pointer[shard.Table]    // differs from table while the cluster forms, or the node is cut off
	foreign      atomic.Pointer[[]shard.NodeID] // the linked nodes of other clusters with the same name
	report       atomic.Pointer[[]byte]
	playersAddr  atomic.Pointer[string] // meta.Players, for the mesh
	view         atomic.Pointer[view]
	hasOthers    atomic.Bool                           // there are other nodes that will stay
	allowedPeers atomic.Pointer[map[shard.NodeID]bool] // the nodes that may open a link: gossip has recently seen them alive

	startedAt time.Time // zero point of the event loop's clock
	clockSync clockSync
	lease     Lease
	rareLog   logging.Throttle // logs problems with what other nodes send

	mu        sync.Mutex // guards what follows
	cuts      map[string]bool
	isRunning bool
	isKilled  bool
	cancel    context.CancelCauseFunc // cancels Run; nil before Run
	cause     error                   // the error with which Run must return if it has not started yet
}

var errKilled = errors.New("killed")

// New binds the ports for the mesh and for gossip. Nothing is sent or accepted before Run.
func New(o Options) (*Cluster, error) {
	o.applyDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}

	o.Boot = cmp.Or(o.Boot, rand.Uint64(), 1)
	c := &Cluster{opt: o, log: o.Log, self: shard.NodeID{Name: o.Name, Boot: o.Boot}, inbox: newInbox(), cuts: map[string]bool{},
		metaChanged: make(chan struct{}, 1), left: make(chan struct{})}
	c.startedAt = time.Now()
	c.clockSync.clock = o.Clock

	if o.Clock == nil {
		c.clockSync.clock = clock.New()
	}

	c.lease.start = c.startedAt
	c.rareLog.To = o.Log
	c.table.Store(shard.Empty())
	c.allowedPeers.Store(&map[shard.NodeID]bool{})
	c.foreign.Store(new([]shard.NodeID))
	c.view.Store(&view{status: consensus.Status{WhyNotServing: "not started"}})

	var err error
	if c.machine, err = consensus.New(c.consensusConfig()); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}

	c.agreed.Store(c.machine.Table())
	if c.listener, err = o.network.listen(o.MeshAddr); err != nil {
		return nil, fmt.Errorf("mesh port %s is in use or unavailable: choose another one with --mesh: %w", o.MeshAddr, err)
	}
	if c.gossip, err = newGossip(&c.opt, c.self, c.inbox); err != nil {
		_ = c.listener.Close()
		return nil, fmt.Errorf("%w: choose another one with --gossip", err)
	}

	if err = c.initMeshAndSeeds(); err != nil {
		_ = c.listener.Close()
		c.gossip.stop()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) consensusConfig() consensus.Config {
	o := &c.opt
	cfg := consensus.Config{Self: c.self, Started: c.startedAt.UnixMilli(), Name: o.Cluster, Zone: o.Zone, Copies: o.Copies, Expect: o.Expect,
		HasSeeds: len(o.Join) > 0, ServesWhenCutOff: o.Policy == Available, Store: o.Store, HasDir: o.Dir != nil,
		Imported: o.Imported, ImportedTerm: o.ImportedTerm, Place: (&placer{cluster: c}).getOrStartPlacement}
	if o.Dir != nil {
		cfg.Log = o.Dir.Read()
	}
	return cfg
}

// initMeshAndSeeds creates everything that needs to know the bound ports.
func (c *Cluster) initMeshAndSeeds() error {
	o := &c.opt
	addr, err := c.gossip.advertiseAddr()
	if err != nil {
		return err
	}

	c.addrs = newAdvertisedAddrs(o, addr, c.listener.Addr().(*net.TCPAddr))
	c.meta = nodeMeta{Node: c.self, Version: o.Version, WireMin: WireMin + o.wireOffset, WireMax: WireMax + o.wireOffset,
		Config: ConfigHash(o.Cluster, o.Policy, o.Store), Started: uint64(time.Now().UnixMilli())}
	c.addrs.writeToMeta(&c.meta)
	if err := c.meta.validateSize(); err != nil {
		return err
	}

	c.meta.Cluster = clusterMetaOf(c.machine.Report(), o.Store)
	c.gossip.setMeta(c.meta)
	c.metrics = newMetrics(o.Registerer, c.gossip.malformedMeta.Load)
	report := envelope.Marshal(c.machine.Report())
	c.report.Store(&report)
	c.playersAddr.Store(new(c.meta.Players))

	c.mesh, err = mesh.New(mesh.Options{Self: c.self, Cluster: o.Cluster, ConfigHash: c.meta.Config,
		WireMin: c.meta.WireMin, WireMax: c.meta.WireMax,
		Listen: c.listener, Dial: o.network.dial, TLS: o.TLS, Heartbeat: timing.Heartbeat, Log: o.Log, Registerer: o.Registerer,
		Receive: c.handleEnvelope, OnLink: c.inbox.putLinkEvent, OnPeerState: c.handlePeerState,
		LocalState:     func() []byte { return c.clockSync.prependTime(*c.report.Load()) },
		PlayersAddr:    func() string { return *c.playersAddr.Load() },
		OnHeartbeatAck: c.handleHeartbeatAck, HasDirectLink: listsDirectLink, Strand: strandOf, LocalHealth: o.LocalHealth,
		IsKnownMember: func(id mesh.NodeID) bool { return o.TLS == nil || (*c.allowedPeers.Load())[id] },
		OnRefused: func(peer mesh.NodeID, byPeer bool, why mesh.Refusal) {
			c.inbox.updateAndWake(func(in *inboxBatch) {
				putBounded(in, &in.refusals, refusal{peer: peer, byPeer: byPeer, reason: why.String()}, true)
			})
		},
		OnDialError: func(peer mesh.NodeID, refused bool, _ error) {
			if refused {
				c.Submit(consensus.ConnRefused{ID: peer})
			}
		}})
	if err != nil {
		return fmt.Errorf("make the mesh: %w", err)
	}

	c.seeds = &seedJoiner{join: o.Join, links: c.mesh.Peers, self: c.addrs.ownGossipAddrs(), metrics: c.metrics, log: o.Log,
		lookup:     net.DefaultResolver.LookupHost,
		onStranger: func() { c.Submit(consensus.SeedIsStranger{}) },
		contact:    func(a string) error { _, err := c.gossip.list.Join([]string{a}); return err }}
	c.seeds.view.Store(&seedView{isAlone: true})
	return nil
}

// Run keeps this node in the cluster until ctx is done. Then it closes all sockets. It announces its departure only if Leave was called
// before. It returns an error if this node must not continue: ErrDuplicate, ErrReplaced, consensus.ErrOtherCluster, or a port that failed.
// Call it once.
func (c *Cluster) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	c.mu.Lock()
	if c.isRunning || c.isKilled {
		cause := c.cause
		c.mu.Unlock()
		return runErrorOf(cause)
	}

	c.isRunning = true
	c.cancel = cancel
	c.mu.Unlock()

	err := c.gossip.start()
	if err == nil {
		c.runTasks(ctx, cancel)
		err = runErrorOf(context.Cause(ctx))
	} else {
		_ = c.listener.Close()
	}

	c.gossip.stop()
	c.lease.until.Store(0)
	c.publishMembersAndStatus(nil, consensus.Status{WhyNotServing: "stopped"})
	return err
}

// runTasks runs all goroutines and waits for them to exit.
func (c *Cluster) runTasks(ctx context.Context, cancel context.CancelCauseFunc) {
	l := newEventLoop(ctx, c)
	c.tasks.Go(func() {
		if err := c.mesh.Run(ctx); err != nil {
			cancel(fmt.Errorf("mesh: %w", err))
		}
	})

	c.tasks.Go(func() { c.seeds.run(ctx) })
	c.tasks.Go(func() { c.announceMetaLoop(ctx) })
	c.tasks.Go(l.run)
	c.tasks.Go(func() { l.installer.run(ctx) })
	<-ctx.Done()
	c.gossip.transport.stop() // closes the streams that a goroutine may be waiting for
	c.tasks.Wait()
}

// runErrorOf returns the error of Run for the cause that ended its context.
func runErrorOf(cause error) error {
	isAskedFor := errors.Is(cause, context.Canceled) || errors.Is(cause, context.DeadlineExceeded)
	if cause == nil || isAskedFor || errors.Is(cause, errKilled) {
		return nil
	}
	return cause
}

// stopWithError makes Run return err.
func (c *Cluster) stopWithError(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause == nil {
		c.cause = err
	}
	if c.cancel != nil {
		c.cancel(err)
	}
}

// announceMetaLoop spreads the metadata by gossip after it has changed, at most twice a second.
func (c *Cluster) announceMetaLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.metaChanged:
		}
		_ = c.gossip.list.UpdateNode(announceTimeout) // its only error is the timeout
		wait.Sleep(ctx, announceInterval)
	}
}

// handleEnvelope handles the envelopes that come over the mesh. It runs on the reader of the peer's lane.
func (c *Cluster) handleEnvelope(from mesh.NodeID, _ mesh.Lane, e *envelope.Envelope) {
	if e.Kind != envelope.Consensus {
		if !slices.Contains(*c.foreign.Load(), from) { // rule 7: ignore nodes of other clusters
			c.opt.Receive(from, e)
		}
		return
	}

	m := consensus.MessageReceived{From: from}
	if err := envelope.Unmarshal(e.Payload, &m.Message); err != nil {
		c.reportMalformed(from, "a message about the table could not be read", err)
		return
	}
	c.inbox.putMessage(m)
}

// strandOf returns a message's strand, its ordering key: the partition or client socket that it is for. Two partitions or sockets may as
// well be on different nodes, so nothing can depend on the order between their messages. A message for a whole node, such as a room's
// standing or push, stays in order with all others.
func strandOf(e *envelope.Envelope) (strand uint64, ok bool) {
	switch {
	case e.Kind == envelope.Out:
		return e.Conn, true
	case e.Kind == envelope.Replicate, e.Kind == envelope.Confirm:
		return uint64(e.Partition), true
	case e.Kind.ToEntity():
		return uint64(shard.PartitionOf(e.Key)), true
	}
	return 0, false
}

// reportMalformed counts and logs undecodable data from a peer. The data was ignored.
func (c *Cluster) reportMalformed(from mesh.NodeID, problem string, err error) {
	c.metrics.malformed.Inc()
	c.LogPeerProblem(from, problem, "err", err)
}

// LogPeerProblem logs a problem with something that another node sent. The same problem of the same node is logged at most once in ten
// seconds.
func (c *Cluster) LogPeerProblem(from shard.NodeID, problem string, args ...any) {
	c.rareLog.Warn(from.Name+" "+problem, problem, append([]any{"from", from.String()}, args...)...)
}

// handlePeerState handles the state that a peer sends with its hello and its heartbeats.
func (c *Cluster) handlePeerState(from mesh.NodeID, state []byte) {
	_, state = splitTime(state)
	c.enqueuePeerReport(from, state, 0)
}

// listsDirectLink reports whether a peer's state lists a direct link to a node.
func listsDirectLink(state []byte, to mesh.NodeID) bool {
	_, state = splitTime(state)
	var r consensus.Report
	return envelope.Unmarshal(state, &r) == nil && slices.Contains(r.Links, consensus.ShortID(to))
}

// handleHeartbeatAck handles the state that a peer sends with a heartbeat ack. sentAt is the time when this node sent the heartbeat.
func (c *Cluster) handleHeartbeatAck(from mesh.NodeID, state []byte, sentAt time.Time) {
	peerTime, state := splitTime(state)
	c.clockSync.recordPeerTime(from, peerTime, sentAt, time.Now())
	c.enqueuePeerReport(from, state, max(sentAt.Sub(c.startedAt), 1))
}

func (c *Cluster) enqueuePeerReport(from mesh.NodeID, encoded []byte, heartbeatSentAt time.Duration) {
	r, err := c.peerReports.decodeReport(from.Name, encoded)
	if err != nil {
		c.reportMalformed(from, "a state could not be read", err)
		return
	}
	c.inbox.putReport(from, consensus.ReportReceived{From: from, Report: r, HeartbeatSentAt: heartbeatSentAt})
}
