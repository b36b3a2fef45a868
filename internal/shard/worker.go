package shard

import (
	"fmt"
	"maps"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/poison"
	"gamed/internal/store/state"
)

// Worker is one goroutine that runs many entities. Only code that runs on the worker may call its methods: entities, and functions given to
// Each and WithEntity.
type Worker struct {
	// Local is shared by the entities of this worker.
	Local any
	// Thread identifies the worker's goroutine in the node's list of running handlers. After a crash, that list shows which handler caused it.
	Thread poison.Thread

	pool          *Workers
	id            uint64 // unique in the process
	mailbox       *actor.Mailbox[mailboxItem]
	batch         []mailboxItem // the current batch
	begun         int           // how many of its items were begun
	slots         map[string]*entitySlot
	byPartition   partitionIndex
	wakes         wakeHeap
	now           time.Time
	advancedBy    time.Duration // how far AdvanceNow has moved now in the current batch
	running       *entitySlot   // the entity that is running; nil: none
	handlerExited bool          // a handler ended the goroutine with runtime.Goexit: not the worker's fault, so it gets a new goroutine
	entityCount   atomic.Int64  // len(slots)
	dedicatedKey  string        // PerPlayer: the key of its only entity
	parked        leaseWaitQueue
	loads         map[string]*[]mailboxItem // the messages that wait for entities that are being read from the store
	lastSweepAt   time.Time
	mostEntities  int // since the last shrink
	admission     admission

	quarantines actor.Quarantines // entities that panicked, by key
	cursor      batchCursor
	waking      atomic.Pointer[entitySlot] // the entity that is being woken
	isRefusing  atomic.Bool                // callers are told that the worker is busy
	crashes     actor.Quarantine
	restarts    atomic.Uint64
	observation observation           // belongs to the watchdog
	delay       atomic.Pointer[Delay] // the last message that occupied the worker for long; nil: none has
}

// entitySlot is one entity in memory.
type entitySlot struct {
	key        string
	entity     Entity
	lastUsedAt time.Time
	wakeAt     time.Time
	heapIndex  int // position in the wake heap plus one; 0: not in the heap
	partition  uint16
	isRemoved  bool

	isAtRest bool // OnTableChanged returned true, and the entity has not run since

	previous, next *entitySlot // see partitionIndex
}

// String returns the worker's name for operators.
func (w *Worker) String() string { return w.pool.displayName(w) }

// Now returns the time at which the worker took its current batch.
func (w *Worker) Now() time.Time { return w.now }

// dedicatedWorkerBytes is about what a PerPlayer worker takes, with its stack, its mailbox and its Local.
const dedicatedWorkerBytes = 16 << 10

// DedicatedBytes returns the memory that the worker takes for its only entity. It is 0 for a worker that entities share.
func (w *Worker) DedicatedBytes() int {
	if w.dedicatedKey == "" {
		return 0
	}
	return dedicatedWorkerBytes
}

// ReadClock returns the current time, which is later than Now in a long batch. The time of a Stepper stands still.
func (w *Worker) ReadClock() time.Time {
	if w.mailbox == nil {
		return w.now
	}
	return time.Now()
}

// AdvanceNow makes Now return a result of ReadClock for the rest of the batch.
func (w *Worker) AdvanceNow(now time.Time) {
	w.advancedBy += now.Sub(w.now)
	w.now = now
}

// BatchTime is Now without the effect of AdvanceNow. When an entity is woken, only the messages that came before this time are handled. So
// a deadline for a message must be compared with it.
func (w *Worker) BatchTime() time.Time { return w.now.Add(-w.advancedBy) }

// minWakeDelay is the shortest time until a wake-up. Without it, an entity that asks for a time in the past would keep the worker busy
// forever.
const minWakeDelay = time.Millisecond

// WakeAt asks the worker to call Wake on the running entity at this time, but not earlier than a millisecond from now. Of several times
// only the earliest counts. After each Wake the entity has to ask again. WakeAt panics when no entity is running.
func (w *Worker) WakeAt(at time.Time) {
	s := w.running
	if s == nil {
		panic("shard: WakeAt, but no entity is running")
	}
	if s.isRemoved {
		return
	}
	if soonest := w.now.Add(minWakeDelay); at.Before(soonest) && w.mailbox != nil { // a Stepper has no mailbox, and its time stands still
		at = soonest
	}
	w.wakes.schedule(s, at)
}

// maxSweepInterval is how often a worker looks for idle entities, unless they become idle sooner.
const maxSweepInterval = 10 * time.Second

func (w *Worker) idleSweepInterval() time.Duration {
	return min(maxSweepInterval, max(w.pool.opt.IdleTimeout, time.Second))
}

// run handles messages until the mailbox is closed and empty. After a crash of the worker it continues with the rest of the current
// batch.
func (w *Worker) run() {
	alarm := time.NewTimer(maxSweepInterval)
	defer alarm.Stop()

	var waker *actor.PollWaker
	if w.pool.opt.UsesPollWaker && w.dedicatedKey == "" {
		waker = actor.NewPollWaker()
	}
	if waker != nil {
		defer waker.Close()
	}

	var alarmAt, idleSince time.Time
	for ok := true; ok; {
		began := time.Now()
		w.now = began
		w.advancedBy = 0
		if w.handleBatchAndTimers() {
			return
		}

		// Setting a timer may wake another thread. An alarm that fires too early costs only an empty pass.
		if at := w.now.Add(w.timeUntilNextWork()); !alarmAt.After(w.now) || at.Before(alarmAt) {
			alarmAt = at
			alarm.Reset(time.Until(at))
			if waker != nil {
				_ = waker.SetReadDeadline(alarmAt) // if this fails, the file has no poller, and WaitOnPoller does not block
			}
		}

		w.cursor.markIdle()
		slept := began.Sub(idleSince)
		idleSince = time.Now()
		w.pool.opt.LocalHealth.ObserveQueueDelay(idleSince.Sub(began))
		w.admission.finishBatch(idleSince, slept, idleSince.Sub(began))
		if waker != nil && isQuiet(len(w.batch), slept, idleSince.Sub(began)) {
			w.mailbox.WaitOnPoller(waker)
		}

		w.batch, ok = w.mailbox.Take(w.batch, alarm.C)
		w.begun = 0
	}
}

// isQuiet reports whether a worker should wait on its actor.PollWaker. A busy worker should not: the poller is asked only when a thread has
// nothing to do. Neither should one with slow handlers, because no other thread reads the sockets meanwhile.
func isQuiet(messages int, slept, worked time.Duration) bool {
	return messages <= 1 && slept > 2*worked && worked < 300*time.Microsecond
}

// handleBatchAndTimers handles everything that is due now. It returns true when the worker served a single entity and has exited with it.
func (w *Worker) handleBatchAndTimers() (hasEnded bool) {
	w.checkLeaseAndHandleParked()
	w.cursor.beginBatch(w.batch[w.begun:])
	w.cursor.advance()

	for n := w.begun; n < len(w.batch); n++ {
		w.begun = n + 1
		w.handleItem(&w.batch[n], n)
		sched.Work()
		w.cursor.advance() // before the memory of this item is reused
		w.batch[n].freeBuffer()
	}

	if !w.stillHasLease(0) {
		return false
	}
	for s := w.wakes.popDue(w.now); s != nil; s = w.wakes.popDue(w.now) {
		w.runEntityTimers(s)
		w.cursor.advance()
	}
	return w.evictIdle()
}

func (w *Worker) handleItem(it *mailboxItem, indexInBatch int) {
	switch {
	case it.fn != nil:
		w.runTaskCatchingPanic(it.fn)
	case it.buf == nil: // the watchdog has rejected it meanwhile
	case w.stillHasLease(indexInBatch):
		if !w.queueUntilEntityLoaded(it) {
			w.dispatchToEntity(it)
		}
	default:
		w.parkUntilLease(it)
	}
}

// dispatchToEntity lets an entity handle a message. The caller frees the message's memory afterwards.
func (w *Worker) dispatchToEntity(it *mailboxItem) {
	e := &it.env
	if len(w.quarantines) > 0 && w.quarantines.Until(e.Key).After(w.now) {
		w.pool.notifySenderOfRefusal(e, ErrQuarantined)
		return
	}
	if !w.ownsPartition(e.Partition) {
		w.runTaskCatchingPanic(func(*Worker) { w.pool.opt.Reroute(e) })
		return
	}

	s := w.slots[e.Key]
	if s == nil {
		s = w.restoreOrCreateEntity(e)
	}
	if s != nil {
		s.lastUsedAt = w.now
		w.callEntityHandler(s, e)
	}
}

func (w *Worker) ownsPartition(partition uint16) bool {
	return w.pool.opt.Owns == nil || w.pool.opt.Owns(partition)
}

// rerouteToOwner forwards a message to the new owner of a partition that this node has lost.
func (w *Worker) rerouteToOwner(it *mailboxItem) {
	if w.pool.opt.Reroute != nil {
		w.runTaskCatchingPanic(func(*Worker) { w.pool.opt.Reroute(&it.env) })
	}
	it.freeBuffer()
}

// restoreOrCreateEntity creates the entity for the first message of a key. It returns nil when no entity should be created.
func (w *Worker) restoreOrCreateEntity(e *envelope.Envelope) *entitySlot {
	key := strings.Clone(e.Key)
	if s := w.restoreSavedEntity(key, e.Partition); s != nil {
		return s
	}
	return w.createEntity(key)
}

// restoreSavedEntity creates an entity from its saved state. It returns nil when there is none.
func (w *Worker) restoreSavedEntity(key string, partition uint16) *entitySlot {
	if w.pool.opt.TakeSaved == nil {
		return nil
	}

	sections, idle := w.pool.opt.TakeSaved(key, partition)
	if sections == nil {
		return nil
	}

	s := w.restoreEntity(key, sections)
	if s != nil {
		s.lastUsedAt = w.now.Add(-idle) // otherwise no entity would be evicted on a day with many restarts
		// Nodes may have left since the state was saved.
		w.notifyTableChanged(s, w.pool.opt.IsAlive)
	}
	return s
}

// Release drops the entities of partitions that this node no longer owns, and gives the committed state of each to put. The remaining
// entities get OnTableChanged. Entities that wait for no other entity (isAtRest) get it only if the set of nodes has changed: a drain
// produces a dozen tables or more, and to notify all entities of each table would stall the worker for seconds.
func (w *Worker) Release(isOwned func(partition uint16) bool, alive func(NodeID) bool, nodesChanged bool,
	put func(key string, partition uint16, committed *state.Change)) {
	for key, s := range sched.Range(w.slots) {
		w.cursor.markProgress()
		if isOwned(s.partition) {
			if nodesChanged || !s.isAtRest {
				w.notifyTableChanged(s, alive)
			}
			continue
		}
		w.runCatchingPanic(s, "release", func() {
			var c state.Change
			if s.entity.SnapshotCommitted(&c) {
				put(key, s.partition, &c)
			}
			s.entity.OnMoved(w)
		})
		w.removeEntity(s)
	}

	w.rerouteParkedOfLostPartitions(isOwned)
	w.cancelLoadsOfLostPartitions(isOwned)
}

func (w *Worker) notifyTableChanged(s *entitySlot, alive func(NodeID) bool) {
	w.runAndRestartOnPanic(s, "rebase", func() { s.isAtRest = s.entity.OnTableChanged(w, alive) })
}

// createEntity creates an entity. It returns nil when Options.New panicked.
func (w *Worker) createEntity(key string) *entitySlot {
	s := &entitySlot{key: key, partition: PartitionOf(key), lastUsedAt: w.now}
	if !w.runCatchingPanic(s, "new", func() { s.entity = w.pool.opt.New(w, key) }) {
		w.removeEntity(s)
		return nil
	}
	w.slots[key] = s
	w.byPartition.add(s)
	w.mostEntities = max(w.mostEntities, len(w.slots))
	w.entityCount.Store(int64(len(w.slots)))
	return s
}

func (w *Worker) restoreEntity(key string, sections state.Sections) *entitySlot {
	s := w.createEntity(key)
	if s != nil && !w.runCatchingPanic(s, "restore", func() { s.entity.Restore(w, sections) }) {
		w.removeEntity(s)
		return nil
	}
	return s
}

// WithEntity runs f for an entity in memory. This does not count as a message: the entity is still evicted when it has been idle for long
// enough, even if nodes come and go all day.
func (w *Worker) WithEntity(key string, f func(e Entity)) {
	if s := w.slots[key]; s != nil {
		w.runAndRestartOnPanic(s, "notice", func() { f(s.entity) })
	}
}

// Discard drops an entity without asking for its state.
func (w *Worker) Discard(key string) {
	if s := w.slots[key]; s != nil {
		w.runCatchingPanic(s, "discard", func() { s.entity.OnMoved(w) })
		w.removeEntity(s)
	}
}

// MailboxLen returns the number of messages in the worker's mailbox.
func (w *Worker) MailboxLen() int { return w.mailbox.Len() }

// EachEntity calls f for every entity in memory until f returns false. f must not change anything.
func (w *Worker) EachEntity(f func(key string, e Entity) bool) {
	for k, s := range sched.Range(w.slots) {
		w.cursor.markProgress()
		if !f(k, s.entity) {
			return
		}
	}
}

func (w *Worker) removeEntity(s *entitySlot) {
	if !s.isRemoved {
		s.isRemoved = true
		w.wakes.remove(s)
		delete(w.slots, s.key)
		w.byPartition.remove(s)
		w.entityCount.Store(int64(len(w.slots)))
	}
}

// Evict removes the running entity from memory now, as if it had been idle for long enough. The entity must be idle, and must do nothing
// afterwards.
func (w *Worker) Evict() {
	w.running.entity.OnEvicted(w)
	w.removeEvicted(w.running)
}

func (w *Worker) removeEvicted(s *entitySlot) {
	w.removeEntity(s)
	if w.dedicatedKey != "" { // the worker is most of the entity's memory, so evictIdle must end it after this batch
		w.lastSweepAt = time.Time{}
	}
}

// IdleFor returns the time since the running entity's last message.
func (w *Worker) IdleFor() time.Duration { return w.now.Sub(w.running.lastUsedAt) }

// evictIdle removes idle entities from memory. It returns true when the worker served a single entity and has exited with it.
func (w *Worker) evictIdle() (workerHasEnded bool) {
	if w.now.Sub(w.lastSweepAt) < w.idleSweepInterval() {
		return false
	}

	w.lastSweepAt = w.now
	w.quarantines.Prune(w.now)
	for _, s := range sched.Range(w.slots) {
		if w.now.Sub(s.lastUsedAt) > w.pool.opt.IdleTimeout {
			w.evictIfPossible(s, s.entity.CanEvict)
		}
	}
	w.shrinkAfterCrowd()
	return w.dedicatedKey != "" && len(w.slots)+len(w.loads) == 0 && w.pool.stopDedicatedIfIdle(w)
}

// minCrowd is the number of entities from which a shrink is worth its copying.
const minCrowd = 256

// shrinkAfterCrowd frees the maps and buffers that a crowd has grown, once most of it has been evicted. They never shrink by themselves.
func (w *Worker) shrinkAfterCrowd() {
	if w.mostEntities < minCrowd || len(w.slots) > w.mostEntities/8 {
		return
	}

	w.mostEntities = len(w.slots)
	w.slots = maps.Collect(sched.Range(w.slots))
	w.wakes = append(wakeHeap(nil), w.wakes...)
	if shrink := w.pool.opt.ShrinkLocal; shrink != nil {
		shrink(w)
	}
}

// evictIfPossible removes an entity from memory if canEvict allows it. canEvict must change nothing.
func (w *Worker) evictIfPossible(s *entitySlot, canEvict func(*Worker) bool) {
	wasAtRest := s.isAtRest // runCatchingPanic clears it
	w.runCatchingPanic(s, "idle", func() {
		s.isAtRest = wasAtRest
		if canEvict(w) {
			defer w.removeEvicted(s) // even if OnEvicted panics
			s.entity.OnEvicted(w)
		}
	})
}

// EarlyEvicter is an Entity that may be evicted before Options.IdleTimeout, under memory pressure.
type EarlyEvicter interface {
	// CanEvictEarly is CanEvict for an entity that may have had a message a second ago.
	CanEvictEarly(w *Worker) bool
}

// EvictEarly evicts the entities that have been idle for the given time and allow it. It returns their number.
func (w *Worker) EvictEarly(idle time.Duration) (evicted int) {
	if !w.stillHasLease(0) {
		return 0
	}

	before := len(w.slots)
	for _, s := range sched.Range(w.slots) {
		if w.now.Sub(s.lastUsedAt) >= idle {
			w.evictEarlyIfPossible(s)
		}
	}
	return before - len(w.slots)
}

func (w *Worker) evictEarlyIfPossible(s *entitySlot) {
	if e, ok := s.entity.(EarlyEvicter); ok {
		w.evictIfPossible(s, e.CanEvictEarly)
	}
}

// callEntityHandler lets an entity handle a message. It is runAndRestartOnPanic without a closure, because this is the hot path.
func (w *Worker) callEntityHandler(s *entitySlot, e *envelope.Envelope) {
	w.pool.watchdog.alert()
	w.running = s
	s.isAtRest = false
	returned := false
	defer func() {
		w.running = nil
		if returned {
			return
		}
		cause := recover()
		if cause == nil {
			cause = "a handler ended its goroutine"
			w.handlerExited = true
		}
		w.recordPanic(s.key, e.Summary(), len(e.Payload), cause)
		w.restartAfterPanic(s)
		w.pool.notifySenderOfRefusal(e, ErrPanic)
	}()

	s.entity.Handle(w, e)
	returned = true
}

// runAndRestartOnPanic runs f for an entity. If f panics, the entity is replaced: see restartAfterPanic.
func (w *Worker) runAndRestartOnPanic(s *entitySlot, activity string, f func()) {
	if !w.runCatchingPanic(s, activity, f) {
		w.restartAfterPanic(s)
	}
}

// runCatchingPanic runs f for an entity. It returns false when f panicked.
func (w *Worker) runCatchingPanic(s *entitySlot, activity string, f func()) (ok bool) {
	old := w.running
	w.pool.watchdog.alert()
	w.running = s
	s.isAtRest = false

	defer func() {
		w.running = old
		if cause := recover(); cause != nil {
			w.recordPanic(s.key, activity, 0, cause)
		}
	}()

	f()
	return true
}

// runTaskCatchingPanic runs a function that belongs to the worker and to no entity.
func (w *Worker) runTaskCatchingPanic(f func(*Worker)) {
	defer func() {
		if cause := recover(); cause != nil {
			w.pool.reportPanic(actor.DeadLetter{At: w.now, What: "task"}, cause)
		}
	}()
	f(w)
}

// reportPanic reports a panic as a dead letter, with its cause and stack. It must run on the goroutine that panicked.
func (ws *Workers) reportPanic(l actor.DeadLetter, cause any) {
	if ws.opt.Panicked != nil {
		l.Cause = fmt.Sprint(cause)
		l.Stack = string(debug.Stack())
		ws.opt.Panicked(l)
	}
}
