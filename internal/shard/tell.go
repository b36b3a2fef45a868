package shard

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/state"
)

// Each runs f once on every worker, after everything that this goroutine posted to that worker before. If done is not nil, the worker that
// runs the last f calls it, so it must not block. Workers that have ended are skipped. After Close that is all of them.
func (ws *Workers) Each(f func(w *Worker), done func()) {
	targets := ws.all()
	var left atomic.Int64
	left.Store(int64(len(targets)))
	finish := func() {
		if left.Add(-1) == 0 && done != nil {
			done()
		}
	}
	for _, w := range targets {
		err := w.box.PutAlways(item{fn: func(w *Worker) {
			defer finish()
			f(w)
		}})
		if err != nil { // the worker has ended, with all its entities
			finish()
		}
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
	for _, w := range all {
		w.surveys.add(s)
		err := w.box.PutAlways(item{fn: func(w *Worker) {
			defer s.ran(w)
			f(w)
		}})
		if err != nil { // the worker has ended, with all its entities
			s.ran(w)
		}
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
	w.surveys.remove(s)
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
	left := make([]*Worker, 0, len(s.open))
	for w, stuck := range s.open {
		if !stuck {
			return
		}
		left = append(left, w)
	}
	s.done(left)
}

// surveys are the surveys that wait for one worker. The watchdog reads them while the worker is stuck.
type surveys struct {
	mu   sync.Mutex // guards list
	list []*survey
}

func (l *surveys) add(s *survey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, s)
}

func (l *surveys) remove(s *survey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.list, s); i >= 0 {
		l.list = slices.Delete(l.list, i, i+1)
	}
}

// pass tells all surveys that they should not wait for the worker any longer.
func (l *surveys) pass(w *Worker) {
	l.mu.Lock()
	list := slices.Clone(l.list)
	l.mu.Unlock()
	for _, s := range list {
		s.stuck(w)
	}
}

// Later runs f on this worker after the messages that wait now. Use it to do long work in slices. A worker that is closed does not run f.
func (w *Worker) Later(f func(w *Worker)) { _ = w.box.PutAlways(item{fn: f}) }

// Tell runs f on the worker of a key, after everything that was posted before. e is the entity, or nil when it is not in memory. The only
// error is actor.ErrClosed.
func (ws *Workers) Tell(key string, f func(w *Worker, e Entity)) error {
	it := item{fn: func(w *Worker) {
		s := w.slots[key]
		if s == nil {
			f(w, nil)
			return
		}
		w.enter(s, "notice", func() { f(w, s.entity) })
	}}
	return ws.put(key, PartitionOf(key), func(w *Worker) error { return w.box.PutAlways(it) })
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
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case ok := <-done:
		if !ok {
			return fmt.Errorf("worker of %s: %w", key, ErrPanic)
		}
		return nil
	case <-timer.C:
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
	var left atomic.Int64
	left.Store(int64(len(keys)))
	finish := func() {
		if left.Add(-1) == 0 {
			done()
		}
	}
	for _, key := range keys {
		err := ws.put(key, PartitionOf(key), func(w *Worker) error {
			return w.box.PutAlways(item{fn: func(w *Worker) {
				defer finish()
				part := PartitionOf(key)
				if mine := w.all.opt.Mine; w.slots[key] == nil && (mine == nil || mine(part)) {
					w.awaken(key, part)
				}
			}})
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
		if c := new(state.Change); e != nil && Committed(e, c) {
			f(c)
		} else {
			f(nil)
		}
	})
}
