package relay

import (
	"iter"
	"runtime"
	"strings"
	"sync/atomic"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
)

// socketsPerWriter is the number of sockets for which waking another core pays off: about 2 ms of work.
var socketsPerWriter = knob.New("relay: sockets for one writer", 256, 1)

// socketsPerYield is the number of sockets that a goroutine writes to before it yields. A reply may wait that long at each hop.
var socketsPerYield = knob.New("relay: sockets between two yields", 32, 1)

// flushBatch sends a batch to every member. All get the same bytes, except those who must not get some push.
func (r *relayWorker) flushBatch() {
	batch := &r.batch
	rl := batch.relay
	if rl == nil {
		return
	}

	defer batch.reset()
	r.relays.pushes.Add(uint64(len(batch.pushes) * len(rl.members)))
	members := rl.order
	if !batch.isUrgent && !rl.isCorked.Load() {
		members = batch.cork(r.relays.cores)
	}

	writers := countWriters(r.relays.cores, members)
	if writers == 1 {
		batch.writeToMembers(rl.topic, members)
		return
	}
	writeParallel(members, writers, func(chunks iter.Seq[[]*subscriber]) {
		local := *batch
		// pushBatch.framesForMember writes to these buffers, so each goroutine needs its own.
		local.filtered = nil
		local.filteredMarks = nil
		for chunk := range chunks {
			local.writeToMembers(rl.topic, chunk)
		}
	})
}

func countWriters(cores int, members []*subscriber) int {
	if !socketsPerWriter.IsReached(len(members) / 2) {
		return 1
	}
	return min(cores, len(members)/socketsPerWriter.Value())
}

func (batch *pushBatch) writeToMembers(topic string, members []*subscriber) {
	for _, sub := range members {
		if b, marks := batch.framesForMember(topic, sub); len(b) > 0 {
			sub.sendOrHold(b, marks)
		}
		sub.batchStart = 0
		sub.isExcepted = false
	}
}

// writeParallel spreads the writes over several cores, because nearly all the time goes to the kernel. It returns when all are done. So
// each socket gets its pushes in order, and the members need no lock. It begins at a random position, so that nobody is always last.
func writeParallel(members []*subscriber, writers int, write func(chunks iter.Seq[[]*subscriber])) {
	size := socketsPerYield.Clamp(len(members))
	chunks := (len(members) + size - 1) / size
	first := sched.Rand().IntN(chunks)
	var taken atomic.Int64
	take := func(yield func([]*subscriber) bool) {
		for n := int(taken.Add(1)); n <= chunks; n = int(taken.Add(1)) {
			from := (first + n) % chunks * size
			if !yield(members[from:min(from+size, len(members))]) {
				return
			}
			runtime.Gosched() // all cores are busy writing, and the first members' calls are already arriving
		}
	}

	var all sched.WaitGroup
	for range writers {
		all.Go(func() { write(take) })
	}
	all.Wait()
}

// pushToNamedMembers writes a push to the sockets of the members that it names.
func (r *relayWorker) pushToNamedMembers(rl *topicRelay, e *envelope.Envelope) {
	marks := r.namedMark[:0]
	if class, key := e.PushClass(); class != part.ClassKept {
		marks = append(marks, envelope.Mark{End: len(e.Payload), Class: class, Topic: rl.topic, Key: key})
	}
	for name := range strings.SplitSeq(e.Receivers(), " ") {
		if sub := rl.members[name]; sub != nil && name != e.Member() {
			if e.Flags.Has(envelope.FlagPaced) {
				rl.paced.add(sub)
			}
			r.relays.pushes.Add(1)
			sub.sendOrHold(e.Payload, marks)
		}
	}
}
