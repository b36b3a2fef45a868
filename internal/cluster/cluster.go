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

	"gamed/internal/cluster/clock"
	"gamed/internal/cluster/consensus"
	"gamed/internal/cluster/mesh"
	"gamed/internal/envelope"
	"gamed/internal/logging"
	"gamed/internal/shard"
	"gamed/internal/wait"
)

const (
	heartbeat     = 500 * time.Millisecond
	leaveWait     = 500 * time.Millisecond // time for gossip to spread a goodbye
	moveWait      = 3 * time.Second        // time for the other nodes to take over what this node owned
	announceWait  = 10 * time.Millisecond  // gossip goes on spreading an update after that. A longer wait would hold up the end of the process
	announceEvery = 500 * time.Millisecond
	pollEvery     = 20 * time.Millisecond
)

// Cluster is this node's membership in the cluster. See the package comment. Its methods may be called from any goroutine.
type Cluster struct {
	opt     Options
	log     *slog.Logger
	self    shard.NodeID
	meta    meta // the metadata at the start
	places  *places
	gossip  *gossip
	mesh    *mesh.Mesh
	listen  net.Listener
	metrics *metrics
	inbox   *inbox
	seeds   *seeds
	machine *consensus.Machine // only the loop uses it

	announce chan struct{} // capacity 1: the metadata has changed
	left     chan struct{} // closed when this node has said goodbye
	tasks    sync.WaitGroup

	table    atomic.Pointer[shard.Table]
	agreed   atomic.Pointer[shard.Table]    // differs from table while the cluster forms, or the node is cut off
	foreign  atomic.Pointer[[]shard.NodeID] // see consensus.Status.Foreign
	report   atomic.Pointer[[]byte]
	shown    atomic.Pointer[view]
	others   atomic.Bool                           // see Others
	expected atomic.Pointer[map[shard.NodeID]bool] // see loop.expect

	began time.Time // zero point of the loop's clock
	time  timekeeper
	lease Lease
	loud  logging.Rare // logs problems with what other nodes send

	mu      sync.Mutex // guards what follows
	cuts    map[string]bool
	running bool
	ended   bool
	cancel  context.CancelCauseFunc // cancels Run; nil before Run
	cause   error                   // the error with which Run must return if it has not started yet
}

var errKilled = errors.New("killed")

// New binds the ports for the mesh and for gossip. Nothing is sent or accepted before Run.
func New(o Options) (*Cluster, error) {
	o.defaults()
	if err := o.validate(); err != nil {
		return nil, err
	}

	o.Boot = cmp.Or(o.Boot, rand.Uint64(), 1)
	c := &Cluster{opt: o, log: o.Log, self: shard.NodeID{Name: o.Name, Boot: o.Boot}, inbox: newInbox(), cuts: map[string]bool{},
		announce: make(chan struct{}, 1), left: make(chan struct{})}
	c.began = time.Now()
	c.time.clock = o.Clock

	if o.Clock == nil {
		c.time.clock = clock.New()
	}

	c.lease.start = c.began
	c.loud.To = o.Log
	c.table.Store(shard.Empty())
	c.expected.Store(&map[shard.NodeID]bool{})
	c.foreign.Store(new([]shard.NodeID))
	c.shown.Store(&view{status: consensus.Status{Waiting: "not started"}})

	var err error
	if c.machine, err = consensus.New(c.machineConfig()); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}

	c.agreed.Store(c.machine.Table())
	if c.listen, err = o.network.listen(o.MeshAddr); err != nil {
		return nil, fmt.Errorf("mesh port %s is taken or not ours: choose another one with --mesh: %w", o.MeshAddr, err)
	}
	if c.gossip, err = newGossip(&c.opt, c.self, c.inbox); err != nil {
		_ = c.listen.Close()
		return nil, fmt.Errorf("%w: choose another one with --gossip", err)
	}

	if err = c.build(); err != nil {
		_ = c.listen.Close()
		c.gossip.stop()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) machineConfig() consensus.Config {
	o := &c.opt
	cfg := consensus.Config{Self: c.self, Started: c.began.UnixMilli(), Name: o.Cluster, Zone: o.Zone, Copies: o.Copies, Expect: o.Expect,
		Search: len(o.Join) > 0, PlaysOn: o.Policy == Available, Store: o.Store, HasDir: o.Dir != nil,
		Imported: o.Imported, ImportedTerm: o.ImportedTerm, Place: (&placer{cluster: c}).place, Random: rand.Uint64}
	if o.Dir != nil {
		cfg.Log = o.Dir.Read()
	}
	return cfg
}

// build creates everything that needs to know the bound ports.
func (c *Cluster) build() error {
	o := &c.opt
	addr, err := c.gossip.addr()
	if err != nil {
		return err
	}

	c.places = newPlaces(o, addr, c.listen.Addr().(*net.TCPAddr))
	c.meta = meta{Node: c.self, Version: o.Version, WireMin: WireMin, WireMax: WireMax,
		Config: ConfigHash(o.Cluster, o.Policy, o.Store), Started: uint64(time.Now().UnixMilli())}
	c.places.describe(&c.meta)
	if err := c.meta.check(); err != nil {
		return err
	}

	encoded := c.meta.encode()
	c.gossip.meta.Store(&encoded)
	c.metrics = newMetrics(o.Registerer, c.gossip.stray.Load)
	report := envelope.Marshal(c.machine.Report())
	c.report.Store(&report)

	c.mesh, err = mesh.New(mesh.Options{Self: c.self, Cluster: o.Cluster, ConfigHash: c.meta.Config, WireMin: WireMin, WireMax: WireMax,
		Listen: c.listen, Dial: o.network.dial, TLS: o.TLS, Heartbeat: heartbeat, Log: o.Log, Registerer: o.Registerer,
		Receive: c.receive, OnLink: c.inbox.link, OnHello: c.hello, Hello: func() []byte { return c.time.append(*c.report.Load()) },
		OnAnswer: c.answer, Reaches: reaches, Strand: strand,
		Expected: func(id mesh.NodeID) bool { return o.TLS == nil || (*c.expected.Load())[id] },
		OnRefused: func(peer mesh.NodeID, byPeer bool, why mesh.Refusal) {
			c.inbox.put(func(in *letters) {
				keep(in, &in.refusals, refusal{peer: peer, byPeer: byPeer, reason: why.String()}, true)
			})
		},
		OnDialError: func(peer mesh.NodeID, refused bool, _ error) {
			if refused {
				c.Tell(consensus.Refused{ID: peer})
			}
		}})
	if err != nil {
		return fmt.Errorf("make the mesh: %w", err)
	}

	c.seeds = &seeds{join: o.Join, links: c.mesh.Peers, self: c.places.own(), metrics: c.metrics, log: o.Log,
		lookup:  net.DefaultResolver.LookupHost,
		contact: func(a string) error { _, err := c.gossip.list.Join([]string{a}); return err }}
	c.seeds.wanted.Store(&seedView{alone: true})
	return nil
}

// Run keeps this node in the cluster until ctx ends. Then it closes all sockets. It says goodbye only if Leave was called before. It
// returns an error if this node must not continue: ErrDuplicate, ErrReplaced, consensus.ErrOtherCluster, or a port that
// failed. Call it once.
func (c *Cluster) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	c.mu.Lock()
	if c.running || c.ended {
		cause := c.cause
		c.mu.Unlock()
		return ending(cause)
	}

	c.running = true
	c.cancel = cancel
	c.mu.Unlock()

	err := c.gossip.start()
	if err == nil {
		c.work(ctx, cancel)
		err = ending(context.Cause(ctx))
	} else {
		_ = c.listen.Close()
	}

	c.gossip.stop()
	c.lease.until.Store(0)
	c.show(nil, consensus.Status{Waiting: "stopped"})
	return err
}

// work runs all goroutines and waits until they have ended.
func (c *Cluster) work(ctx context.Context, cancel context.CancelCauseFunc) {
	l := newLoop(ctx, c)
	c.tasks.Go(func() {
		if err := c.mesh.Run(ctx); err != nil {
			cancel(fmt.Errorf("mesh: %w", err))
		}
	})

	c.tasks.Go(func() { c.seeds.run(ctx) })
	c.tasks.Go(func() { c.announcer(ctx) })
	c.tasks.Go(l.run)
	<-ctx.Done()
	c.gossip.wire.stop() // closes the streams that a goroutine may be waiting for
	c.tasks.Wait()
}

// ending returns the error of Run for the cause that ended its context.
func ending(cause error) error {
	isAskedFor := errors.Is(cause, context.Canceled) || errors.Is(cause, context.DeadlineExceeded)
	if cause == nil || isAskedFor || errors.Is(cause, errKilled) {
		return nil
	}
	return cause
}

// fatal makes Run return err.
func (c *Cluster) fatal(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause == nil {
		c.cause = err
	}
	if c.cancel != nil {
		c.cancel(err)
	}
}

// announcer spreads the metadata by gossip after it has changed, at most twice a second.
func (c *Cluster) announcer(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.announce:
		}
		_ = c.gossip.list.UpdateNode(announceWait) // its only error is the timeout
		wait.Sleep(ctx, announceEvery)
	}
}

// receive handles the envelopes that come over the mesh. It runs on the reader of the peer's lane.
func (c *Cluster) receive(from mesh.NodeID, _ mesh.Lane, e *envelope.Envelope) {
	if e.Kind != envelope.Table {
		if !slices.Contains(*c.foreign.Load(), from) { // rule 7
			c.opt.Receive(from, e)
		}
		return
	}

	m := consensus.Received{From: from}
	if err := envelope.Unmarshal(e.Payload, &m.Message); err != nil {
		c.malformed(from, "a message about the table could not be read", err)
		return
	}
	c.inbox.message(m)
}

// strand names the partition or socket that a message is for. Two of these may as well be on different nodes, so nothing can depend on the
// order between them. A message for a whole node, such as a room's notice or push, stays in order with all others.
func strand(e *envelope.Envelope) (strand uint64, ok bool) {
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

// malformed counts and logs data of another node that could not be decoded. The data was ignored.
func (c *Cluster) malformed(from mesh.NodeID, what string, err error) {
	c.metrics.malformed.Inc()
	c.Complain(from, what, "err", err)
}

// Complain logs a problem with something that another node sent. The same problem of the same node is logged at most once in ten seconds.
func (c *Cluster) Complain(from shard.NodeID, what string, args ...any) {
	c.loud.Warn(from.Name+" "+what, what, append([]any{"from", from.String()}, args...)...)
}

// hello handles the state that a peer sends with its hello and its heartbeats.
func (c *Cluster) hello(from mesh.NodeID, b []byte) {
	_, b = readTime(b)
	c.receiveReport(from, b, 0)
}

// reaches reports whether a peer's state lists a direct link to a node.
func reaches(state []byte, to mesh.NodeID) bool {
	_, state = readTime(state)
	var r consensus.Report
	return envelope.Unmarshal(state, &r) == nil && slices.Contains(r.Links, consensus.Short(to))
}

// answer handles the state that a peer sends with its answer to a heartbeat. sent is the time when this node sent the heartbeat.
func (c *Cluster) answer(from mesh.NodeID, b []byte, sent time.Time) {
	theirs, b := readTime(b)
	c.time.heard(from, theirs, sent, time.Now())
	c.receiveReport(from, b, max(sent.Sub(c.began), 1))
}

func (c *Cluster) receiveReport(from mesh.NodeID, b []byte, sent time.Duration) {
	r := new(consensus.Report)
	if err := envelope.Unmarshal(b, r); err != nil {
		c.malformed(from, "a state could not be read", err)
		return
	}
	c.inbox.report(from, consensus.Heard{From: from, Report: r, Sent: sent})
}
