package sim

import (
	"fmt"
	"math"
	"slices"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// The bounds of a simulated data lane. The defaults are those of package mesh.
var (
	laneEnvelopes = knob.New("lane: envelopes", 65536, 16)
	laneBytes     = knob.New("lane: bytes", 8<<20, 8<<10)
)

// sizeInLane shrinks a large envelope with its lane. A piece of a snapshot never fills a real one.
func sizeInLane(encoded []byte) int { return min(len(encoded), laneBytes.Value()/8) }

// periodicKinds are what nodes send at a fixed rate.
var periodicKinds = []envelope.Kind{envelope.HealthPing, envelope.HealthReply, envelope.Census, envelope.AuditReport}

// isOverhead reports whether a cluster sends such envelopes whatever the number of its players. A simulated player stands for thousands,
// but partitions and seconds are as many as ever. So these envelopes take no space in a shrunk lane, and no time.
func isOverhead(e *envelope.Envelope) bool {
	isForPartition := e.Kind == envelope.Sync || e.Kind == envelope.Confirm || e.Kind == envelope.Replicate && e.Key == ""
	return isForPartition || slices.Contains(periodicKinds, e.Kind)
}

func (w *world) setBound(b *knob.Bound, value int) {
	b.Override(value, func() { w.reached[b.Name] = true })
}

func (w *world) resetBounds() {
	for _, b := range knob.All() {
		w.setBound(b, b.Default)
	}
}

// shrinkBounds sets a random subset of the bounds to at most eight times their minimum. Call it before the first node starts.
func (w *world) shrinkBounds() {
	share := pick(w.rnd, 0, 0.1, 0.1, 0.3, 0.6)
	for _, b := range knob.All() {
		if w.rnd.Float64() < share {
			w.setBound(b, min(int(float64(b.Min)*math.Pow(8, w.rnd.Float64()*w.rnd.Float64())), b.Default))
			w.logf("bound %q = %d", b.Name, b.Value())
		}
	}
	if w.rnd.IntN(3) == 0 {
		w.memoryLimit = 2 << (20 + w.rnd.IntN(3))
		w.logf("memory limit = %d", w.memoryLimit)
	}
}

// extraCatchUpTime is the time that partitions need to catch up one after the other, as they do if the window of listed keys is tiny.
func (w *world) extraCatchUpTime() time.Duration {
	const turn = 200 * time.Millisecond // the listing, the report and the next table
	isTinyWindow := func(b *knob.Bound) bool {
		return b.Name == "replica: listed keys of a catch-up" && b.Value() < b.Default
	}
	if w.cfg.Store == store.InFiles && slices.ContainsFunc(knob.All(), isTinyWindow) {
		return shard.Partitions * turn
	}
	return 0
}

func memoryLevelName(level budget.Level) string { return fmt.Sprint("memory: level ", int(level)) }

// measureMemory models a node's heap, because the real one is shared by all nodes. Each entity takes a hundredth of the limit, until that
// is tight. The fault "leak" adds to it.
func (n *node) measureMemory() {
	if n.memory == nil {
		return
	}
	entities, _ := n.core.Workers.Entities()
	percent := min(30+entities, 55) + n.gray().leakedPercent
	n.memory.SetUsed(n.w.memoryLimit * uint64(percent) / 100)
	n.w.reached[memoryLevelName(n.memory.OwnLevel())] = true
}

// messageCost returns the CPU time that a node needs to read, handle or relay one message.
func (n *node) messageCost() time.Duration { return n.w.messageCost + n.gray().messageCost }

// useCPU queues one message for the node's only core, and returns when the core will be done with it. A message that arrived during the
// last step may have used the core since then.
func (n *node) useCPU() (doneAt time.Duration) {
	n.busyUntil = max(n.busyUntil, n.w.now()-step) + n.messageCost()
	return n.busyUntil
}

// Work implements sched.Scheduler.
func (s *scheduler) Work() {
	n := s.current
	if n == nil || n.dead {
		return
	}

	n.w.handled++
	n.w.checkProgress()
	if wait := n.useCPU() - n.w.now(); wait > 0 {
		sched.Sleep(wait)
	}
}

// skip lets a long time pass in which no client is connected. Running a day's heartbeats would take minutes, so all nodes are suspended
// instead, and their links stay up. They notice that as a stall, and their timers fire when they continue.
func (w *world) skip(d time.Duration) {
	isInUse := func(l *link) bool { return len(l.ends[0].data)+len(l.ends[1].data) > 0 }
	w.run(time.Second, func() bool { return !slices.ContainsFunc(w.links, isInUse) }) // a probe in flight would make its node look slow

	w.logf("> skip %v", d)
	for _, n := range w.slots {
		n.wakes = w.now() + d
	}
	sched.Sleep(d)
	w.run(time.Second, nil)
}
