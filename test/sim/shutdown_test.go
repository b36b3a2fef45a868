package sim

import (
	"context"
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/cluster/consensus"
)

// The defaults of a real node.
const (
	drainTimeout = time.Minute
	flushTimeout = drainTimeout / 4
)

// shutdown is a node's graceful stop. It takes the steps of package node, and uses only what the node knows.
type shutdown struct {
	ctx   context.Context // ends with the process
	phase shutdownPhase
	began time.Duration
}

type shutdownPhase uint8

const (
	handingOver shutdownPhase = iota
	flushing
	flushed
)

// beginShutdown lets a node exit when it is drained. With isStop the cluster expects it back.
func (n *node) beginShutdown(isStop bool) (isBegun bool) {
	if n.draining {
		return false
	}

	defer n.w.scheduler.enter(n)()
	n.draining = true
	n.shutdown.began = n.w.now()
	n.stepQueuedDrains()
	n.step(consensus.Drain{On: true, IsStop: isStop})
	if n.core.StoreWriter != nil {
		n.core.StoreWriter.WriteWithoutDelay()
	}
	return true
}

// stepQueuedDrains keeps the order of a real node, in which the end of an earlier drain cannot overtake the stop.
func (n *node) stepQueuedDrains() {
	queued := n.events
	n.events = nil
	for _, ev := range queued {
		if _, isDrain := ev.(consensus.Drain); isDrain {
			n.step(ev)
		} else {
			n.events = append(n.events, ev)
		}
	}
}

func (n *node) continueShutdown() {
	s := &n.shutdown
	if s.phase == handingOver && n.isHandoverOver() {
		n.flush()
	}
	if s.phase == flushed {
		n.leaves = n.w.now() + 100*time.Millisecond
		n.step(consensus.Leave{})
		n.w.limitRollbacks(n)
	}
}

// isHandoverOver reports whether the drain is complete, or is given up. A node whose state would be lost gives up too, but nothing is
// promised then, so a simulated one keeps waiting.
func (n *node) isHandoverOver() bool {
	isLast := !slices.ContainsFunc(n.w.nodesExcept(n), func(o *node) bool { return !o.draining })
	isGivenUp := isLast || n.w.now()-n.shutdown.began > drainTimeout
	return n.machine.Status().IsDrainComplete || isGivenUp && n.w.survivesRestart()
}

func (n *node) flush() {
	if n.core.StoreWriter == nil {
		n.shutdown.phase = flushed
		return
	}

	n.shutdown.phase = flushing
	sched.Go(func() {
		ctx, cancel := context.WithTimeout(n.shutdown.ctx, flushTimeout)
		defer cancel()
		if err := n.core.StoreWriter.Flush(ctx); err != nil {
			n.w.logf("%s: %v", n.id.Name, err)
		}
		n.shutdown.phase = flushed
	})
}
