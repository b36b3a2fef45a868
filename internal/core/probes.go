package core

import (
	"context"
	"sync"
	"time"

	"gamed/internal/entity/stoppage"
	"gamed/internal/sched"
	"gamed/internal/shard"
	"gamed/internal/wait"
)

// A room sends a probe to learn whether this node is behind with the room's input or pushes. The probe passes through the same queues as
// they do, and the reply is sent at the end:
//
//	the loops that read the sockets → all workers → the room's relay
//
// The first two steps are the same for all rooms. So the waiting probes make one pass through them together, and ten thousand rooms cost no
// more than one.

// probeQueue holds the probes that wait for the next pass.
type probeQueue struct {
	mu        sync.Mutex                 // guards what follows
	byTopic   map[string]*stoppage.Probe // a room's newer probe replaces its older one
	isPassing bool                       // a pass runs, or is scheduled
	beganAt   time.Time                  // start of the last pass
}

// minPassInterval is the shortest time from one pass to the next. Each wakes all workers.
const minPassInterval = 5 * time.Millisecond

func (c *Core) queueProbe(m *stoppage.Probe) {
	m.ApplyCutOffs(time.Now(), c.gate)

	queue := &c.probes
	queue.mu.Lock()
	defer queue.mu.Unlock()
	if queue.byTopic == nil {
		queue.byTopic = map[string]*stoppage.Probe{}
	}
	queue.byTopic[m.Topic] = m
	c.scheduleProbePass()
}

// scheduleProbePass starts a pass soon, on another goroutine: the caller may hold a partition's lock. The caller must hold the queue's
// mutex.
func (c *Core) scheduleProbePass() {
	queue := &c.probes
	if !queue.isPassing && len(queue.byTopic) > 0 && !c.closed.Load() {
		queue.isPassing = true
		sched.AfterFunc(minPassInterval-time.Since(queue.beganAt), c.runProbePass)
	}
}

func (c *Core) runProbePass() {
	queue := &c.probes
	queue.mu.Lock()
	probes := queue.byTopic
	queue.byTopic = nil
	queue.beganAt = time.Now()
	queue.mu.Unlock()

	passWorkers := func() {
		readUntil := time.Now()
		var once sync.Once
		// Blocked workers are not awaited. Otherwise one of them would delay all replies, and every room would stop its clock as in an outage.
		// The urgent calls that wait for such a worker stay unanswered, and the reply reports that in Probed.OldestOpenCall.
		c.Workers.EachUnlessStuck((*shard.Worker).KeepPrompt, func([]*shard.Worker) {
			once.Do(func() { sched.AfterFunc(0, func() { c.finishProbePass(probes, readUntil) }) })
		})
	}

	if c.opt.AfterInput == nil {
		passWorkers()
		return
	}
	c.opt.AfterInput(func() { sched.AfterFunc(0, passWorkers) })
}

func (c *Core) finishProbePass(probes map[string]*stoppage.Probe, readUntil time.Time) {
	var oldestCalls map[string]time.Time
	for topic, probe := range sched.Range(probes) {
		if probe.WantsCalls && oldestCalls == nil {
			oldestCalls = c.Gateway.OldestOpenCalls(func(topic string) bool { return probes[topic] != nil && probes[topic].WantsCalls })
		}

		answer := &stoppage.Probed{Node: c.Router.Self(), Number: probe.Number, ReadUntil: c.opt.Clock.Of(readUntil).UnixNano(),
			HasStalled: c.observeStall()}
		if at, isOpen := oldestCalls[topic]; isOpen {
			answer.OldestOpenCall = c.opt.Clock.Of(at).UnixNano()
		}
		c.Relays.AnswerProbe(probe, answer)
	}

	c.probes.mu.Lock()
	defer c.probes.mu.Unlock()
	c.probes.isPassing = false
	c.scheduleProbePass()
}

// observeStall reports whether this node has an outage, see stoppage.StallDetector.
func (c *Core) observeStall() bool {
	now := time.Now()
	hasLease := c.opt.Workers.HasLease
	return c.stalls.Observe(now, hasLease == nil || hasLease(now))
}

// watchForStalls runs on a goroutine of its own, so that no work for clients delays it.
func (c *Core) watchForStalls(ctx context.Context) {
	for range wait.Ticks(ctx, stoppage.FineInterval) {
		c.observeStall()
	}
}
