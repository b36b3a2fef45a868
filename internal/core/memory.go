package core

import (
	"context"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
)

// This file enforces the memory budget. While any node is under memory pressure, it evicts idle entities, attributes the remaining memory
// to its consumers, and reports to the other nodes. Package budget decides which load to shed.

const (
	// The other nodes get this node's usage at this interval, and at once when it has changed by one usageStep-th of the limit.
	usageInterval = time.Second
	usageStep     = 50
	// A sweep looks at all entities. The next one comes after minSweepPause, or so that sweeps take one sweepShare-th of a worker's time.
	minSweepPause = 250 * time.Millisecond
	maxShortPause = time.Second // while memory is short, fresh numbers matter more than the sweepShare limit
	sweepShare    = 20
	// While memory is ample, a sweep only measures and evicts nothing. It runs when the usage has grown by one censusStep-th of the limit.
	censusStep = 16
	// The first sweep evicts what has been idle for firstIdleLimit. Each further one halves that, so the oldest entities go first.
	firstIdleLimit = 2 * time.Minute
	lastIdleLimit  = time.Second
	// refusalHold is how long the largest consumers are still rejected after memory pressure ends.
	refusalHold = 30 * time.Second
	// mailboxShare sets the fraction of the node's memory that the workers' mailboxes may hold. The relays' mailboxes get the same amount.
	mailboxShare = 32
)

// memoryKeeper is the state of keepMemoryBudget. It belongs to its goroutine.
type memoryKeeper struct {
	shortAt      time.Time // when memory was last short
	idleLimit    time.Duration
	sweptAt      time.Time
	lowestUsed   uint64        // minimum usage since the last sweep began, in bytes
	sweepCost    time.Duration // of the last sweep, for the slowest worker
	reportedAt   time.Time
	reportedUsed uint64
	sweep        *memorySweep // nil: none is running
}

// memorySweep is one pass over all entities and sockets.
type memorySweep struct {
	done chan struct{} // closed when all workers that are not stuck have added to census

	mu      sync.Mutex // guards what follows
	census  budget.Census
	longest time.Duration // the longest time that a worker took
}

// keepMemoryBudget enforces the memory budget until ctx is done.
func (c *Core) keepMemoryBudget(ctx context.Context) {
	keeper := memoryKeeper{idleLimit: firstIdleLimit}
	for now := range wait.Ticks(ctx, wait.Tick) {
		memory := c.opt.Memory
		table := c.Router.Table()
		memory.ForgetPeers(func(name string) bool {
			return !slices.ContainsFunc(table.Nodes, func(n envelope.NodeID) bool { return n.Name == name })
		})
		c.sendMemoryUsageIfDue(&keeper, now)
		if keeper.sweep != nil && wait.IsClosed(keeper.sweep.done) {
			c.finishMemorySweep(&keeper)
		}

		level := memory.Level()
		if level >= budget.Short {
			keeper.shortAt = now
		}
		memory.SetWasShort(now.Sub(keeper.shortAt) < refusalHold)

		usage := memory.Usage()
		keeper.lowestUsed = min(keeper.lowestUsed, usage.Used)
		if level == budget.Ample {
			keeper.idleLimit = firstIdleLimit
		}
		if keeper.isSweepDue(now, level, usage, memory.IsLimiting()) {
			keeper.lowestUsed = usage.Used
			c.startMemorySweep(&keeper, level)
		}
	}
}

// sendMemoryUsageIfDue reports this node's memory usage to the other nodes. A node without a limit reports too, but seldom: the others may
// still remember the limit of an earlier process with the same name.
func (c *Core) sendMemoryUsageIfDue(keeper *memoryKeeper, now time.Time) {
	usage := c.opt.Memory.Usage()
	interval := usageInterval
	if usage.Limit == 0 {
		interval *= 10
	}

	change := max(usage.Used, keeper.reportedUsed) - min(usage.Used, keeper.reportedUsed)
	if now.Sub(keeper.reportedAt) >= interval || change > usage.Limit/usageStep {
		keeper.reportedAt = now
		keeper.reportedUsed = usage.Used
		c.sendToOtherNodes(&memoryUsage{Limit: usage.Limit, Used: usage.Used})
	}
}

func (c *Core) startMemorySweep(keeper *memoryKeeper, level budget.Level) {
	idleLimit := keeper.idleLimit
	if level >= budget.Short {
		idleLimit = lastIdleLimit
	}
	keeper.idleLimit = max(idleLimit/2, lastIdleLimit)

	sweep := &memorySweep{done: make(chan struct{})}
	keeper.sweep = sweep
	finish := sync.OnceFunc(func() { close(sweep.done) })
	c.Workers.EachUnlessStuck(func(w *shard.Worker) {
		began := time.Now()
		if level >= budget.Tight {
			c.evictedEarly.Add(float64(w.EvictEarly(idleLimit)))
		}
		census := trimAndCountEntities(w, level)

		sweep.mu.Lock()
		defer sweep.mu.Unlock()
		sweep.census.Merge(census)
		sweep.longest = max(sweep.longest, time.Since(began))
	}, func([]*shard.Worker) { finish() })
}

// memoryHolder is a player or a room.
type memoryHolder interface {
	CountMemory(w *shard.Worker, census *budget.Census)
}

func trimAndCountEntities(w *shard.Worker, level budget.Level) *budget.Census {
	census := new(budget.Census)
	w.EachEntity(func(key string, e shard.Entity) bool {
		if r, isRoom := e.(*room.Entity); isRoom && level >= budget.Short && r.HasHistoryToTrim(w.Now()) {
			w.WithEntity(key, func(shard.Entity) { r.TrimHistory(w) })
		}
		if p, isPlayer := e.(*player.Entity); isPlayer && p.HasHistoryToTrim(w.Now()) {
			w.WithEntity(key, func(shard.Entity) { p.TrimHistory(w) })
		}
		e.(memoryHolder).CountMemory(w, census)
		return true
	})
	return census
}

func (c *Core) finishMemorySweep(keeper *memoryKeeper) {
	began := time.Now()
	var census budget.Census
	if c.opt.CountSockets != nil {
		c.opt.CountSockets(&census)
	}
	c.Players.CountEvicted(began, c.Router.Owns, &census)

	sweep := keeper.sweep
	sweep.mu.Lock()
	census.Merge(&sweep.census)
	longest := sweep.longest
	sweep.mu.Unlock()

	c.sendToOtherNodes(newMemoryReport(c.opt.Memory.SetCensus(&census)))
	keeper.sweep = nil
	keeper.sweptAt = time.Now()
	keeper.sweepCost = max(longest, time.Since(began))
}

// isSweepDue reports whether to start a sweep. Sweeps also run while memory is still ample but usage grows: no consumer can be rejected
// before a sweep has measured it, and a flooded worker needs seconds for a sweep. If the first sweep began only when memory is tight, the
// flood could take the remaining memory meanwhile. They also run while an address is limited, because only a census can end that.
func (k *memoryKeeper) isSweepDue(now time.Time, level budget.Level, usage budget.Usage, isLimiting bool) bool {
	if level == budget.Ample && !isLimiting {
		hasGrown := usage.Limit > 0 && usage.Used >= k.lowestUsed+usage.Limit/censusStep
		return k.sweep == nil && hasGrown
	}

	pause := max(minSweepPause, sweepShare*k.sweepCost)
	if level >= budget.Short {
		pause = min(pause, max(maxShortPause, 2*k.sweepCost))
	}
	return k.sweep == nil && now.Sub(k.sweptAt) >= pause
}

// sendToOtherNodes sends m to all other nodes. It bypasses the router, because these messages are not player traffic and must not be
// counted in SentMessages.
func (c *Core) sendToOtherNodes(m envelope.Message) {
	e := envelope.Pack("", m)
	for _, node := range c.Router.Table().Nodes {
		if node != c.Router.Self() {
			_ = c.opt.Cluster.Send(node, e) // the next one replaces a lost one
		}
	}
}

func (c *Core) handleMemoryMessage(from envelope.NodeID, e *envelope.Envelope) {
	switch memory := c.opt.Memory; {
	case memory == nil:
	case e.Kind == envelope.Memory:
		envelope.Open(e, func(m *memoryUsage) { memory.SetPeerUsage(from.Name, budget.Usage{Limit: m.Limit, Used: m.Used}) })
	default:
		envelope.Open(e, func(m *memoryReport) { memory.SetPeerReport(from.Name, m.toReport()) })
	}
}
