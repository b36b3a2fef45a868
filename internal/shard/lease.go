package shard

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
)

// parking holds a worker's messages while the node has no lease and so must not run entities. The messages keep their order. Tasks are not
// parked.
type parking struct {
	leased bool // whether the node had the lease when it was last checked
	items  []parked
	count  map[string]int // messages per key
}

type parked struct {
	item
	at time.Time
}

// parkedFor is how long a message is parked before its sender is told that there is no owner. parkEvery is how often a worker without a
// lease checks it again. leaseEvery is the number of messages after which the lease is checked again within a batch.
const (
	parkedFor  = 4 * time.Second
	parkEvery  = 20 * time.Millisecond
	leaseEvery = 8
)

// begin checks the lease. When the lease is valid again, it handles the parked messages.
func (w *Worker) begin() {
	lease := w.all.opt.Lease
	w.park.leased = lease == nil || lease(w.now)
	if !w.park.leased {
		w.unparkLate()
		return
	}
	if len(w.park.items) == 0 {
		return
	}

	w.claims.begin(nil)
	defer w.claims.rest()

	for n := range w.park.items {
		if !w.mayAct(n) {
			break
		}
		w.claims.next()
		if it := &w.park.items[n].item; it.buf != nil && !w.awaitsLoad(it) { // nil: the worker died while it handled this message
			b := it.buf
			it.buf = nil
			w.entityMessage(it)
			putBuf(b)
		}
	}
	w.park.tidy()
}

// mayAct reports whether the worker may handle the nth message of a batch now.
func (w *Worker) mayAct(n int) bool {
	if n%leaseEvery == leaseEvery-1 && w.park.leased && w.all.opt.Lease != nil {
		w.park.leased = w.all.opt.Lease(time.Now())
	}
	return w.park.leased
}

// keepBack parks a message. The parking owns its memory from now on.
func (w *Worker) keepBack(it *item) {
	p := &w.park
	if len(p.items) >= actor.PerMailbox || p.count[it.env.Key] >= actor.PerReceiver {
		w.refuse(it, actor.ErrFull)
		return
	}
	if p.count == nil {
		p.count = map[string]int{}
	}

	p.items = append(p.items, parked{*it, w.now})
	p.count[strings.Clone(it.env.Key)]++
	it.buf = nil
}

// tidy forgets the parked messages that have left: they were handled, refused or routed.
func (p *parking) tidy() {
	before := len(p.items)
	p.items = slices.DeleteFunc(p.items, func(it parked) bool { return it.buf == nil })
	if len(p.items) == 0 {
		p.items = nil
		p.count = nil
	} else if len(p.items) < before {
		clear(p.count)
		for i := range p.items {
			p.count[strings.Clone(p.items[i].env.Key)]++
		}
	}
}

// strayParked routes the parked messages of partitions that this node no longer owns. They follow their entities to the new owner.
func (w *Worker) strayParked(mine func(part uint16) bool) {
	for i := range w.park.items {
		if it := &w.park.items[i].item; !mine(it.env.Partition) {
			w.stray(it)
		}
	}
	w.park.tidy()
}

// unparkLate refuses the messages that have been parked for longer than parkedFor. A client's later calls are refused with them.
// Otherwise they would be executed before the client has sent the first one again.
//
// A client's call to a room stays until its sender has given it up, because the later calls may not have arrived yet.
func (w *Worker) unparkLate() {
	items := w.park.items
	if len(items) == 0 || w.now.Sub(items[0].at) <= parkedFor {
		return
	}

	refused := map[string]bool{} // players
	for i := range items {
		it := &items[i]
		limit := parkedFor
		if it.env.Kind == envelope.Call && keptBySender(&it.env) {
			limit = roomCallFor
		}
		isClient := it.env.Kind == envelope.Frames
		if w.now.Sub(it.at) > limit || isClient && refused[it.env.Key] {
			if isClient {
				refused[strings.Clone(it.env.Key)] = true
			}
			w.refuse(&it.item, ErrNoOwner)
		}
	}
	w.park.tidy()
}

// roomCallFor is how long a player's entity keeps a client's call open.
const roomCallFor = 10 * time.Second

func (w *Worker) refuse(it *item, why error) {
	w.all.refuse(&it.env, why)
	it.free()
}

// due returns after what time the worker has to run again if no message arrives.
func (w *Worker) due() time.Duration {
	next := w.sweepPause()
	if len(w.wakes) > 0 {
		next = min(next, time.Until(w.wakes[0].wakeAt))
	}
	if !w.park.leased || len(w.park.items) > 0 {
		return parkEvery
	}
	return max(next, minWake)
}
