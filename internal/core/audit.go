package core

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
	"gamed/internal/base/pending"
	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/entity/audit"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
)

// connectionAudit drives package audit, for this node as an owner and as a gateway. It is safe for concurrent use.
type connectionAudit struct {
	core         *Core
	repairs      *prometheus.CounterVec
	arrived      chan struct{} // capacity 1: there is a new report, or a check can begin
	isCollecting atomic.Bool   // the workers are adding up an earlier round
	isChecking   atomic.Bool   // the workers are checking the sockets of one gateway
	closed       closedSockets

	mu      sync.Mutex // guards what follows
	auditor audit.Auditor
	reports map[shard.NodeID]*audit.Report // the last one of each node, until it is compared
	checks  map[shard.NodeID]*audit.Check  // the last one of each gateway, until it begins
}

func newConnectionAudit(c *Core) *connectionAudit {
	repairs := metric.Of(c.opt.Registerer, "node").Counters("connection_repairs_total",
		"Partitions whose players or rooms disagreed with this node's sockets in two audits, so that a repair was started.", "view")
	repairs.WithLabelValues(audit.Players.String())
	repairs.WithLabelValues(audit.Rooms.String())
	return &connectionAudit{core: c, repairs: repairs, arrived: make(chan struct{}, 1), reports: map[shard.NodeID]*audit.Report{},
		checks: map[shard.NodeID]*audit.Check{}}
}

func (a *connectionAudit) isOn() bool {
	isSkipped := a.core.opt.SkipsAudit
	return a.core.hasMajority(time.Now()) && (isSkipped == nil || !isSkipped())
}

func (a *connectionAudit) clusterTime() time.Time { return a.core.opt.Clock.Of(time.Now()) }

func (a *connectionAudit) untilNextRound() time.Duration {
	return audit.Interval - time.Duration(a.clusterTime().UnixNano())%audit.Interval
}

// run audits until ctx is done.
func (a *connectionAudit) run(ctx context.Context) {
	timer := time.NewTimer(a.untilNextRound())
	defer timer.Stop()

	var round uint64
	for {
		switch sched.Await(ctx.Done(), a.arrived, timer.C) {
		case sched.Received:
		case sched.TimedOut:
			if next := audit.RoundAt(a.clusterTime()); next != round {
				round = next
				a.beginRound(ctx, round)
			}
			timer.Reset(a.untilNextRound())
		default:
			return
		}
		a.compareReports(round)
		a.beginNextCheck()
	}
}

func (a *connectionAudit) beginRound(ctx context.Context, round uint64) {
	c := a.core
	table := c.Router.Table()
	own := new(audit.Sums)
	a.closed.take(c, own)
	if !a.isOn() {
		return
	}
	if !a.isCollecting.Swap(true) {
		a.collect(round, table)
	}

	done := make(chan struct{})
	c.Relays.EachTopic(func(topic string, conns iter.Seq[uint64]) {
		hash, sum := audit.TopicHash(topic), uint64(0)
		for conn := range conns {
			sum += audit.SocketHash(conn, hash)
			c.Gateway.CountTopic(conn, hash)
		}
		own.Add(audit.Rooms, partitionOfTopic(topic), sum)
	})
	c.Relays.AfterQueued(func() { close(done) })
	if sched.Await(ctx.Done(), done, nil) != sched.Received {
		return
	}
	c.Gateway.SumSockets(own)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.auditor.Begin(round, table, own)
}

func partitionOfTopic(topic string) uint16 { return shard.PartitionOf(envelope.RoomKey(topic)) }

// collect sends each gateway the sums of this node's players and rooms. It does not wait for the workers.
func (a *connectionAudit) collect(round uint64, table *shard.Table) {
	c := a.core
	partitions := table.OwnedBy(c.Router.Self())
	c.mu.Lock()
	for partition := range sched.Keys(c.building) {
		partitions.Remove(partition)
	}
	c.mu.Unlock()

	collector := audit.NewCollector(round, table, partitions)
	c.Workers.Walk(partitions, func(_ *shard.Worker, at shard.Visit) (items int) {
		switch e := at.Entity.(type) {
		case *player.Entity:
			if gateway, hash := e.AuditSocket(); hash != 0 {
				collector.Add(gateway, audit.Players, at.Partition, hash)
			}
		case *room.Entity:
			topic := audit.TopicHash(envelope.TopicOf(at.Key))
			return e.EachSocket(at.From, shard.WalkSlice.Value(), func(gateway envelope.NodeID, conn uint64) {
				collector.Add(gateway, audit.Rooms, at.Partition, audit.SocketHash(conn, topic))
			})
		}
		return 0
	}, func() {
		for gateway, report := range collector.Reports {
			_ = c.Router.ToNode(gateway, envelope.Pack("", report)) // the next round is the retry
		}
		a.isCollecting.Store(false)
	})
}

func (a *connectionAudit) handleReport(from shard.NodeID, report *audit.Report) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reports[from] = report
	wait.TrySignal(a.arrived)
}

// compareReports checks the sockets of suspect partitions. A report of the next round waits, because its sender's clock is a little ahead.
func (a *connectionAudit) compareReports(round uint64) {
	results := map[shard.NodeID]audit.Result{}
	var reported shard.PartitionSet
	a.mu.Lock()
	for owner, report := range sched.Range(a.reports) {
		if report.Round != round+1 {
			delete(a.reports, owner)
			results[owner] = a.auditor.Compare(owner, report)
			reported.AddAll(&report.Partitions)
		}
	}
	a.mu.Unlock()

	c := a.core
	a.closed.report(c.Router, reported)
	for owner, result := range sched.Range(results) {
		check := &result.Check
		if *check == (audit.Check{}) {
			continue
		}
		for view, count := range result.Repairs {
			a.repairs.WithLabelValues(audit.View(view).String()).Add(float64(count))
		}
		if !check.Players.Empty() {
			c.Gateway.ReportSockets(check.Players, result.MayCompareTopics)
		}
		if !check.Rooms.Empty() {
			c.Relays.RequestResends(func(topic string) bool { return check.Rooms.Has(partitionOfTopic(topic)) })
		}
		_ = c.Router.ToNode(owner, envelope.Pack("", check)) // a later round is the retry
	}
}

func (a *connectionAudit) handleCheck(from shard.NodeID, check *audit.Check) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.checks[from] = check
	wait.TrySignal(a.arrived)
}

// beginNextCheck makes players and rooms ask one gateway about their sockets. If all gateways had their turn at once, a large room would
// handle no call between its roll calls.
func (a *connectionAudit) beginNextCheck() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for gateway, check := range sched.Range(a.checks) {
		if a.isChecking.Swap(true) {
			return
		}
		delete(a.checks, gateway)
		partitions := check.Players
		partitions.AddAll(&check.Rooms)
		a.core.Workers.Walk(partitions, func(w *shard.Worker, at shard.Visit) int { return checkSockets(w, at, gateway, check) }, func() {
			a.isChecking.Store(false)
			wait.TrySignal(a.arrived)
		})
	}
}

func checkSockets(w *shard.Worker, at shard.Visit, gateway shard.NodeID, check *audit.Check) (cost int) {
	switch e := at.Entity.(type) {
	case *player.Entity:
		if check.Players.Has(at.Partition) && e.IsConnectedVia(gateway.Name) {
			w.WithEntity(at.Key, func(shard.Entity) { e.CheckSocket(w) })
		}
	case *room.Entity:
		if check.Rooms.Has(at.Partition) {
			w.WithEntity(at.Key, func(shard.Entity) { cost = e.CheckSockets(w, gateway) })
		}
	}
	return min(cost, shard.WalkSlice.Value()-1) // a roll call cannot be continued
}

func (a *connectionAudit) reportPending(report func(pending.Work)) {
	c := a.core
	if !a.isOn() || c.IsDegraded() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.auditor.ReportPending(audit.RoundAt(a.clusterTime()), c.Router.Table(), c.Router.Self(), report)
}
