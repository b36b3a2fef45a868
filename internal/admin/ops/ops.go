// Package ops implements a node's operator features. It monitors the workers, measures latency, records events and dead letters, and serves
// the requests of the admin port, querying other nodes as needed.
package ops

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/base/logging/metric"
	"gamed/internal/cluster"
	"gamed/internal/cluster/clock"
	"gamed/internal/config"
	"gamed/internal/core"
	"gamed/internal/envelope"
	"gamed/internal/listener"
	"gamed/internal/node/memlimit"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/poison"
)

// Options are the dependencies of a Service. All are required.
type Options struct {
	Config   *config.Config
	Version  string
	Log      *slog.Logger
	Registry *prometheus.Registry
	Memory   *memlimit.Watcher
	Clock    *clock.Clock

	Ready    func() (ok bool, reasons []string) // whether the node accepts players
	Findings func() []admin.Finding             // problems that only the node knows
	Settings func() map[string]string           // returns the values that should match on all nodes
	Logins   func() auth.Logins
	Draining func() bool
	Drain    func(context.Context) error // drains the node, and returns when that is done
	Undrain  func() error
	Go       func(func()) // starts a goroutine for which the node waits when it stops
}

// Service implements admin.Source and the admin operations. Call New, then Attach. After that it is safe for concurrent use.
type Service struct {
	opt Options
	ctx context.Context

	cluster  *cluster.Cluster
	core     *core.Core
	router   *shard.Router
	workers  *shard.Workers
	listener *listener.Server
	guard    *poison.Guard

	peers         *peers
	events        eventLog
	latencyProbes *latencyProbes
	deadLetters   actor.DeadLetters
	health        workerHealth
	backups       localBackups
	repairs       repairLog
	revocations   revocations
	linked        chan struct{} // capacity 1: there is a new link
	poisoned      chan error    // capacity 1
}

// New creates the service and registers its metrics. ctx is done when the node stops.
func New(ctx context.Context, opt Options) *Service {
	reg := opt.Registry
	s := &Service{opt: opt, ctx: ctx, poisoned: make(chan error, 1), linked: make(chan struct{}, 1)}
	s.revocations.loaded = make(chan struct{})
	s.peers, s.latencyProbes = newPeers(s), newLatencyProbes(reg)
	s.health.registerMetrics(reg, s)
	return s
}

// Attach gives the service the components of its node. They are created after the service, because they report to it.
func (s *Service) Attach(cl *cluster.Cluster, c *core.Core, l *listener.Server, guard *poison.Guard) {
	s.guard = guard
	s.cluster = cl
	s.core = c
	s.router = c.Router
	s.workers = c.Workers
	s.listener = l
	s.opt.Registry.MustRegister(metric.Collector(s.collectMetrics, buildInfo, nodeReady, nodeDegraded, nodeDraining,
		memberUp, memberStopped, memberAiling, memberSlow, tableID, withoutCopy, underReplicated, settingInfo))
	s.registerClockMetric()
}

// Receive handles a Query or an Answer of another node. It does not block. e is valid only during the call.
func (s *Service) Receive(from shard.NodeID, e *envelope.Envelope) {
	if e.Kind == envelope.Query {
		s.peers.serveQuery(from, e.Payload)
	} else {
		envelope.Open(e, s.peers.dispatchAnswer)
	}
}

// Poisoned yields an error when a handler has blocked its worker permanently. The node must then exit.
func (s *Service) Poisoned() <-chan error { return s.poisoned }

// startDrain drains the node in the background, and then calls onDone.
func (s *Service) startDrain(onDone func()) {
	s.opt.Go(func() {
		ctx, cancel := context.WithTimeout(s.ctx, s.opt.Config.DrainTimeout)
		defer cancel()
		if err := s.opt.Drain(ctx); err != nil {
			s.opt.Log.Warn("drain", "err", err)
		}
		onDone()
	})
}
