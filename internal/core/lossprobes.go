package core

import (
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
)

// lossProbes takes each resend.LossProbe through the queues in which a message, or its reply, can wait on this node:
//
//	a probe:   all workers → all relays → the outboxes, until the copies have confirmed
//	its reply: all workers → all relays
type lossProbes struct {
	core            *Core
	probes, replies probeQueue[shard.NodeID, *resend.LossProbe]
}

func newLossProbes(c *Core) *lossProbes {
	l := &lossProbes{core: c}
	l.probes.pass = l.passProbes
	l.replies.pass = l.passReplies
	return l
}

func (l *lossProbes) receive(from shard.NodeID, m *resend.LossProbe) {
	if m.IsReply {
		l.replies.add(from, m)
	} else {
		l.probes.add(from, m)
	}
}

// afterQueued calls done on a goroutine of its own.
func (l *lossProbes) afterQueued(done func(shard.Skipped)) {
	c := l.core
	early := c.early.partitions()
	c.Workers.AfterQueued(func(skipped shard.Skipped) {
		skipped.Partitions.AddAll(&early)
		c.Relays.AfterQueued(func() { done(skipped) })
	})
}

func (l *lossProbes) passProbes(probes map[shard.NodeID]*resend.LossProbe, done func()) {
	c := l.core
	l.afterQueued(func(skipped shard.Skipped) {
		l.afterCommit(c.Partitions.Unreplicated(), time.Now().Add(timing.Resend), func(late []replica.Checkpoint) {
			for _, checkpoint := range late {
				skipped.Partitions.Add(checkpoint.Partition())
			}
			for from, probe := range sched.Range(probes) {
				probe.IsReply = true
				probe.Skipped = skipped
				_ = c.Router.ToNode(from, envelope.Pack("", probe)) // its sender repeats it
			}
			done()
		})
	})
}

// afterCommit calls done with the checkpoints that have missed the deadline. A probe skips their partitions, as it does those that wait
// for the store. Otherwise one stuck copy would stop the resends to all partitions of this node.
func (l *lossProbes) afterCommit(pending []replica.Checkpoint, deadline time.Time, done func(late []replica.Checkpoint)) {
	pending = slices.DeleteFunc(pending, replica.Checkpoint.IsSettled)
	if len(pending) == 0 || time.Now().After(deadline) || l.core.closed.Load() {
		done(pending)
		return
	}
	sched.AfterFunc(minPassInterval, func() { l.afterCommit(pending, deadline, done) })
}

func (l *lossProbes) passReplies(replies map[shard.NodeID]*resend.LossProbe, done func()) {
	l.afterQueued(func(shard.Skipped) {
		for from, reply := range sched.Range(replies) {
			l.core.Prober.Returned(from, reply)
		}
		done()
	})
}
