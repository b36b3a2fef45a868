package shard

import (
	"sync"
	"sync/atomic"
)

// batchCursor records a worker's progress through its batch, and lets the watchdog stop it between two items.
//
// The worker advances it with one atomic addition before it handles an item. While the worker is stopped, its next advance waits for mu. So
// the holder of mu may read the item that is being handled: its memory is not reused before the next advance. The holder may also change
// the items after it.
type batchCursor struct {
	// state packs stoppedBit, idleBit, batchNumber, and how many items of the batch were begun. No two steps have the same value.
	state       atomic.Uint64
	mu          sync.Mutex
	batch       []mailboxItem // belongs to the worker, and to the holder of mu while the worker is stopped
	batchNumber uint64        // counts the calls of beginBatch and markProgress; belongs to the worker
}

// Bits of batchCursor.state. The lower 32 bits count the begun items. The bits between them and idleBit are batchNumber.
const (
	stoppedBit = 1 << 63
	idleBit    = 1 << 62
	batchShift = 32
	batchMask  = 1<<30 - 1
)

// beginBatch starts a batch of which no item is begun yet. The worker must have been idle before.
func (c *batchCursor) beginBatch(batch []mailboxItem) {
	c.batch = batch
	c.batchNumber++
	c.state.Store(c.batchNumber & batchMask << batchShift)
}

// markIdle marks the worker as idle. If the watchdog has stopped the worker, markIdle waits until the watchdog is done.
func (c *batchCursor) markIdle() {
	if c.state.Swap(idleBit)&stoppedBit != 0 {
		c.mu.Lock()
		defer c.mu.Unlock()
	}
}

// advance moves to the next item. After the last item it moves one step past the batch.
func (c *batchCursor) advance() {
	if c.state.Add(1)&stoppedBit != 0 {
		c.waitWhileWatchdogInspects()
	}
}

// markProgress changes the position without leaving the item. A task that visits all entities may take seconds on a busy node, and the
// watchdog must not take it for one handler that is stuck.
func (c *batchCursor) markProgress() {
	before := c.state.Load() >> batchShift & batchMask
	c.batchNumber++
	if c.state.Add((c.batchNumber&batchMask-before)<<batchShift)&stoppedBit != 0 {
		c.waitWhileWatchdogInspects()
	}
}

func (c *batchCursor) waitWhileWatchdogInspects() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.And(^uint64(stoppedBit))
}

// pauseWorkerAndRun calls f while the worker is stopped. It returns false, without a call of f, when the worker is idle or has moved on
// since seenPosition was read.
//
// running is the item that the worker handles; it is nil when the worker handles none of the batch. rest are the items that it has not
// begun. f may set items of rest to their zero value, and the worker skips these. f must neither panic nor block.
func (c *batchCursor) pauseWorkerAndRun(seenPosition uint64, f func(running *mailboxItem, rest []mailboxItem)) (wasCalled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if seenPosition&(stoppedBit|idleBit) != 0 || !c.state.CompareAndSwap(seenPosition, seenPosition|stoppedBit) {
		return false
	}

	switch n := int(uint32(seenPosition)); {
	case n == 0:
		f(nil, c.batch)
	case n <= len(c.batch):
		f(&c.batch[n-1], c.batch[n:])
	default:
		f(nil, nil)
	}

	c.state.CompareAndSwap(seenPosition|stoppedBit, seenPosition) // when this fails, the worker waits for mu, and clears the bit itself
	return true
}

// position returns the worker's position, to be compared with later ones, and whether the worker is idle.
func (c *batchCursor) position() (position uint64, isIdle bool) {
	position = c.state.Load() &^ stoppedBit
	return position, position&idleBit != 0
}
