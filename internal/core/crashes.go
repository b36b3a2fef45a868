package core

import (
	"sync"
	"time"

	"gamed/internal/entity/monitor"
	"gamed/internal/envelope"
	"gamed/internal/part"
)

// crashes stores which monitors watch this node's workers, by worker number.
type crashes struct {
	mu sync.Mutex // guards of
	of map[uint64]*crash
}

// crash is what a node remembers of one worker for its monitors.
type crash struct {
	watchers monitor.Set
	life     uint64 // how many times the worker has been started; a monitor that knows an earlier life has missed a crash
}

// worker returns the entry of a worker that exists on this node. The caller holds the mutex.
func (s *crashes) worker(number uint64) *crash {
	if s.of == nil {
		s.of = map[uint64]*crash{}
	}
	if s.of[number] == nil {
		s.of[number] = &crash{life: 1}
	}
	return s.of[number]
}

// workerDied tells the monitors of a worker that it has crashed. If the message is lost, the monitor learns of the crash when it asks
// again.
func (c *Core) workerDied(number int) {
	s := &c.crashes
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.worker(uint64(number))
	w.watchers.Ended(nil, w.life, part.DownCrashed, func(e *envelope.Envelope) { _ = c.Router.Route(e) })
	w.life++
}

// workerWatched answers a monitor that wants to watch, or still watches, a worker of this node.
func (c *Core) workerWatched(m *monitor.WatchWorker) {
	s := &c.crashes
	s.mu.Lock()
	defer s.mu.Unlock()

	w := &crash{} // for a number that no worker has
	if m.Worker < uint64(c.Workers.Len()) {
		w = s.worker(m.Worker)
	}

	a, ok := w.watchers.Watched(time.Now(), &m.Watch, w.life, "")
	if !ok {
		return
	}
	if a.Reason == part.DownEnded {
		a.Reason = part.DownCrashed
	}
	_ = c.Router.Route(envelope.Pack(m.Watch.Watcher, &a)) // if this is lost, the monitor asks again
}
