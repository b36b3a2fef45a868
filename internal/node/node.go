// Package node runs one gamed node: it creates all components of a node (listener, cluster, workers, store, admin port) and connects them.
// No other package imports all of them. The usual sequence of calls:
//
//	n, err := node.New(node.Options{Config: cfg, Games: games, Version: "1.4.0", Log: log}) // binds all ports
//	err = n.Run(ctx)                                                                         // serves until ctx ends, then drains the node
//
// A process may run several nodes, as `gamed demo` and the tests do.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"gamed/internal/admin"
	"gamed/internal/admin/ops"
	"gamed/internal/base/blackhole"
	"gamed/internal/base/budget"
	"gamed/internal/base/localhealth"
	"gamed/internal/base/logging"
	"gamed/internal/base/logging/metric"
	"gamed/internal/base/wait"
	"gamed/internal/cluster"
	"gamed/internal/cluster/clock"
	"gamed/internal/config"
	"gamed/internal/core"
	"gamed/internal/envelope"
	"gamed/internal/listener"
	"gamed/internal/node/memlimit"
	"gamed/internal/node/secrets"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/poison"
	"gamed/internal/store"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Options configures a Node.
type Options struct {
	Config   config.Config
	Games    []part.Game
	Version  string
	Log      *slog.Logger
	GameLog  *slog.Logger // for the games' own lines; nil: Log
	AuditLog *slog.Logger // for the calls that need a role; nil: Log

	Routes     map[string]http.Handler // more routes of the player port, by the patterns of http.ServeMux; see listener.Options.Routes
	Metrics    []prometheus.Collector  // more metrics
	Registry   *prometheus.Registry    // gets all metrics; nil: a private registry
	CheckToken TokenCheck              // for tokens that are not the cluster's own; may be nil
	Plug       *blackhole.Plug         // lets the demo blackhole the links to other nodes and the admin port; may be nil

	// NodeRoutes returns further Routes whose handlers need the Node. It runs during New, when HasGame is the only method of the Node that
	// works. May be nil.
	NodeRoutes func(*Node) map[string]http.Handler

	IsDev       bool // the node belongs to gamed dev, so pages on loopback may connect
	OwnsProcess bool // the process runs nothing but this node, so the node may start a crash reporter

	LogDropped func() uint64 // the number of log lines that were lost because they could not be written in time; may be nil
}

// Addrs are a node's name and the addresses it listens on.
type Addrs struct {
	Node    string `json:"node"`
	Players string `json:"players"`
	Mesh    string `json:"mesh"`
	Gossip  string `json:"gossip"`
	Admin   string `json:"admin"`
}

// Node is a running gamed node. New creates it, Run serves with it.
type Node struct {
	opt      Options
	log      *slog.Logger
	clock    *clock.Clock
	cluster  *cluster.Cluster
	listener *listener.Server

	startedAt time.Time
	isBack    atomic.Bool // after a restart, the node has caught up on its partitions or stopped waiting for them
	admin     *admin.Server
	core      *core.Core
	router    *shard.Router
	ops       *ops.Service
	guard     *poison.Guard
	health    localhealth.DelayMonitor
	secrets   *secrets.Set
	audit     *logging.Audit // nil without authentication
	memory    *memlimit.Watcher
	storage   storage
	draining  atomic.Bool
	drains    drainControl

	ctx    context.Context // cancelled when Run returns
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New creates a node and binds all its ports. After an error nothing is left open. After success call Run: it also closes the ports.
func New(opt Options) (_ *Node, err error) {
	if opt.Games, err = selectGames(opt.Games, opt.Config.Games); err != nil {
		return nil, err
	}

	games := map[string]*part.Game{}
	var words []part.TextCommand
	for i := range opt.Games {
		g := &opt.Games[i]
		if err := g.Validate(); err != nil {
			return nil, err
		}
		if games[g.Name] != nil {
			return nil, fmt.Errorf("game %q is registered twice", g.Name)
		}
		games[g.Name] = g
		words = append(words, g.TextCommands...)
	}

	opt.Config.HasTokenCheck = opt.CheckToken != nil
	cfg := opt.Config
	n := &Node{startedAt: time.Now(), opt: opt, log: opt.Log, clock: clock.New()}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	reg := cmp.Or(opt.Registry, prometheus.NewRegistry())
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	undo := []func(){n.cancel}
	defer func() {
		for i := len(undo) - 1; err != nil && i >= 0; i-- {
			undo[i]()
		}
	}()

	if opt.LogDropped != nil {
		metric.Of(reg, "log").CounterFunc("dropped_lines_total",
			"Log lines dropped because nobody read the log, or because the write failed.", opt.LogDropped)
	}

	if n.opt.Config.HasAuthentication() {
		n.audit = logging.NewAudit(cmp.Or(opt.AuditLog, opt.Log))
	}

	registerDiskMetrics(reg, cfg.DataDir)
	n.memory = memlimit.New(reg)
	n.ops = ops.New(n.ctx, ops.Options{Config: &n.opt.Config, Version: opt.Version, Log: opt.Log, Registry: reg, Memory: n.memory,
		Clock: n.clock, Ready: n.Ready, Draining: n.draining.Load, Drain: n.drain, Undrain: n.undoDrain, Go: n.wg.Go,
		Findings: n.collectFindings, Settings: n.sharedSettings, Logins: n.logins})
	if n.secrets, err = secrets.Load(&n.opt.Config, n.log, reg); err != nil {
		return nil, err
	}
	if n.listener, err = n.openPlayerPort(words, reg); err != nil {
		return nil, err
	}

	undo = append(undo, n.listener.Close)
	if n.storage, err = openStorage(&cfg, n.memory.Limit(), n.log); err != nil {
		return nil, err
	}

	undo = append(undo, func() { _ = n.storage.close() })
	options := cluster.Options{
		Name: cfg.Node, Cluster: cfg.Cluster, MeshAddr: cfg.Mesh, GossipAddr: cfg.Gossip, AdvertiseHost: cfg.Advertise,
		PublicMeshPort: cfg.PublicMeshPort, PublicGossipPort: cfg.PublicGossipPort,
		PlayersAddr: n.advertisedPlayerPortAddr(), AdminAddr: cfg.Admin, Join: cfg.Join, Expect: cfg.Expect, Policy: cfg.Policy,
		Copies: cfg.Copies, Zone: cfg.Zone, Version: opt.Version, Log: opt.Log,
		Registerer: reg, Clock: n.clock, TLS: n.secrets.Mesh, GossipKeys: n.secrets.GossipKeys,
		Receive: n.handleMeshMessage, LocalHealth: &n.health,
		OnTable: n.installTable, OnEvent: n.handleClusterEvent, Plug: opt.Plug,
	}

	n.storage.fillClusterOptions(&options)
	if n.cluster, err = cluster.New(options); err != nil {
		return nil, err
	}

	undo = append(undo, n.cluster.Kill)
	n.secrets.OnGossipKeys = n.cluster.SetGossipKeys
	n.secrets.OnRoots = n.cluster.RecheckCertificates
	n.guard = poison.New(poison.Options{Node: n.cluster.Self().Name, Dir: cfg.DataDir, Log: n.log,
		HasReporter: opt.OwnsProcess, OnLoop: n.ops.HandleLoop, LocalHealth: &n.health})
	n.cluster.InterceptPackets(n.guard.HandlePacket)
	n.createCore(games, reg)
	n.ops.Attach(n.cluster, n.core, n.listener, n.guard)
	undo = append(undo, n.core.Close)

	for _, own := range opt.Metrics {
		if err := reg.Register(own); err != nil {
			return nil, fmt.Errorf("register a custom metric: %w", err)
		}
	}

	if n.admin, err = n.newAdminServer(reg); err != nil {
		return nil, err
	}

	memlimit.LogLimit(n.log) // not earlier, so that a node which cannot start prints only its error
	return n, nil
}

// newAdminServer binds the admin port. A plug keeps that port bound while it is pulled, so the node finds it free when it restarts.
func (n *Node) newAdminServer(reg *prometheus.Registry) (_ *admin.Server, err error) {
	options := admin.Options{Addr: n.opt.Config.Admin, Who: n.secrets.IdentifyAdmin, Insecure: n.opt.Config.Insecure,
		Source: n.ops, Handlers: n.ops.Handlers(), Gatherer: reg, Registerer: reg, Log: n.opt.Log, AuditLog: n.opt.AuditLog}
	if n.opt.Plug != nil {
		if options.Listener, err = n.opt.Plug.Listen(options.Addr); err != nil {
			return nil, fmt.Errorf("open the admin port: %w", err)
		}
	}
	return admin.New(options)
}

// createCore creates the core, which runs the entities.
func (n *Node) createCore(games map[string]*part.Game, reg prometheus.Registerer) {
	cfg := n.opt.Config
	games = maps.Clone(games)
	games[ops.BackendAPIGame.Name] = &ops.BackendAPIGame

	o := core.Options{Cluster: n.cluster, Games: games, Clock: n.clock, Store: n.storage.store, StoreKind: n.storage.kind,
		Name: cfg.Cluster, Eager: cfg.Restore == "eager", PlaysCutOff: cfg.Policy != cluster.Quorum, IsIsland: cfg.IsIsland,
		SessionTTL: cfg.SessionTTL, Heartbeat: cfg.Heartbeat, LocalHealth: &n.health,
		Limits: wire.Limits{Frame: protocol.MaxFrameIn, Rate: int64(cfg.RateLimit), Burst: int64(2 * cfg.RateLimit),
			Outstanding: player.MaxOpenCalls},
		AfterInput: func(done func()) { n.listener.AfterInput(done) },
		Banned:     n.ops.RecordQuarantine, Log: n.log, GameLog: n.opt.GameLog, AuditLog: n.audit, Registerer: reg,
		Memory: n.memory.Budget(), CountSockets: n.listener.CountAndLimitBuffers, Guests: n.guestRules(), Guard: n.guard,
		Workers: shard.Options{Dispatch: shard.Dispatch(cfg.Dispatch), Workers: cmp.Or(cfg.Workers, shard.DefaultOptions().Workers),
			IdleTimeout: cfg.Idle, HasLease: n.cluster.Lease().HeldAt, Panicked: n.ops.RecordPanic, Delayed: n.ops.HandleDelay,
			Exhausted: n.ops.HandleExhaustedWorker}}

	o.Workers.UsesPollWaker = o.Workers.Workers <= 128 // more would need the file descriptors that are meant for links and stores
	n.core = core.New(o)
	n.router = n.core.Router
}

// socketHandler connects the player port with the gateway. It implements listener.Handler.
type socketHandler struct{ node *Node }

// Hello implements listener.Handler.
func (s socketHandler) Hello(c *listener.Conn, h wire.Hello) {
	s.node.core.Gateway.Hello(c, h)
	s.node.reviewLogin(c)
}

// Frames implements listener.Handler.
func (s socketHandler) Frames(c *listener.Conn, batch []byte) { s.node.core.Gateway.Frames(c, batch) }

// Bye implements listener.Handler.
func (s socketHandler) Bye(c *listener.Conn) { s.node.core.Gateway.Bye(c) }

// Closed implements listener.Handler.
func (s socketHandler) Closed(c *listener.Conn, _ listener.Reason) { s.node.core.ConnClosed(c) }

// handleMeshMessage handles a message from the mesh. e and its bytes are valid only during the call.
func (n *Node) handleMeshMessage(from shard.NodeID, e *envelope.Envelope) {
	switch e.Kind {
	case envelope.Query, envelope.Answer:
		n.ops.Receive(from, e)
	default:
		n.core.Receive(from, e)
	}
}

// installTable applies a new cluster table, which assigns the partitions to nodes. One goroutine calls it for all tables in order.
func (n *Node) installTable(t *shard.Table) {
	old := n.router.Table()
	if len(t.Nodes) < len(old.Nodes) {
		n.wg.Go(memlimit.PostponeCollection)
	}
	n.core.Install(t)
	triggerFaultPoints(old, t, n.router.Self())
}

// Run serves until ctx is done. Then it drains the node: its partitions move to other nodes, the players get GOAWAY, and the node leaves
// the cluster. All of that takes at most the drain timeout. The error says why the node stopped, or what the drain could not finish.
func (n *Node) Run(ctx context.Context) error {
	defer n.cancel()

	inner, stop := context.WithCancel(n.ctx)
	defer stop()

	ended := make(chan error, 3)
	run := func(name string, f func(context.Context) error) {
		n.wg.Go(func() {
			err := f(inner)
			if err != nil {
				err = fmt.Errorf("%s: %w", name, err)
			}
			ended <- err
		})
	}

	run("cluster", n.cluster.Run)
	run("listener", n.listener.Run)
	run("admin", n.admin.Run)
	stopStorage := n.storage.startWriter(n.core.StoreWriter) // it stops last, so that it can write what the drain changes

	for _, loop := range []func(context.Context){n.core.Run, n.secrets.Watch, n.memory.Watch, n.ops.Run, n.disconnectPlayersWhenNotServing} {
		n.wg.Go(func() { loop(inner) })
	}

	n.wg.Go(func() { n.guard.Run(inner) })
	n.wg.Go(func() { n.redirectPlainHTTP(inner) })

	var err error
	timeout := maxCloseWait
	select {
	case <-ctx.Done():
		limit := n.opt.Config.DrainTimeout
		end := time.Now().Add(limit)
		err = n.drainAndLeaveCluster(limit)
		timeout = time.Until(end)
	case err = <-n.ops.Poisoned():
		n.log.Error("the node hands its players over to the copies and exits", "err", err)
		err = errors.Join(err, n.drainAndLeaveCluster(min(n.opt.Config.DrainTimeout, actor.BlockedAfter)))
	case <-n.ctx.Done(): // Kill was called
	case err = <-ended:
		n.disconnectAllPlayers(protocol.CodeShutdown, "the node stops")
	}

	stop()
	n.cancel()
	n.waitForShutdown(timeout)
	return errors.Join(err, stopStorage())
}

// Go cannot stop a handler that does not return; it ends with the process. When the node stops, it waits for such a handler at least
// minCloseWait and at most maxCloseWait. minCloseWait is part of the drain timeout.
const (
	minCloseWait = time.Second
	maxCloseWait = 6 * time.Second // tasks may take 5 s
)

// waitForShutdown waits until all goroutines of the node have exited, but not for a handler that blocks its worker.
func (n *Node) waitForShutdown(timeout time.Duration) {
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		n.wg.Wait()
		n.core.Close()
	}()

	for waited := minCloseWait; ; waited += minCloseWait {
		select {
		case <-closed:
			return
		case <-time.After(minCloseWait):
		}
		if blocked := n.ops.NotReadyReasons(); len(blocked) > 0 || waited >= min(timeout, maxCloseWait) {
			n.log.Error("a handler is blocked, and is abandoned at shutdown", "blocked", blocked)
			return
		}
	}
}

// drainAndLeaveCluster shuts the node down gracefully. It drains the node and announces its departure, so that the others do not wait for
// it to come back.
func (n *Node) drainAndLeaveCluster(timeout time.Duration) error {
	// The remaining time is for closing and for the process to exit.
	ctx, cancel := context.WithTimeout(n.ctx, max(timeout-2*minCloseWait, timeout/2))
	defer cancel()

	begun := time.Now()
	players := n.core.Players.Metrics.Live()
	partitions := n.ownedPartitionCount()
	hasOthers := n.cluster.HasOtherMembers()
	n.drains.forbidUndo()
	n.cluster.BeginStop()
	if n.core.StoreWriter != nil {
		n.core.StoreWriter.WriteWithoutDelay()
	}

	err := n.drain(ctx)
	n.warnIfLastCopyUnstored()
	err = errors.Join(err, n.flushStore(), n.cluster.Leave(ctx)) // flush first: a database write waits for the replicas
	n.log.Info("stopped", "players", players, "partitions", partitions, "moved", hasOthers && err == nil, "took",
		time.Since(begun).Round(time.Millisecond))
	return err
}

// warnIfLastCopyUnstored logs how much state is lost when this node, which has no store, exits. State is lost if this is the last node, or
// if its drain has timed out before all partitions had a replica on another node.
func (n *Node) warnIfLastCopyUnstored() {
	if n.storage.store != nil {
		return
	}
	t := n.router.Table()
	hasOthers := n.cluster.HasOtherMembers()
	isLast := func(partition uint16) bool { return !hasOthers || len(t.CopiesOf(partition)) == 0 }
	if entities := n.core.Partitions.Count("", isLast); entities > 0 {
		n.log.Warn("this node has the last copy of players or rooms and stores nothing: "+
			"their state is lost when it exits (--data-dir persists it)",
			"players", n.core.Partitions.Count(envelope.PlayerPrefix, isLast), "entities", entities)
	}
}

// drain empties the node. The node is not ready any more, its partitions move to the other nodes, and its players get GOAWAY.
func (n *Node) drain(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	done, isNew := n.beginDrain(cancel)
	if !isNew {
		select { // a drain is in progress, started by an operator or because a worker died too often: wait until it has finished
		case <-done:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("wait for the drain in progress: %w", ctx.Err())
		}
	}
	defer close(done)

	n.ops.RecordEvent("draining", n.router.Self().Name, "drain begun")
	n.cluster.SetDraining(true)

	code := protocol.CodeDraining
	reason := "the node is drained: reconnect to another one"
	var err error
	if !n.cluster.HasOtherMembers() {
		code = protocol.CodeShutdown
		reason = "the server stops"
	} else {
		err = n.waitForHandover(ctx)
	}
	if errors.Is(context.Cause(ctx), errDrainUndone) {
		return nil
	}

	retryJitterMS := func() int64 { return rand.Int64N(1 + min(int64(n.listener.Count())/2, 5000)) }
	n.core.Gateway.MarkLeaving()
	return errors.Join(err, n.listener.Shutdown(ctx, code, reason, retryJitterMS))
}

// waitForHandover waits until the other nodes own all partitions and have their state. It stops waiting when no other node stays in the
// cluster.
func (n *Node) waitForHandover(ctx context.Context) error {
	for !n.cluster.IsDrainComplete() {
		if !n.cluster.HasOtherMembers() {
			return nil // all others leave too, so there is no node to move to
		}
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			if n.ownedPartitionCount() == 0 {
				return fmt.Errorf("states of this node could not be moved, "+
					"because their owners or copies do not respond (see gamed check): %w",
					ctx.Err())
			}
			return fmt.Errorf("%d partitions could not be moved: %w", n.ownedPartitionCount(), ctx.Err())
		}
	}
	return nil
}

// ownedPartitionCount returns how many partitions this node owns.
func (n *Node) ownedPartitionCount() int { return n.router.Table().OwnedBy(n.router.Self()).Len() }

func (n *Node) disconnectAllPlayers(code protocol.Code, reason string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	n.core.Gateway.MarkLeaving()
	_ = n.listener.Shutdown(ctx, code, reason, func() int64 { return 1000 }) // the node stops anyway, whatever the error
}

// Kill stops the node as kill -9 would: neither players nor other nodes are told. Tests use it.
func (n *Node) Kill() {
	n.cluster.Kill()
	n.cancel()
}

// Addrs returns the addresses that the node listens on. Where the configuration says port 0, it has the port that the system picked.
func (n *Node) Addrs() Addrs {
	return Addrs{Node: n.cluster.Self().Name, Players: n.listener.Addr().String(), Mesh: n.cluster.MeshAddr().String(),
		Gossip: n.cluster.GossipAddr().String(), Admin: n.admin.Addr().String()}
}

// Ready reports whether the node accepts players. If not, the strings say why.
func (n *Node) Ready() (bool, []string) {
	if n.draining.Load() {
		return false, []string{"the node is drained"}
	}

	ok, reasons := n.cluster.Ready()
	if err := n.core.StoreWriter.Refusal(); err != nil {
		return false, append(reasons, err.Error())
	}
	if blocked := n.ops.NotReadyReasons(); len(blocked) > 0 {
		return false, append(reasons, blocked...)
	}
	if closed := n.whyNobodyCanLogIn(); len(closed) > 0 {
		return false, append(reasons, closed...)
	}
	if ok && !n.router.Table().Has(n.router.Self()) {
		return false, []string{"it is installing its table"}
	}
	if ok && !n.hasReturned() {
		return false, []string{"its copies have not all caught up yet"}
	}
	return ok, reasons
}

// whyNobodyCanLogIn returns the reasons why the player port would reject every player, although the cluster serves.
func (n *Node) whyNobodyCanLogIn() []string {
	reasons := n.secrets.WhyNobodyCanLogIn()
	if !n.ops.HasRevocations() {
		reasons = append(reasons, "it has not read the revoked tokens yet (room "+ops.RevocationsTopic+")")
	}
	if n.memory.Budget().OwnLevel() == budget.Full {
		reasons = append(reasons, "its memory is full")
	}
	if n.listener.IsFull() {
		reasons = append(reasons, "players use all connections that its limit of open files allows")
	}
	return reasons
}

// sharedSettings returns the settings that should be identical on all nodes; see admin.Member.Settings.
func (n *Node) sharedSettings() map[string]string {
	var games []string
	for i := range n.opt.Games {
		games = append(games, n.opt.Games[i].Name)
	}
	slices.Sort(games)

	settings := n.opt.Config.SharedSettings()
	maps.Copy(settings, n.secrets.Fingerprints())
	settings[admin.SettingVersion] = n.opt.Version
	settings[admin.SettingGames] = strings.Join(games, ",")
	return settings
}

// hasReturned reports whether this node, restarted with a file store, has at some point been an in-sync replica again of all partitions
// that it had before. A rolling restart must not stop the next node before that (rule 9 in docs/how-it-works/architecture.md). Partitions
// that cannot start because other nodes are missing keep it false for at most replica.StartWait.
func (n *Node) hasReturned() bool {
	if n.storage.kind != store.InFiles || n.isBack.Load() {
		return true
	}

	waitsForStart := time.Since(n.startedAt) < replica.StartWait
	starting, _ := n.core.Partitions.StartingPartitions()
	table := n.router.Table()
	self := table.MemberOf(n.router.Self())
	isBack := table.HasReturned(n.router.Self(), waitsForStart) && (starting == 0 || !waitsForStart)
	if isBack || self != nil && self.IsAiling {
		n.isBack.Store(true)
	}
	return n.isBack.Load()
}

// HasGame reports whether the node serves a game.
func (n *Node) HasGame(name string) bool {
	return slices.ContainsFunc(n.opt.Games, func(g part.Game) bool { return g.Name == name })
}

// ReadRoom returns a room's state and the rows of its tables that have the key rowKey, from whichever node owns the room. It creates
// nothing: the error for a room without state is admin.ErrNotFound.
func (n *Node) ReadRoom(ctx context.Context, topic, rowKey string) (admin.RoomState, error) {
	return n.ops.RoomState(ctx, admin.RoomStateQuery{Topic: topic, Key: rowKey})
}

// Cluster returns the node's cluster component, for tools and tests that cut links.
func (n *Node) Cluster() *cluster.Cluster { return n.cluster }

// handleClusterEvent handles an event of the cluster. When a link to another node comes up, messages that may have been lost are retried.
func (n *Node) handleClusterEvent(e cluster.Event) {
	if e.Kind == cluster.EventLinkUp {
		n.core.Linked(e.Node)
		n.ops.Linked()
	}
	n.ops.RecordEvent(e.Kind, e.Node, e.Text)
}

// Reload reads keys, certificates and tokens again. If a file is invalid, the old secret stays in use, and the error names it.
func (n *Node) Reload() error { return n.secrets.Reload() }
