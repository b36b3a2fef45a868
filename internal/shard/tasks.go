package shard

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/store/state"
)

// Each runs f once on every worker, after everything that this goroutine posted to that worker before. If done is not nil, the worker that
// runs the last f calls it, so it must not block. Workers that have exited are skipped. After Close that is all of them.
func (ws *Workers) Each(f func(w *Worker), done func()) {
	targets := ws.allWorkers()
	finish := countDown(len(targets), done)
	for _, w := range targets {
		w.enqueueTask(f, finish)
	}
}

// OnFirstFree offers f to two random workers, and runs it on the first that gets to it. So no single worker can delay f. If the pool has
// only one shared worker, f runs on the calling goroutine instead.
func (ws *Workers) OnFirstFree(f func()) {
	count := len(ws.workers)
	if count < 2 {
		f()
		return
	}

	var isTaken atomic.Bool
	task := func(*Worker) {
		if !isTaken.Swap(true) {
			f()
		}
	}
	first := sched.Rand().IntN(count)
	ws.workers[first].Later(task)
	ws.workers[(first+1)%count].Later(task)
}

// countDown returns a function whose nth call calls done, unless that is nil.
func countDown(n int, done func()) func() {
	var calls atomic.Int64
	return func() {
		if calls.Add(1) == int64(n) && done != nil {
			done()
		}
	}
}

// enqueueTask runs task on the worker, and then done. If the worker has exited, with all its entities, it only calls done.
func (w *Worker) enqueueTask(task func(w *Worker), done func()) {
	err := w.mailbox.PutAlways(mailboxItem{fn: func(w *Worker) {
		defer done()
		task(w)
	}})
	if err != nil {
		done()
	}
}

// EachUnlessStuck is Each for callers that cannot wait for a blocked worker. It calls done as soon as every worker has run f or is stuck in
// one message (actor.Stuck). done gets the stuck workers. They run f when that message ends, and done is called again each time, until none
// is left.
//
// Calls of done never overlap. They come from a worker's goroutine or from the watchdog's, so done must not block.
func (ws *Workers) EachUnlessStuck(f func(w *Worker), done func(stuck []*Worker)) {
	b := &allWorkersTask{pending: map[*Worker]bool{}, done: done}
	all := ws.allWorkers()
	for _, w := range all {
		b.pending[w] = false
	}

	finish := countDown(len(all), ws.allWorkersTasks.add(b))
	for _, w := range all {
		w.enqueueTask(f, func() {
			finish()
			b.markFinished(w)
		})
	}
}

// runningTasks lists the calls of EachUnlessStuck that are in progress. It is safe for concurrent use.
type runningTasks struct {
	mu     sync.Mutex
	lastID uint64
	byID   map[uint64]*allWorkersTask
}

func (r *runningTasks) add(task *allWorkersTask) (remove func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byID == nil {
		r.byID = map[uint64]*allWorkersTask{}
	}

	r.lastID++
	id := r.lastID
	r.byID[id] = task
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.byID, id)
	}
}

func (r *runningTasks) list() []*allWorkersTask {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(sched.Values(r.byID))
}

// allWorkersTask is one call of EachUnlessStuck that is still in progress.
type allWorkersTask struct {
	done func(stuck []*Worker)

	mu      sync.Mutex       // guards what follows, and is held while done runs
	pending map[*Worker]bool // workers that have not run the function yet; true: the worker is stuck
}

// markFinished records that a worker has run the function, or never will.
func (b *allWorkersTask) markFinished(w *Worker) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.pending, w)
	b.callDoneIfOnlyStuckRemain()
}

// markStuck records that the task should not wait for a worker.
func (b *allWorkersTask) markStuck(w *Worker) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if wasStuck, isPending := b.pending[w]; isPending && !wasStuck {
		b.pending[w] = true
		b.callDoneIfOnlyStuckRemain()
	}
}

func (b *allWorkersTask) callDoneIfOnlyStuckRemain() {
	var stuck []*Worker
	for w, isStuck := range sched.Range(b.pending) {
		if !isStuck {
			return
		}
		stuck = append(stuck, w)
	}
	b.done(stuck)
}

// Later runs f on this worker after the messages that are already queued. Use it to do long work in slices. A worker that is closed does
// not run f.
func (w *Worker) Later(f func(w *Worker)) { _ = w.mailbox.PutAlways(mailboxItem{fn: f}) }

// WithEntity runs f on the worker of a key, after everything that was posted before. e is the entity, or nil when it is not in memory. The
// only error is actor.ErrClosed.
func (ws *Workers) WithEntity(key string, f func(w *Worker, e Entity)) error {
	return ws.enqueueTaskForKey(key, func(w *Worker) {
		if s := w.slots[key]; s != nil {
			w.runAndRestartOnPanic(s, "notice", func() { f(w, s.entity) })
		} else {
			f(w, nil)
		}
	})
}

// enqueueTaskForKey runs task on the worker of a key.
func (ws *Workers) enqueueTaskForKey(key string, task func(w *Worker)) error {
	return ws.withWorkerForKey(key, PartitionOf(key), func(w *Worker) error { return w.mailbox.PutAlways(mailboxItem{fn: task}) })
}

// WithEntitySync is WithEntity, but waits until f has returned. Do not call it from a worker: it would wait for itself.
func (ws *Workers) WithEntitySync(key string, timeout time.Duration, f func(w *Worker, e Entity)) error {
	done := make(chan bool, 1)
	err := ws.WithEntity(key, func(w *Worker, e Entity) {
		ok := false
		defer func() { done <- ok }()
		f(w, e)
		ok = true
	})
	if err != nil {
		return err
	}

	ok, chosen := sched.Select(nil, done, time.After(timeout))
	if chosen == sched.TimedOut {
		return fmt.Errorf("worker of %s did not answer within %v", key, timeout)
	}
	if !ok {
		return fmt.Errorf("worker of %s: %w", key, ErrPanic)
	}
	return nil
}

// ErrPanic reports that the function given to WithEntitySync panicked.
var ErrPanic = errors.New("the function panicked")

// Restore creates the entity of a key from a state. It does nothing when the entity is already in memory.
func (ws *Workers) Restore(key string, s state.Sections) error {
	return ws.WithEntity(key, func(w *Worker, e Entity) {
		if e == nil && w.restoreSavedEntity(key, PartitionOf(key)) == nil {
			w.restoreEntity(key, s)
		}
	})
}

// Activate creates entities from their saved states, as their first message would do. It calls done after the last one.
func (ws *Workers) Activate(keys []string, done func()) {
	if len(keys) == 0 {
		done()
		return
	}

	finish := countDown(len(keys), done)
	for _, key := range keys {
		err := ws.enqueueTaskForKey(key, func(w *Worker) {
			defer finish()
			w.activate(key)
		})
		if err != nil {
			finish()
		}
	}
}

func (w *Worker) activate(key string) {
	if partition := PartitionOf(key); w.slots[key] == nil && w.ownsPartition(partition) && !w.holdIfNeeded(key, partition) {
		w.restoreOrUnreserve(key, partition)
	}
}

// restoreOrUnreserve creates an entity for which no message waits, if it has a saved state.
func (w *Worker) restoreOrUnreserve(key string, partition uint16) {
	if w.restoreSavedEntity(key, partition) == nil && w.pool.opt.Unreserve != nil {
		w.pool.opt.Unreserve(key, partition)
	}
}

// Visit activates an entity as Activate does, and calls f on its worker, unless that fails. If the entity was not in memory before, Visit
// then evicts it. It always calls done at the end. stays means that the entity was activated for f, and cannot be evicted yet.
func (ws *Workers) Visit(key string, f func(w *Worker, wasInMemory bool), done func(stays bool)) {
	err := ws.enqueueTaskForKey(key, func(w *Worker) {
		wasInMemory := w.slots[key] != nil
		defer func() { done(!wasInMemory && w.slots[key] != nil) }()
		w.activate(key)
		if w.slots[key] == nil {
			return
		}

		f(w, wasInMemory)
		if s := w.slots[key]; s != nil && !wasInMemory && w.stillHasLease(0) {
			w.evictEarlyIfPossible(s)
		}
	})
	if err != nil {
		done(false)
	}
}

// EvictEarly evicts the entity of a key, if it is in memory and nothing would be lost. It does not wait for the worker.
func (ws *Workers) EvictEarly(key string) {
	_ = ws.enqueueTaskForKey(key, func(w *Worker) { // after an error, the entity stays until it has been idle for long enough
		if s := w.slots[key]; s != nil && w.stillHasLease(0) {
			w.evictEarlyIfPossible(s)
		}
	})
}

// WithCommittedState calls f on the worker of a key, with the entity's committed state, or with nil if it is not in memory. After Close it
// does nothing.
func (ws *Workers) WithCommittedState(key string, f func(whole *state.Change)) {
	_ = ws.WithEntity(key, func(_ *Worker, e Entity) {
		if c := new(state.Change); e != nil && e.SnapshotCommitted(c) {
			f(c)
		} else {
			f(nil)
		}
	})
}
