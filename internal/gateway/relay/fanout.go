package relay

import (
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"gamed/internal/envelope"
	"gamed/internal/part"
)

const (
	fanLane  = 256 // a further core is worth waking for so many sockets: two milliseconds of work or so
	fanChunk = 32  // sockets that a goroutine writes to before it lets others run. An answer waits for one chunk at each of its hops
)

// write sends a group to every member. All get the same bytes, except those who must not get some piece.
func (r *writer) write(rl *relay, g *group) {
	defer g.reset()
	if len(g.bytes) == 0 {
		return
	}
	r.all.pushes.Add(uint64(len(g.pieces) * len(rl.members)))
	if lanes := min(r.all.cores, len(rl.members)/fanLane); lanes > 1 {
		g.writeParallel(rl, lanes)
	} else {
		g.writeTo(rl.topic, rl.order)
	}
}

func (g *group) writeTo(topic string, members []*attached) {
	for _, a := range members {
		if b, marks := g.of(topic, a.name, a.from); len(b) > 0 {
			a.push(b, marks)
		}
	}
}

// writeParallel spreads the writes over several cores, because nearly all the time goes to the kernel. It returns when all are done. So
// each socket gets its pushes in order, and the members need no lock. It begins at a random place, so that nobody is always last.
func (g *group) writeParallel(rl *relay, lanes int) {
	chunks := (len(rl.order) + fanChunk - 1) / fanChunk
	first := rand.N(chunks)
	var taken atomic.Int64
	var all sync.WaitGroup
	for range lanes {
		all.Go(func() {
			lane := *g
			// group.of writes to these
			lane.own = nil
			lane.ownMark = nil
			for n := int(taken.Add(1)); n <= chunks; n = int(taken.Add(1)) {
				from := (first + n) % chunks * fanChunk
				lane.writeTo(rl.topic, rl.order[from:min(from+fanChunk, len(rl.order))])
				runtime.Gosched() // all cores write, and the first members answer already
			}
		})
	}
	all.Wait()
}

// pushToNamed writes a push to the sockets of the members that it names.
func (r *writer) pushToNamed(rl *relay, e *envelope.Envelope) {
	marks := r.namedMark[:0]
	if class, key := e.PushClass(); class != part.ClassKept {
		marks = append(marks, envelope.Mark{End: len(e.Payload), Class: class, Topic: rl.topic, Key: key})
	}
	for name := range strings.SplitSeq(e.Receivers(), " ") {
		if a := rl.members[name]; a != nil && name != e.Member() {
			r.all.pushes.Add(1)
			a.push(e.Payload, marks)
		}
	}
}
