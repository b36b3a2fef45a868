package shard

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
)

// leaseWaitQueue holds a worker's messages while the node has no lease and so must not run entities. The messages keep their order. Tasks
// are not parked.
type leaseWaitQueue struct {
	hasLease   bool // whether the node had the lease when it was last checked
	items      []parkedMessage
	countByKey map[string]int
}

type parkedMessage struct {
	mailboxItem
	parkedAt time.Time
}

// leaseRetryInterval is how often a worker
// without a lease checks it again. messagesPerLeaseCheck is the number of messages after which the lease is checked again within a batch.
const (
	leaseRetryInterval    = 20 * time.Millisecond
	messagesPerLeaseCheck = 8
)

// checkLeaseAndHandleParked checks the lease. When the lease is valid again, it handles the parked messages.
func (w *Worker) checkLeaseAndHandleParked() {
	lease := w.pool.opt.HasLease
	w.parked.hasLease = lease == nil || lease(w.now)
	if !w.parked.hasLease {
		w.refuseExpiredLeaseWaiters()
		return
	}
	if len(w.parked.items) == 0 {
		return
	}

	w.cursor.beginBatch(nil)
	defer w.cursor.markIdle()

	for n := range w.parked.items {
		if !w.stillHasLease(n) {
			break
		}
		w.cursor.advance()
		// buf is nil if the worker died while it handled this message.
		if it := &w.parked.items[n].mailboxItem; it.buf != nil && !w.queueUntilEntityLoaded(it) {
			b := it.buf
			it.buf = nil
			w.dispatchToEntity(it)
			recycleBuffer(b)
		}
	}
	w.parked.removeFinishedMessages()
}

// stillHasLease reports whether the worker may handle this message of a batch now. It checks the lease again every few messages.
func (w *Worker) stillHasLease(indexInBatch int) bool {
	if indexInBatch%messagesPerLeaseCheck == messagesPerLeaseCheck-1 && w.parked.hasLease && w.pool.opt.HasLease != nil {
		w.parked.hasLease = w.pool.opt.HasLease(time.Now())
	}
	return w.parked.hasLease
}

// parkUntilLease parks a message. The parked queue owns its memory from now on.
func (w *Worker) parkUntilLease(it *mailboxItem) {
	p := &w.parked
	if actor.PerMailbox.IsReached(len(p.items)) || actor.PerReceiver.IsReached(p.countByKey[it.env.Key]) {
		w.refuseAndFree(it, actor.ErrFull)
		return
	}
	if p.countByKey == nil {
		p.countByKey = map[string]int{}
	}

	p.items = append(p.items, parkedMessage{*it, w.now})
	p.countByKey[strings.Clone(it.env.Key)]++
	it.buf = nil
}

// removeFinishedMessages removes the parked messages that have left: they were handled, rejected or routed.
func (p *leaseWaitQueue) removeFinishedMessages() {
	before := len(p.items)
	p.items = slices.DeleteFunc(p.items, func(it parkedMessage) bool { return it.buf == nil })
	if len(p.items) == 0 {
		p.items = nil
		p.countByKey = nil
	} else if len(p.items) < before {
		clear(p.countByKey)
		for i := range p.items {
			p.countByKey[strings.Clone(p.items[i].env.Key)]++
		}
	}
}

// rerouteParkedOfLostPartitions routes the parked messages of partitions that this node no longer owns. They follow their entities to the
// new owner.
func (w *Worker) rerouteParkedOfLostPartitions(isOwned func(partition uint16) bool) {
	for i := range w.parked.items {
		if it := &w.parked.items[i].mailboxItem; !isOwned(it.env.Partition) {
			w.rerouteToOwner(it)
		}
	}
	w.parked.removeFinishedMessages()
}

// refuseExpiredLeaseWaiters rejects the messages that have been parked for longer than timing.CallWithoutOwner. A client's later calls are
// rejected with them. Otherwise they would be executed before the client has retried the first one.
//
// A call from another entity stays parked for longer, because its sender keeps sending later calls until it learns of the rejection.
func (w *Worker) refuseExpiredLeaseWaiters() {
	items := w.parked.items
	if len(items) == 0 || w.now.Sub(items[0].parkedAt) <= timing.CallWithoutOwner {
		return
	}

	refused := map[string]bool{} // players
	for i := range items {
		it := &items[i]
		limit := timing.CallWithoutOwner
		if it.env.Kind == envelope.Call {
			limit = timing.CallTimeout
		}
		isClient := it.env.Kind == envelope.Frames
		if w.now.Sub(it.parkedAt) > limit || isClient && refused[it.env.Key] {
			if isClient {
				refused[strings.Clone(it.env.Key)] = true
			}
			w.refuseAndFree(&it.mailboxItem, ErrNoOwner)
		}
	}
	w.parked.removeFinishedMessages()
}

func (w *Worker) refuseAndFree(it *mailboxItem, reason error) {
	w.pool.notifySenderOfRefusal(&it.env, reason)
	it.freeBuffer()
}

// timeUntilNextWork returns how long the worker may sleep if no message arrives.
func (w *Worker) timeUntilNextWork() time.Duration {
	next := w.idleSweepInterval()
	if len(w.wakes) > 0 {
		next = min(next, time.Until(w.wakes[0].wakeAt))
	}
	if !w.parked.hasLease || len(w.parked.items) > 0 {
		return leaseRetryInterval
	}
	return max(next, minWakeDelay)
}
