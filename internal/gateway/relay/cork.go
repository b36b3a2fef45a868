package relay

import (
	"bytes"
	"iter"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
)

// corkTimeout leaves room for awaitEndOfBurst within the 0.3 s that games are promised. So it needs an exact timer, not a periodic tick.
const corkTimeout = 250 * time.Millisecond

// cork gives one copy of a batch to all sockets that can hold it. It returns the other members.
func (batch *pushBatch) cork(cores int) (others []*subscriber) {
	rl := batch.relay
	now := time.Now()
	frames := new(bytes.Clone(batch.bytes))
	corked := make([]*subscriber, 0, len(rl.order)) // a member who leaves meanwhile must get the batch too
	for _, sub := range rl.order {
		if sub.held == nil && batch.isWhollyFor(sub) && sub.sink.Cork(now, frames) {
			corked = append(corked, sub)
		} else {
			others = append(others, sub)
		}
	}

	if len(corked) == 0 {
		return others
	}

	// The timeout runs beside the relay's goroutine, so that neither waits for the other's writes. Each socket keeps the order by itself.
	rl.isCorked.Store(true)
	sched.AfterFunc(corkTimeout-time.Since(now), func() {
		writeParallel(corked, countWriters(cores, corked), uncork)
		rl.isCorked.Store(false)
	})
	return others
}

func uncork(chunks iter.Seq[[]*subscriber]) {
	for chunk := range chunks {
		for _, sub := range chunk {
			sub.sink.Uncork()
		}
	}
}

func areAllCorked(e *envelope.Envelope) bool {
	for push := range e.Pushes {
		if !push.IsCorked() {
			return false
		}
	}
	return true
}
