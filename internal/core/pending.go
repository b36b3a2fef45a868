package core

import (
	"context"
	"time"

	"gamed/internal/base/logging/metric"
	"gamed/internal/base/pending"
	"gamed/internal/base/wait"
	"gamed/internal/shard"
)

// pendingReporter is a player or a room.
type pendingReporter interface {
	ReportPending(now time.Time, report func(pending.Work))
}

func (c *Core) registerPendingAges() {
	c.pendingAges = metric.Of(c.opt.Registerer, "node").Gauges("pending_work_age_seconds",
		"The longest time for which a queue of work has not advanced. Waits for a game's reply, another version, a quarantine, a throttle or "+
			"memory do not count.", "kind")
	c.exportPendingAges()
}

func (c *Core) exportPendingAges() {
	for _, kind := range pending.Kinds {
		c.pendingAges.WithLabelValues(string(kind)).Set(c.Pending.Oldest(kind, false).Age.Seconds())
	}
}

// sweepPendingWork measures the age of pending work until ctx is done. Each sweep has a whole interval, so it never waits for a worker. One
// that is blocked is reported by the watchdog.
func (c *Core) sweepPendingWork(ctx context.Context) {
	for wait.Sleep(ctx, wait.AlignToTick(pending.SweepInterval)) {
		c.Pending.EndSweep()
		c.exportPendingAges()

		report := c.reportPending
		c.Partitions.ReportPending(c.opt.Clock.Of(time.Now()), report)
		c.audit.reportPending(report)
		c.Workers.EachUnlessStuck(func(w *shard.Worker) {
			w.EachEntity(func(_ string, e shard.Entity) bool {
				e.(pendingReporter).ReportPending(w.Now(), report)
				return true
			})
		}, func([]*shard.Worker) {})
	}
}

// reportPending blames memory pressure for the work that it can delay: receivers are not loaded then, and new replicas do not catch up.
func (c *Core) reportPending(work pending.Work) {
	needsMemory := work.Kind != pending.HeldMessage && work.Kind != pending.UnsavedChange && work.Kind != pending.Push
	if needsMemory && work.Reason == "" && c.opt.Memory.IsRefusing() {
		work.Reason = pending.ForMemory
	}
	c.Pending.Add(work)
}
