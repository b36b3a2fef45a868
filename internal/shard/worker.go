package shard

import (
	"fmt"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
)

// Worker is one goroutine that runs many entities. Only code that runs on the worker may call its methods: entities, and functions given to
// Each and Tell.
type Worker struct {
	// Local is shared by the entities of this worker.
	Local any

	all    *Workers
	id     uint64 // unique in the process
	box    *actor.Mailbox[item]
	batch  []item // the current batch
	done   int    // how many of its items were begun
	slots  map[string]*slot
	wakes  wakeHeap
	now    time.Time
	cur    *slot             // the entity that is running; nil: none
	left   bool              // a handler ended the goroutine with runtime.Goexit: not the worker's fault, so it gets a new goroutine
	call   envelope.Envelope // the call being handled, with what is left of its TTL
	count  atomic.Int64      // len(slots)
	ownKey string            // PerPlayer: the key of its only entity
	park   parking
	loads  map[string]*[]item // the messages that wait for entities that are being read from the store
	swept  time.Time

	fallen   map[string]*actor.Quarantine // entities that panicked, by key
	claims   claims
	waking   atomic.Pointer[slot] // the entity that is being woken
	handler  atomic.Pointer[slot] // the entity whose handler was begun last, see Handling
	command  atomic.Uint64
	refusing atomic.Bool // callers are told that the worker is busy
	deaths   actor.Quarantine
	restarts atomic.Uint64
	sight    sight                 // belongs to the watchdog
	delay    atomic.Pointer[Delay] // the last message that occupied the worker for long; nil: none has
}

// slot is one entity in memory.
type slot struct {
	key    string
	entity Entity
	used   time.Time
	wakeAt time.Time
	heap   int // position in the wake heap plus one; 0: not in the heap
	part   uint16
	gone   bool

	isAtRest bool // Rebase has said so, and the entity has not run since
}

// Now returns the time at which the worker took its current batch.
func (w *Worker) Now() time.Time { return w.now }

// minWake is the shortest time until a wake-up. Without it, an entity that asks for a time in the past would keep the worker busy for ever.
const minWake = time.Millisecond

// WakeAt asks the worker to call Wake on the running entity at this time, but not earlier than a millisecond from now. Of several times
// only the earliest counts. After each Wake the entity has to ask again. WakeAt panics when no entity is running.
func (w *Worker) WakeAt(at time.Time) {
	s := w.cur
	if s == nil {
		panic("shard: WakeAt, but no entity is running")
	}
	if s.gone {
		return
	}
	if soonest := w.now.Add(minWake); at.Before(soonest) && w.box != nil { // a Stepper has no mailbox, and its time stands still
		at = soonest
	}
	w.wakes.set(s, at)
}

// sweepEvery is how often a worker looks for idle entities, unless they become idle sooner.
const sweepEvery = 10 * time.Second

func (w *Worker) sweepPause() time.Duration {
	return min(sweepEvery, max(w.all.opt.IdleTimeout, time.Second))
}

// run handles messages until the mailbox is closed and empty. After a death of the worker it continues with the rest of the current
// batch.
func (w *Worker) run() {
	alarm := time.NewTimer(sweepEvery)
	defer alarm.Stop()

	var bell *actor.Bell
	if w.all.opt.Dozes && w.ownKey == "" {
		bell = actor.NewBell()
	}
	if bell != nil {
		defer bell.Close()
	}

	var ringsAt, rested time.Time
	for ok := true; ok; {
		w.now = time.Now()
		if w.round() {
			return
		}

		// Setting a timer may wake another thread. An alarm that rings too early costs only an empty round.
		if at := w.now.Add(w.due()); !ringsAt.After(w.now) || at.Before(ringsAt) {
			ringsAt = at
			alarm.Reset(time.Until(at))
			if bell != nil {
				_ = bell.SetReadDeadline(ringsAt) // without the poller Doze does not wait either
			}
		}

		w.claims.rest()
		slept := w.now.Sub(rested)
		rested = time.Now()
		if bell != nil && isQuiet(len(w.batch), slept, rested.Sub(w.now)) {
			w.box.Doze(bell)
		}

		w.batch, ok = w.box.Take(w.batch, alarm.C)
		w.done = 0
	}
}

// isQuiet reports whether a worker should wait at its bell. A busy worker should not: the poller is asked only when a thread has nothing
// to do. Neither should one with slow handlers, because no other thread reads the sockets meanwhile.
func isQuiet(messages int, slept, worked time.Duration) bool {
	return messages <= 1 && slept > 2*worked && worked < 300*time.Microsecond
}

// round handles everything that is due now. It returns true when the worker served a single entity and has ended with it.
func (w *Worker) round() bool {
	w.begin()
	w.claims.begin(w.batch[w.done:])
	w.claims.next()

	for n := w.done; n < len(w.batch); n++ {
		w.done = n + 1
		w.handle(&w.batch[n], n)
		w.claims.next() // claimed before the memory of this item is reused
		w.batch[n].free()
	}

	if !w.mayAct(0) {
		return false
	}
	for s := w.wakes.due(w.now); s != nil; s = w.wakes.due(w.now) {
		w.wake(s)
		w.claims.next()
	}
	return w.sweep()
}

func (w *Worker) handle(it *item, n int) {
	switch {
	case it.fn != nil:
		w.task(it.fn)
	case it.buf == nil: // the watchdog has refused it meanwhile
	case w.mayAct(n):
		if !w.awaitsLoad(it) {
			w.entityMessage(it)
		}
	default:
		w.keepBack(it)
	}
}

// entityMessage lets an entity handle a message. The caller frees the message's memory afterwards.
func (w *Worker) entityMessage(it *item) {
	e := &it.env
	if e.Kind.IsCall() && e.TTL != 0 {
		w.call = *e // a copy, because the watchdog may be reading the item
		e = &w.call
		if !Resume(e) {
			w.all.refuse(e, ErrLate)
			return
		}
	}

	if len(w.fallen) > 0 && w.bannedUntil(e.Key).After(w.now) {
		w.all.refuse(e, ErrQuarantined)
		return
	}
	if !w.owns(e.Partition) {
		w.task(func(*Worker) { w.all.opt.Stray(e) })
		return
	}

	s := w.slots[e.Key]
	if s == nil {
		s = w.first(e)
	}
	if s != nil {
		s.used = w.now
		w.deliver(s, e)
	}
}

func (w *Worker) owns(part uint16) bool { return w.all.opt.Mine == nil || w.all.opt.Mine(part) }

// stray sends a message after its entity, whose partition this node no longer owns.
func (w *Worker) stray(it *item) {
	if w.all.opt.Stray != nil {
		Resume(&it.env)
		w.task(func(*Worker) { w.all.opt.Stray(&it.env) })
	}
	it.free()
}

// first creates the entity for the first message of a key. It returns nil when no entity should be created.
func (w *Worker) first(e *envelope.Envelope) *slot {
	key := strings.Clone(e.Key)
	if s := w.awaken(key, e.Partition); s != nil {
		return s
	}
	return w.open(key)
}

// awaken creates an entity from its saved state. It returns nil when there is none.
func (w *Worker) awaken(key string, part uint16) *slot {
	if w.all.opt.Saved == nil {
		return nil
	}

	sections, idle := w.all.opt.Saved(key, part)
	if sections == nil {
		return nil
	}

	s := w.restore(key, sections)
	if s != nil {
		s.used = w.now.Add(-idle) // otherwise no entity would leave memory on a day with many restarts
		// Nodes may have left since the state was saved.
		w.rebase(s, w.all.opt.Alive)
	}
	return s
}

// Release drops the entities of partitions that this node no longer owns, and gives the committed state of each to put. The
// remaining entities learn with Rebase that there is a new table. Those at rest only do if it has other nodes: a drain makes a dozen
// tables or more, and to tell each to all entities would stall the worker for seconds.
func (w *Worker) Release(mine func(part uint16) bool, alive func(NodeID) bool, hasOtherNodes bool,
	put func(key string, part uint16, committed *state.Change)) {
	for key, s := range w.slots {
		if mine(s.part) {
			if hasOtherNodes || !s.isAtRest {
				w.rebase(s, alive)
			}
			continue
		}
		w.guard(s, "release", func() {
			var c state.Change
			if s.entity.Committed(&c) {
				put(key, s.part, &c)
			}
			s.entity.Moved(w)
		})
		w.remove(s)
	}

	w.strayParked(mine)
	w.strayLoading(mine)
}

func (w *Worker) rebase(s *slot, alive func(NodeID) bool) {
	w.enter(s, "rebase", func() { s.isAtRest = s.entity.Rebase(w, alive) })
}

// open creates an entity. It returns nil when Options.New panicked.
func (w *Worker) open(key string) *slot {
	s := &slot{key: key, part: PartitionOf(key), used: w.now}
	if !w.guard(s, "new", func() { s.entity = w.all.opt.New(w, key) }) {
		w.remove(s)
		return nil
	}
	w.slots[key] = s
	w.count.Store(int64(len(w.slots)))
	return s
}

func (w *Worker) restore(key string, sections state.Sections) *slot {
	w.command.Store(0)
	s := w.open(key)
	if s != nil && !w.guard(s, "restore", func() { s.entity.Restore(w, sections) }) {
		w.remove(s)
		return nil
	}
	return s
}

// With runs f for an entity in memory. This does not count as a message: the entity still leaves memory when it has been idle for long
// enough, even if nodes come and go all day.
func (w *Worker) With(key string, f func(e Entity)) {
	if s := w.slots[key]; s != nil {
		w.enter(s, "notice", func() { f(s.entity) })
	}
}

// Discard drops an entity without asking for its state.
func (w *Worker) Discard(key string) {
	if s := w.slots[key]; s != nil {
		w.guard(s, "discard", func() { s.entity.Moved(w) })
		w.remove(s)
	}
}

// Waiting returns the number of messages in the worker's mailbox.
func (w *Worker) Waiting() int { return w.box.Len() }

// EachEntity calls f for every entity in memory until f returns false. f must not change anything.
func (w *Worker) EachEntity(f func(key string, e Entity) bool) {
	for k, s := range w.slots {
		if !f(k, s.entity) {
			return
		}
	}
}

func (w *Worker) remove(s *slot) {
	if !s.gone {
		s.gone = true
		w.wakes.remove(s)
		delete(w.slots, s.key)
		w.count.Store(int64(len(w.slots)))
	}
}

// sweep removes idle entities from memory. It returns true when the worker served a single entity and has ended with it.
func (w *Worker) sweep() bool {
	if w.now.Sub(w.swept) < w.sweepPause() {
		return false
	}

	w.swept = w.now
	w.pardon()
	for _, s := range w.slots {
		if w.now.Sub(s.used) <= w.all.opt.IdleTimeout {
			continue
		}
		wasAtRest := s.isAtRest // guard clears it, but Idle only looks
		w.guard(s, "idle", func() {
			s.isAtRest = wasAtRest
			if s.entity.Idle(w) {
				defer w.remove(s) // also if Left panics
				s.entity.Left(w)
			}
		})
	}
	return w.ownKey != "" && len(w.slots)+len(w.loads) == 0 && w.all.retire(w)
}

// deliver lets an entity handle a message. It is enter without a closure, because this is the hot path.
func (w *Worker) deliver(s *slot, e *envelope.Envelope) {
	w.cur = s
	s.isAtRest = false
	returned := false
	defer func() {
		w.cur = nil
		if returned {
			return
		}
		cause := recover()
		if cause == nil {
			cause = "a handler ended its goroutine"
			w.left = true
		}
		w.fell(s.key, fmt.Sprintf("%v %s %s", e.Kind, e.Topic, e.Event), len(e.Payload), cause)
		w.revive(s)
		w.all.refuse(e, ErrPanic)
	}()

	s.entity.Handle(w, e)
	returned = true
}

// enter runs f for an entity. If f panics, the entity is replaced: see revive.
func (w *Worker) enter(s *slot, what string, f func()) {
	if !w.guard(s, what, f) {
		w.revive(s)
	}
}

// guard runs f for an entity. It returns false when f panicked.
func (w *Worker) guard(s *slot, what string, f func()) (ok bool) {
	old := w.cur
	w.cur = s
	s.isAtRest = false

	defer func() {
		w.cur = old
		if cause := recover(); cause != nil {
			w.fell(s.key, what, 0, cause)
		}
	}()

	f()
	return true
}

// task runs a function that belongs to the worker and to no entity.
func (w *Worker) task(f func(*Worker)) {
	defer func() {
		if cause := recover(); cause != nil {
			w.all.dead(actor.DeadLetter{At: w.now, What: "task"}, cause)
		}
	}()
	f(w)
}

// dead reports a panic as a dead letter, with its cause and stack. It must run on the goroutine that panicked.
func (ws *Workers) dead(l actor.DeadLetter, cause any) {
	if ws.opt.Panicked != nil {
		l.Cause, l.Stack = fmt.Sprint(cause), string(debug.Stack())
		ws.opt.Panicked(l)
	}
}
