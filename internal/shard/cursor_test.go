package shard

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A worker handles batch after batch. Meanwhile another goroutine stops it at random moments and takes half of the items behind the present
// one. Every item must be either handled or taken, never both. The race detector checks that the two goroutines never touch the same
// memory.
func TestBatchCursor_HandlesEachItemOnce(t *testing.T) {
	var c batchCursor
	c.markIdle()
	const size = 20
	var rounds, handled, taken, stops atomic.Int64
	var done atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		defer done.Store(true)
		for until := time.Now().Add(20 * time.Second); rounds.Load() < 2000 || stops.Load() < 10 && time.Now().Before(until); rounds.Add(1) {
			batch := make([]mailboxItem, size)
			for i := range batch {
				batch[i].buf = smallBuffers.Get().(*pooledBuffer)
				batch[i].buf.bytes = append(batch[i].buf.bytes[:0], byte(i))
			}

			c.beginBatch(batch)
			c.advance()
			for i := range batch {
				if batch[i].buf != nil {
					handled.Add(1)
				}
				c.advance()
				if i == size/4 && rounds.Load()%8 == 0 {
					runtime.Gosched() // otherwise, with a single processor, the other goroutine would never run in the middle of a batch
				}
				batch[i].freeBuffer()
			}
			c.markIdle()
		}
	})

	wg.Go(func() {
		for !done.Load() {
			at, resting := c.position()
			if resting {
				continue
			}

			c.pauseWorkerAndRun(at, func(running *mailboxItem, rest []mailboxItem) {
				stops.Add(1)
				if running != nil && running.buf != nil && len(running.buf.bytes) != 1 {
					t.Error("the buffer of the running item was reused")
				}
				for i := len(rest) / 2; i < len(rest); i++ {
					if rest[i].buf != nil {
						taken.Add(1)
						rest[i].freeBuffer()
					}
				}
			})
		}
	})

	wg.Wait()
	if got := handled.Load() + taken.Load(); got != rounds.Load()*size || stops.Load() == 0 {
		t.Fatalf("%d handled + %d taken, want %d; %d pauses, want some", handled.Load(), taken.Load(), rounds.Load()*size, stops.Load())
	}
}
