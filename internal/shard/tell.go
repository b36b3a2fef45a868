package shard

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/state"
)

// Each runs f once on every worker, after everything that this goroutine posted to that worker before. If done is not nil, the worker that
// runs the last f calls it, so it must not block. Workers that have ended are skipped. After Close that is all of them.
func (ws *Workers) Each(f func(w *Worker), done func()) {
	targets := ws.all()
	finish := countDown(len(targets), done)
	for _, w := range targets {
		w.visit(f, finish)
	}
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

// visit runs f on the worker, and then finish. If the worker has ended, with all its entities, it only calls finish.
func (w *Worker) visit(f func(w *Worker), finish func()) {
	err := w.box.PutAlways(item{fn: func(w *Worker) {
		defer finish()
		f(w)
	}})
	if err != nil {
		finish()
	}
}

// EachFree is Each for callers that cannot wait for a blocked worker. It calls done as soon as every worker has run f or is stuck in one
// message (actor.Stuck). left contains the stuck workers. They run f when that message ends, and done is called again each time, until left
// is empty.
//
// Calls of done never overlap. They come from a worker's goroutine or from the watchdog's, so done must not block.
func (ws *Workers) EachFree(f func(w *Worker), done func(left []*Worker)) {
	s := &survey{open: map[*Worker]bool{}, done: done}
	all := ws.all()
	for _, w := range all {
		s.open[w] = false
	}

	ws.surveys.Store(s, nil)
	finish := countDown(len(all), func() { ws.surveys.Delete(s) })
	for _, w := range all {
		w.visit(f, func() {
			finish()
			s.ran(w)
		})
	}
}

// survey is one call of EachFree that is still in progress.
type survey struct {
	done func(left []*Worker)

	mu   sync.Mutex       // guards what follows, and is held while done runs
	open map[*Worker]bool // workers that have not run the function yet; true: the worker is stuck
}

// ran records that a worker has run the function, or never will.
func (s *survey) ran(w *Worker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, w)
	s.tell()
}

// stuck records that the survey should not wait for a worker.
func (s *survey) stuck(w *Worker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if was, open := s.open[w]; open && !was {
		s.open[w] = true
		s.tell()
	}
}

func (s *survey) tell() {
	var left []*Worker
	for w, stuck := range s.open {
		if !stuck {
			return
		}
		left = append(left, w)
	}
	s.done(left)
}

// Later runs f on this worker after the messages that wait now. Use it to do long work in slices. A worker that is closed does not run f.
func (w *Worker) Later(f func(w *Worker)) { _ = w.box.PutAlways(item{fn: f}) }

// Tell runs f on the worker of a key, after everything that was posted before. e is the entity, or nil when it is not in memory. The only
// error is actor.ErrClosed.
func (ws *Workers) Tell(key string, f func(w *Worker, e Entity)) error {
	return ws.run(key, func(w *Worker) {
		if s := w.slots[key]; s != nil {
			w.enter(s, "notice", func() { f(w, s.entity) })
		} else {
			f(w, nil)
		}
	})
}

// run runs f on the worker of a key.
func (ws *Workers) run(key string, f func(w *Worker)) error {
	return ws.put(key, PartitionOf(key), func(w *Worker) error { return w.box.PutAlways(item{fn: f}) })
}

// Do is Tell, but waits until f has returned. Do not call it from a worker: it would wait for itself.
func (ws *Workers) Do(key string, timeout time.Duration, f func(w *Worker, e Entity)) error {
	done := make(chan bool, 1)
	err := ws.Tell(key, func(w *Worker, e Entity) {
		ok := false
		defer func() { done <- ok }()
		f(w, e)
		ok = true
	})
	if err != nil {
		return err
	}

	select {
	case ok := <-done:
		if !ok {
			return fmt.Errorf("worker of %s: %w", key, ErrPanic)
		}
		return nil
	case <-time.After(timeout):
		return fmt.Errorf("worker of %s did not answer within %v", key, timeout)
	}
}

// ErrPanic reports that the function given to Do panicked.
var ErrPanic = errors.New("the function panicked")

// Restore creates the entity of a key from a state. It does nothing when the entity is already in memory.
func (ws *Workers) Restore(key string, s state.Sections) error {
	return ws.Tell(key, func(w *Worker, e Entity) {
		if e == nil && w.awaken(key, PartitionOf(key)) == nil {
			w.restore(key, s)
		}
	})
}

// Awaken creates entities from their saved states, as their first message would do. It calls done after the last one.
func (ws *Workers) Awaken(keys []string, done func()) {
	if len(keys) == 0 {
		done()
		return
	}

	finish := countDown(len(keys), done)
	for _, key := range keys {
		err := ws.run(key, func(w *Worker) {
			defer finish()
			if part := PartitionOf(key); w.slots[key] == nil && w.owns(part) {
				w.awaken(key, part)
			}
		})
		if err != nil {
			finish()
		}
	}
}

// Committed calls f on the worker of a key, with the entity's committed state, or with nil if it is not in memory. After Close it does
// nothing.
func (ws *Workers) Committed(key string, f func(whole *state.Change)) {
	_ = ws.Tell(key, func(_ *Worker, e Entity) {
		if c := new(state.Change); e != nil && e.Committed(c) {
			f(c)
		} else {
			f(nil)
		}
	})
}
