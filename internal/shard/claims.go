package shard

import (
	"sync"
	"sync/atomic"
)

// claims record how far a worker has come in its batch, and let the watchdog stop it between two items.
//
// The worker claims each item with one atomic addition before it handles it. While the worker is stopped, its next claim waits for mu. So
// the holder of mu may read the item that is being handled: its memory is not reused before the next claim. The holder may also change the
// items behind it.
type claims struct {
	// the bits stopped and idle, the number of the batch, and how many of its items were claimed; no two steps have the same value
	at    atomic.Uint64
	mu    sync.Mutex
	batch []item // belongs to the worker, and to the holder of mu while the worker is stopped
	turn  uint64 // number of batches begun; belongs to the worker
}

// Bits of claims.at. The lower 32 bits count the claimed items. The bits between them and idle are the number of the batch.
const (
	stopped   = 1 << 63
	idle      = 1 << 62
	turnShift = 32
	turnMask  = 1<<30 - 1
)

// begin starts a batch of which no item is claimed yet. The worker must have been idle before.
func (c *claims) begin(batch []item) {
	c.batch = batch
	c.turn++
	c.at.Store(c.turn & turnMask << turnShift)
}

// rest marks the worker as idle. If the watchdog has stopped the worker, rest waits until the watchdog is done.
func (c *claims) rest() {
	if c.at.Swap(idle)&stopped != 0 {
		c.mu.Lock()
		defer c.mu.Unlock()
	}
}

// next claims the next item. After the last item it claims a step behind the batch.
func (c *claims) next() {
	if c.at.Add(1)&stopped != 0 {
		c.wait()
	}
}

func (c *claims) wait() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at.And(^uint64(stopped))
}

// stop calls f while the worker is stopped. It returns false, without a call of f, when the worker is idle or has moved on since seen was
// read.
//
// running is the item that the worker handles; it is nil when the worker handles none of the batch. rest are the items that it has not
// begun. f may set items of rest to their zero value, and the worker skips these. f must neither panic nor block.
func (c *claims) stop(seen uint64, f func(running *item, rest []item)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if seen&(stopped|idle) != 0 || !c.at.CompareAndSwap(seen, seen|stopped) {
		return false
	}

	switch n := int(uint32(seen)); {
	case n == 0:
		f(nil, c.batch)
	case n <= len(c.batch):
		f(&c.batch[n-1], c.batch[n:])
	default:
		f(nil, nil)
	}

	c.at.CompareAndSwap(seen|stopped, seen) // when this fails, the worker waits for mu, and clears the bit itself
	return true
}

// step returns the worker's position, to be compared with later ones, and whether the worker is idle.
func (c *claims) step() (at uint64, resting bool) {
	at = c.at.Load() &^ stopped
	return at, at&idle != 0
}
