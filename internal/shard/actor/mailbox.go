// Package actor provides the building blocks of an entity: a bounded mailbox, calls with deadlines, timers, and quarantine after repeated
// panics. It is independent of games and of the network.
//
//	box.Put(message, hash)                 // a sender; ErrFull at once when 1,024 messages wait for this receiver
//	batch, ok := box.Take(batch, alarm)    // the worker: all queued items, in order
//	ref, ok := calls.Add(value, deadline)  // the entity calls another one; the reply carries ref
//	value, ok := calls.Take(ref)           // the reply arrived
//	if quarantine.RecordPanic(now) { ... } // the fifth panic within 10 s: the entity pauses
//
// A [Mailbox] and [DeadLetters] are safe for concurrent use. [Calls], [Timers] and a [Quarantine] belong to one entity, and thereby to one
// goroutine. They have no clock; the caller gives them the time. Only Mailbox.Take blocks.
package actor

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
)

// ErrFull is returned by Put if the mailbox, or the receiver's share of it, is full. Put never blocks.
var ErrFull = errors.New("mailbox full")

// ErrClosed is returned by Put after Close.
var ErrClosed = errors.New("mailbox closed")

// PerMailbox limits the items that wait for all receivers of one worker.
var PerMailbox = knob.New("mailbox: all messages", 1<<17, 16)

// PerReceiver limits the items that wait for one receiver.
var PerReceiver = knob.New("mailbox: messages for one entity", 1024, 4)

// sharedCounters is the number of counters in a mailbox for many receivers. If the hashes of two receivers fall on the same counter, they
// share one quota of PerReceiver.
const sharedCounters = 4096

// uncounted marks an item of PutAlways, which does not count for any receiver.
const uncounted = ^uint16(0)

// Mailbox is a bounded multi-producer, single-consumer queue. It preserves the order of each sender, and hands out a batch at a time. Use
// NewMailbox; the zero value does not work.
type Mailbox[T any] struct {
	// Quota limits the items for one receiver. It is PerReceiver, unless it is replaced before the first use.
	Quota *knob.Bound

	ready       chan struct{}             // has one token while items wait
	waker       atomic.Pointer[PollWaker] // set during WaitOnPoller
	urgentBytes atomic.Int64              // offered to PutUrgent since the last Take

	mu                sync.Mutex // guards what follows
	items             []T
	hashes            []uint16
	closed            bool
	smallBatches      int      // the number of small batches in a row
	waiting           []uint16 // by counter: the number of items in items and in the batch that was handed out
	taken             []uint16 // the hashes of the batch that was handed out
	bytes, takenBytes int      // of items, and of the batch that was handed out; see PutSized
}

// NewMailbox makes an empty mailbox for many receivers.
func NewMailbox[T any]() *Mailbox[T] { return newMailbox[T](sharedCounters) }

// NewPrivateMailbox makes an empty mailbox for one receiver. It needs 8 KiB less than one for many.
func NewPrivateMailbox[T any]() *Mailbox[T] { return newMailbox[T](1) }

func newMailbox[T any](counters int) *Mailbox[T] {
	return &Mailbox[T]{Quota: PerReceiver, ready: make(chan struct{}, 1), waiting: make([]uint16, counters)}
}

// Put appends an item for the receiver with this hash. It returns ErrFull or ErrClosed if it did not. An item counts for its receiver
// until the batch that it was handed out in is given back to Take.
func (m *Mailbox[T]) Put(item T, hash uint64) error {
	return m.PutSized(item, hash, 0, math.MaxInt)
}

// A mailbox over its byte limit accepts only small items, and only for receivers with few queued items.
const (
	smallItemBytes = 2 << 10
	fewItems       = 4
)

// PutSized is Put for an item of the given size. If the mailbox holds more than maxBytes, it accepts only items of up to smallItemBytes,
// and only for receivers with fewer than fewItems queued. So the receivers that fill it do not lock out the others.
func (m *Mailbox[T]) PutSized(item T, hash uint64, bytes, maxBytes int) error {
	return m.enqueue(&item, uint16(hash%uint64(len(m.waiting))), bytes, maxBytes)
}

// PutAlways appends an item even if the mailbox is full. It is for the few items that a node sends to itself. It can only return
// ErrClosed.
func (m *Mailbox[T]) PutAlways(item T) error { return m.enqueue(&item, uncounted, 0, 0) }

// PutUrgent appends an item regardless of the quotas of PutSized. Urgent items have maxBytes of their own in each batch.
func (m *Mailbox[T]) PutUrgent(item T, bytes, maxBytes int) error {
	if m.urgentBytes.Add(int64(bytes)) > int64(maxBytes) {
		return ErrFull
	}
	return m.enqueue(&item, uncounted, 0, 0)
}

func (m *Mailbox[T]) enqueue(item *T, quotaIndex uint16, bytes, maxBytes int) error {
	m.mu.Lock()
	switch {
	case m.closed:
		m.mu.Unlock()
		return ErrClosed
	case quotaIndex == uncounted:
	case m.Quota.IsReached(int(m.waiting[quotaIndex])) || PerMailbox.IsReached(len(m.items)):
		m.mu.Unlock()
		return ErrFull
	case m.bytes+m.takenBytes > maxBytes && (bytes > smallItemBytes || m.waiting[quotaIndex] >= fewItems):
		m.mu.Unlock()
		return ErrFull
	default:
		m.waiting[quotaIndex]++
	}

	m.bytes += bytes
	m.items = append(m.items, *item)
	m.hashes = append(m.hashes, quotaIndex)
	isFirst := len(m.items) == 1
	m.mu.Unlock()

	if isFirst {
		m.wakeConsumer()
	}
	return nil
}

func (m *Mailbox[T]) wakeConsumer() {
	if waker := m.waker.Load(); waker != nil {
		waker.wake()
	}
	select {
	case m.ready <- struct{}{}:
	default:
	}
}

// WaitOnPoller blocks until there are items, the mailbox is closed, or the waker's read deadline has passed. It may return earlier. Only
// the goroutine that calls Take may call it.
func (m *Mailbox[T]) WaitOnPoller(waker *PollWaker) {
	m.waker.Store(waker)
	defer m.waker.Store(nil)
	m.mu.Lock()
	m.releaseQuotaOfLastBatch()
	isEmpty := len(m.items) == 0 && !m.closed
	m.mu.Unlock()
	if isEmpty {
		waker.wait()
	}
}

const (
	maxSpare        = 8192 // the longest batch, in items, whose memory is reused
	smallBatch      = 64   // after maxSmallBatches batches that were no longer, the memory of a burst is freed
	maxSmallBatches = 1024
)

// Take waits until there are items, alarm fires, or the mailbox is closed. It returns all queued items, which may be none. spare is the
// previous batch: its memory is reused, and its items no longer count for their receivers. ok is false if the mailbox is closed and empty.
// Only one goroutine may call Take.
func (m *Mailbox[T]) Take(spare []T, alarm <-chan time.Time) (batch []T, ok bool) {
	m.mu.Lock()
	m.releaseQuotaOfLastBatch()
	if len(m.items) == 0 && !m.closed {
		m.mu.Unlock()
		sched.Await(nil, m.ready, alarm)
		m.mu.Lock()
	}

	clear(spare)
	m.smallBatches++
	if len(spare) > smallBatch {
		m.smallBatches = 0
	}
	if cap(spare) > maxSpare || cap(spare) > 2*smallBatch && m.smallBatches > maxSmallBatches {
		spare = nil
	}

	batch = m.items
	m.items = spare[:0]
	m.taken, m.hashes = m.hashes, m.taken
	m.takenBytes = m.bytes
	m.bytes = 0
	m.urgentBytes.Store(0)
	ok = len(batch) > 0 || !m.closed
	m.mu.Unlock()
	return batch, ok
}

// releaseQuotaOfLastBatch stops counting the last batch for its receivers. The caller holds the lock.
func (m *Mailbox[T]) releaseQuotaOfLastBatch() {
	for _, b := range m.taken {
		if b != uncounted {
			m.waiting[b]--
		}
	}
	m.taken = m.taken[:0]
	m.takenBytes = 0
	if cap(m.taken) > maxSpare {
		m.taken = nil
	}
}

// Remove removes the waiting items that pick selects, and returns them in their order. They no longer count for their receivers. pick is
// called with the lock held.
func (m *Mailbox[T]) Remove(pick func(item *T) bool) (removed []T) {
	m.mu.Lock()
	defer m.mu.Unlock()

	kept := 0
	for i := range m.items {
		if pick(&m.items[i]) {
			removed = append(removed, m.items[i])
			if b := m.hashes[i]; b != uncounted {
				m.waiting[b]--
			}
			continue
		}
		m.items[kept] = m.items[i]
		m.hashes[kept] = m.hashes[i]
		kept++
	}

	clear(m.items[kept:])
	m.items = m.items[:kept]
	m.hashes = m.hashes[:kept]
	return removed
}

// Len returns the number of waiting items.
func (m *Mailbox[T]) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.items)
}

// Close makes Put reject further items. Take still returns the queued ones.
func (m *Mailbox[T]) Close() {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	m.wakeConsumer()
}

// CloseIfEmpty closes the mailbox if nothing waits, and returns true. Otherwise it changes nothing and returns false. So no item that Put
// accepted is lost.
func (m *Mailbox[T]) CloseIfEmpty() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.items) > 0 {
		return false
	}
	m.closed = true
	m.wakeConsumer() // never blocks
	return true
}
