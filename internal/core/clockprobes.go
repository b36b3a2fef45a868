package core

import (
	"sync"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity/stoppage"
	"gamed/internal/shard"
)

// A room sends a probe to learn whether this node is behind with the room's input or pushes. The probe passes through the same queues as
// they do, and the reply is sent at the end:
//
//	the loops that read the sockets → all workers → the room's relay
//
// The first two steps are the same for all rooms. So the waiting probes make one pass through them together, and ten thousand rooms cost no
// more than one.

func (c *Core) queueClockProbe(m *stoppage.ClockProbe) {
	m.ApplyClosingTimes(time.Now(), c.gate)
	c.clockProbes.add(m.Topic, m)
}

func (c *Core) passClockProbes(probes map[string]*stoppage.ClockProbe, done func()) {
	passWorkers := func() {
		readUntil := time.Now()
		var once sync.Once
		// Blocked workers are not awaited. Otherwise one would stop the play clock of every room. Their urgent calls stay open, and the
		// reply reports them.
		c.Workers.EachUnlessStuck((*shard.Worker).KeepPrompt, func([]*shard.Worker) {
			once.Do(func() { sched.AfterFunc(0, func() { c.answerClockProbes(probes, readUntil, done) }) })
		})
	}

	if c.opt.AfterInput == nil {
		passWorkers()
		return
	}
	c.opt.AfterInput(func() { sched.AfterFunc(0, passWorkers) })
}

func (c *Core) answerClockProbes(probes map[string]*stoppage.ClockProbe, readUntil time.Time, done func()) {
	defer done()
	var oldestCalls map[string]time.Time
	for topic, probe := range sched.Range(probes) {
		if probe.WantsCalls && oldestCalls == nil {
			oldestCalls = c.Gateway.OldestOpenCalls(func(topic string) bool { return probes[topic] != nil && probes[topic].WantsCalls })
		}

		answer := &stoppage.ClockReply{Node: c.Router.Self(), Number: probe.Number, ReadUntil: c.opt.Clock.Of(readUntil).UnixNano(),
			HasStalled: c.opt.LocalHealth.HasOutage()}
		if at, isOpen := oldestCalls[topic]; isOpen {
			answer.OldestOpenCall = c.opt.Clock.Of(at).UnixNano()
		}
		c.Relays.AnswerClockProbe(probe, answer)
	}
}
