// Package core runs the players and rooms of one node. It drives the state machines for replication and calls. It has no socket, so the
// same code runs in a real node (package node) and in the simulator (test/sim).
//
//	c := core.New(core.Options{Cluster: cluster, Games: games, …})
//	go c.Run(ctx)
//	c.Install(table)              // for each table that the cluster agrees on
//	c.Receive(from, envelope)     // for each message from another node
//	c.Gateway.Frames(conn, calls) // for each read of a player's socket
//	c.Close()                     // after Run has returned
//
// A change of owner always works in the same way, whether the old owner crashed or was drained. The new owner builds the entities from its
// copy, and every caller retries its pending calls. docs/how-it-works/architecture.md has the ten rules.
package core

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/budget"
	"gamed/internal/base/knob"
	"gamed/internal/base/localhealth"
	"gamed/internal/base/logging"
	"gamed/internal/base/logging/metric"
	"gamed/internal/base/pending"
	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/cluster/clock"
	"gamed/internal/cluster/consensus"
	"gamed/internal/entity"
	"gamed/internal/entity/handlers"
	"gamed/internal/entity/stoppage"
	"gamed/internal/entity/tally"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/gateway"
	"gamed/internal/gateway/relay"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/replica"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/shard/poison"
	"gamed/internal/shard/resend"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// Cluster is the connection to the other nodes; cluster.Cluster describes the methods. None of them may block.
type Cluster interface {
	Self() shard.NodeID
	Send(to shard.NodeID, e *envelope.Envelope) error
	Link(to shard.NodeID) uint64
	Backlog(to shard.NodeID) (bytes int, up bool)
	Submit(ev consensus.Event)
}

// Options configures a Core. Store may be nil if StoreKind is store.InMemory. Other fields may be nil only where their comments say so.
type Options struct {
	Name        string // cluster name
	Cluster     Cluster
	Store       store.Store
	StoreKind   store.Kind
	Eager       bool // after a start from the store, load all entities into memory, not only those with pending work
	PlaysCutOff bool // a node without a majority keeps its sockets: the policy for network partitions is "available"
	IsIsland    bool // this cluster is one of several that share a show's players
	Games       map[string]*part.Game
	Clock       *clock.Clock
	Workers     shard.Options // New sets the functions that create and find entities, and reject messages
	SessionTTL  time.Duration
	Heartbeat   time.Duration
	Limits      wire.Limits
	// AfterInput calls done, on any goroutine, when all input that is now buffered in the sockets has been read. It must not block. nil:
	// nothing is buffered between the sockets and the gateway.
	AfterInput func(done func())
	Banned     func(key string, until time.Time)
	Log        *slog.Logger
	GameLog    *slog.Logger   // nil: Log
	AuditLog   *logging.Audit // may be nil
	Registerer prometheus.Registerer

	Guard        *poison.Guard             // may be nil
	LocalHealth  *localhealth.DelayMonitor // Run runs it; nil: a new one
	Guests       entity.Guests
	Memory       *budget.Budget              // nil: no memory budget
	CountSockets func(census *budget.Census) // adds the sockets' buffers to a census; may be nil
	SkipsAudit   func() bool                 // for tests of the fast paths, whose faults the audit would hide; may be nil
}

// Core runs the entities of one node. Any goroutine may call its methods, unless their comments say otherwise.
type Core struct {
	Router      *shard.Router
	Prober      *resend.Prober
	Workers     *shard.Workers
	Partitions  *replica.Partitions
	StoreWriter *replica.StoreWriter // nil without a store. The caller runs it, and stops it last
	Gateway     *gateway.Gateway
	Relays      *relay.Relays
	Players     *player.Deps
	Problems    entity.ProblemRegistry
	Symptoms    *entity.SymptomRegistry
	Watchlist   room.Watchlist
	Handlers    *handlers.Registry
	Pending     pending.Tracker

	opt             Options
	rooms           *room.Deps
	tasks           *tasks.Pool
	gate            *tally.Gate
	workerMonitors  workerMonitors
	early           earlyMessages
	calls           nodeCalls
	clockProbes     probeQueue[string, *stoppage.ClockProbe] // by topic
	collections     sync.Map                                 // the number of the running attempt, by tallyCollection.identity
	scans           sync.Map                                 // the running *absentScan, by the same key
	lossProbes      *lossProbes
	received        envelope.KindCounts
	peerHealth      peerHealth
	backupHold      backupHold
	snapshotsDue    chan struct{} // capacity 1: there are snapshots to send
	resyncs         resyncQueue
	audit           *connectionAudit
	degradedChanged chan struct{} // capacity 1: degraded has changed
	closed          atomic.Bool
	degraded        atomic.Bool
	recoveredAt     atomic.Pointer[time.Time] // when degraded last became false; nil: never
	isCutOff        atomic.Bool
	sent            atomic.Uint64
	ownersTable     atomic.Pointer[shard.Table] // the last table that changed an owner; nil while it is being installed
	failoverEnd     atomic.Pointer[time.Time]   // when the last failover ends, see beginFailoverGracePeriod; nil: there was none

	partitionsGained, partitionsLost prometheus.Counter
	pendingAges                      *prometheus.GaugeVec
	evictedEarly, wakeUps            prometheus.Counter

	installing     sync.Mutex      // held by Install, and while runPeriodicChecks derives degraded from the table
	entities       int             // the last value of consensus.Load; used by Run alone
	storeCondition store.Condition // the last value of consensus.StoreHealth; used by Run alone

	mu       sync.Mutex        // guards building
	building map[uint16]uint64 // partitions of this node whose entities are not all built yet, with the term in which it got them
}

// New starts the workers of a node that has no table yet.
func New(opt Options) *Core {
	opt.LocalHealth = cmp.Or(opt.LocalHealth, new(localhealth.DelayMonitor))
	c := &Core{opt: opt, gate: tally.NewGate(), snapshotsDue: make(chan struct{}, 1), degradedChanged: make(chan struct{}, 1),
		building: map[uint16]uint64{}, peerHealth: peerHealth{epoch: time.Now()}, resyncs: resyncQueue{wake: make(chan struct{}, 1)}}
	reg := opt.Registerer
	reportPanic := opt.Workers.Panicked
	c.Handlers = handlers.NewRegistry(reg)
	c.Router = shard.NewRouter(opt.Cluster.Self(), localNode{c}, localNode{c})
	c.Prober = resend.NewProber(c.Router, opt.Cluster.Link)
	c.lossProbes = newLossProbes(c)
	c.audit = newConnectionAudit(c)
	c.clockProbes.pass = c.passClockProbes
	c.registerMetrics(reg)
	c.registerPendingAges()
	c.Gateway = gateway.New(c.Router, opt.Clock, opt.Cluster.Link)
	c.Gateway.Sender.Prober = c.Prober
	c.Gateway.AfterWelcome = c.correctDegradedStatus
	if opt.PlaysCutOff {
		c.Gateway.HasMajority = c.hasMajority
	}
	c.Partitions = replica.NewPartitions(c.partitionsOptions())
	policy := &replica.Policy{Router: c.Router, Partitions: c.Partitions}
	c.tasks = tasks.New(tasks.Options{Games: opt.Games, Answer: c.Router.Route, OnDeadLetter: reportPanic, Log: opt.Log, Registerer: reg,
		Handlers: c.Handlers, Guard: opt.Guard})
	c.Symptoms = entity.NewSymptomRegistry(opt.Log, reg)
	common := entity.Deps{Replica: policy, Clock: opt.Clock, Games: opt.Games, Tasks: c.tasks, Cluster: clusterInfo{c.Router, &c.opt},
		OnDeadLetter: reportPanic, OnQuarantined: opt.Banned, Log: opt.Log, Problems: &c.Problems, AuditLog: opt.AuditLog,
		Handlers: c.Handlers, Guard: opt.Guard, GameLog: opt.GameLog, Prober: c.Prober,
		Link: opt.Cluster.Link, Memory: opt.Memory, Guests: opt.Guests, OnSymptom: func(s entity.Symptom) { c.Symptoms.Record(time.Now(), s) }}
	c.Players = &player.Deps{Deps: common, Metrics: player.NewMetrics(reg),
		SessionTTL: opt.SessionTTL, HeartbeatMS: opt.Heartbeat.Milliseconds(), Limits: opt.Limits, Degraded: c.IsDegraded,
		PlaysCutOff: opt.PlaysCutOff}
	c.rooms = &room.Deps{Deps: common, Metrics: room.NewMetrics(reg), SessionTTL: opt.SessionTTL, Watchlist: &c.Watchlist,
		JoinBatchWait: 100 * time.Millisecond}
	o := opt.Workers
	c.Relays = relay.New(min(o.Workers, 4), c.findSink, c.Router, c.rooms.Metrics.Lost.Inc)
	c.Gateway.Relays = c.Relays
	c.Relays.Sender.Prober = c.Prober
	c.Relays.MailboxBytes = opt.Memory.Share(mailboxShare)
	o.MailboxBytes = opt.Memory.Share(mailboxShare)
	o.LocalHealth = opt.LocalHealth
	o.New = c.newEntity
	o.Local = c.newWorkerState
	o.ShrinkLocal = func(w *shard.Worker) {
		l := w.Local.(*workerState)
		l.player.Shrink()
		l.room.Shrink()
	}
	o.Owns = c.Partitions.Owns
	o.TakeSaved = c.Partitions.Take
	o.Unreserve = c.Partitions.Unreserve
	o.IsHeld = opt.Guard.IsHeld
	o.Reroute = c.Router.Reroute
	o.Refuse = c.handleUndeliverable
	o.Died = c.notifyMonitorsOfCrash
	o.IsAlive = func(id shard.NodeID) bool { return c.Router.Table().Has(id) }

	if opt.Store != nil {
		o.Load = c.Partitions.Load
		o.IsPrivileged = entity.IsPrivileged
		c.StoreWriter = replica.NewStoreWriter(c.Partitions, replica.StoreWriterOptions{Store: opt.Store, Log: opt.Log, Registerer: reg,
			IsNeeded: c.isNeededInMemory,
			AlarmOf:  entity.AlarmOf,
			Postpone: (&postponer{core: c}).postpone,
			Build:    c.buildStoredEntity})
	}

	c.Workers = shard.NewWorkers(o)
	return c
}

// isNeededInMemory reports whether a stored entity must be loaded into memory at once when its partition starts from the store.
func (c *Core) isNeededInMemory(key string, s state.Sections) bool {
	return c.opt.Eager && c.opt.Memory.Level() == budget.Ample || c.hasWork(key, s)
}

// hasWork reports whether a stored entity has more to do than to wait for a message or a timer.
func (c *Core) hasWork(key string, s state.Sections) bool {
	if _, isPlayer := envelope.PlayerOf(key); isPlayer {
		return player.HasSession(s) || player.IsNeededByRoom(s, c.opt.Games) || entity.HasWork(s)
	}
	return room.IsActive(s) || entity.HasWork(s)
}

func (c *Core) registerMetrics(reg prometheus.Registerer) {
	group := metric.Of(reg, "ownership")
	c.partitionsGained = group.Counter("partitions_taken_total", "Partitions of which this node became the owner.")
	c.partitionsLost = group.Counter("partitions_given_total", "Partitions of which this node stopped being the owner.")
	c.evictedEarly = metric.Of(reg, "node").Counter("memory_evictions_total", "Idle players and rooms evicted early to free memory.")
	c.wakeUps = metric.Of(reg, "replica").Counter("wake_ups_total", "Evicted players and rooms that were loaded because a timer was due.")
	metric.Of(reg, "replica").GaugeFunc("alarms", "Players and rooms that were evicted with a timer, including those of copies.",
		func() float64 { return float64(c.Partitions.CountAlarms()) })
	metric.Of(reg, "replica").CounterFunc("stream_restarts_total",
		"Replication streams that were restarted, for example after a lost message. Each restart compares a partition with its copy.",
		func() uint64 { return c.Partitions.StreamRestarts() })
	metric.Of(reg, "node").SecondsFunc("stalled_seconds_total", "Time in which this process was paused or got no CPU.",
		c.opt.LocalHealth.Stalled)
	metric.Of(reg, "node").GaugeFunc("queue_delay_seconds", "The longest time that a message may have waited for a worker, in the last 30 s.",
		func() float64 { return c.opt.LocalHealth.QueueDelay().Seconds() })
	mesh := metric.Of(reg, "mesh")
	mesh.CountersFunc("messages_total", "Messages of players, rooms and copies received from other nodes.", "kind", c.received.All)
	mesh.CountersFunc("resends_total", "Messages sent again after a loss, a rejection or a failover. A batch counts once.", "kind",
		c.Prober.Resends.All)
}

// fillWindow throttles the snapshots for a replica that is catching up: the next ones are sent only while fewer bytes than this are queued
// for its node. The limit is needed because players' messages queue up behind these snapshots.
var fillWindow = knob.New("replica: bytes in a lane before a snapshot", 256<<10, 4<<10)

func (c *Core) partitionsOptions() replica.PartitionsOptions {
	cluster := c.opt.Cluster
	commits := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "gamed_replica_commit_seconds", NativeHistogramBucketFactor: 1.1,
		Help:    "Seconds until all copies had confirmed a change. Each partition samples one change a second.",
		Buckets: prometheus.ExponentialBuckets(.0001, 2, 17)})
	c.opt.Registerer.MustRegister(commits)

	var hasIncompleteFiles func() bool
	if c.opt.StoreKind == store.InFiles {
		hasIncompleteFiles = c.opt.Store.(store.Files).IsIncomplete
	}

	return replica.PartitionsOptions{HasIncompleteFiles: hasIncompleteFiles, Self: cluster.Self(), Store: c.opt.StoreKind,
		Send: cluster.Send, SendCommitted: c.sendToNodeOrEntity, Reject: c.handleUndeliverable,
		Filled: func(table uint64, partitions shard.PartitionSet) {
			cluster.Submit(consensus.Filled{Table: table, Partitions: partitions})
		},
		ReadWholeState: func(key string, f func(*state.Change)) { c.Workers.WithCommittedState(key, f) },
		Committed:      commits.Observe,
		Memory:         c.opt.Memory,
		IsBusy:         c.isFailingOver,
		HasSendCapacity: func(to shard.NodeID) bool {
			queuedBytes, up := cluster.Backlog(to)
			return up && !fillWindow.IsReached(queuedBytes)
		},
		Wake: func() { wait.TrySignal(c.snapshotsDue) },
	}
}

// Run does the periodic work until ctx is done.
func (c *Core) Run(ctx context.Context) {
	var wg sched.WaitGroup
	defer wg.Wait()

	wg.Go(func() { c.resyncLoop(ctx) })
	wg.Go(func() { c.audit.run(ctx) })
	wg.Go(func() { c.sweepPendingWork(ctx) })
	wg.Go(func() { c.opt.LocalHealth.Run(ctx, c.opt.Workers.HasLease) })
	wg.Go(func() { c.broadcastDegradedStatusLoop(ctx) })
	if c.opt.Store != nil {
		wg.Go(func() { (&waker{core: c}).run(ctx) })
	}
	if c.opt.Store != nil && c.needsSweep() {
		wg.Go(func() { c.sweepStore(ctx) })
	}
	if c.opt.Memory != nil {
		wg.Go(func() { c.keepMemoryBudget(ctx) })
	}

	tick := time.NewTimer(wait.Tick)
	defer tick.Stop()

	more := sched.AfterFunc(replica.SnapshotInterval, func() { wait.TrySignal(c.snapshotsDue) })
	defer more.Stop()

	for {
		switch sched.Await(ctx.Done(), c.snapshotsDue, tick.C) {
		case sched.Received:
			if c.Partitions.SendSnapshots() {
				more.Reset(replica.SnapshotInterval)
			}
		case sched.TimedOut:
			tick.Reset(wait.AlignToTick(wait.Tick))
			c.pingPeers()
			c.Handlers.Traces.Expire()
			c.runPeriodicChecks(time.Now())
		default:
			return
		}
	}
}

// Close stops the workers. It waits for the handlers that are running.
func (c *Core) Close() {
	c.closed.Store(true)
	c.Router.Close()
	c.tasks.Close()
	c.Workers.Close()
	c.Relays.Close()
}

// ConnClosed reports that a player's connection has closed.
func (c *Core) ConnClosed(conn gateway.Conn) {
	wasSentAway := c.Gateway.Closed(conn, c.opt.LocalHealth.HasOutage())
	c.Relays.RemoveConn(conn.ID(), wasSentAway)
}

// IsDegraded reports whether this node is degraded. It becomes degraded when the partition table is degraded or the store fails, and stays
// so until all partitions are fully replicated again. A node that joins or is drained does not by itself make it degraded.
func (c *Core) IsDegraded() bool { return c.degraded.Load() }

// hasMajority reports whether this node is known to be on the majority's side of the network.
func (c *Core) hasMajority(now time.Time) bool {
	hasLease := c.opt.Workers.HasLease
	return (hasLease == nil || hasLease(now)) && !c.isCutOff.Load()
}

// SentMessages returns the number of messages that entities and sockets have sent to other nodes.
func (c *Core) SentMessages() uint64 { return c.sent.Load() }
