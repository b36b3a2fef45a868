package core

import (
	"sync"
	"time"

	"gamed/internal/entity/monitor"
	"gamed/internal/envelope"
	"gamed/internal/part"
)

// workerMonitors stores which monitors watch this node's workers, by worker number.
type workerMonitors struct {
	mu       sync.Mutex // guards byWorker
	byWorker map[uint64]*monitoredWorker
}

// monitoredWorker is what a node remembers of one worker for its monitors.
type monitoredWorker struct {
	watchers    monitor.Set
	incarnation uint64 // how many times the worker has been started; a monitor that knows an earlier incarnation has missed a crash
}

// getOrCreate returns the entry of a worker that exists on this node. The caller holds the mutex.
func (s *workerMonitors) getOrCreate(workerNumber uint64) *monitoredWorker {
	if s.byWorker == nil {
		s.byWorker = map[uint64]*monitoredWorker{}
	}
	if s.byWorker[workerNumber] == nil {
		s.byWorker[workerNumber] = &monitoredWorker{incarnation: 1}
	}
	return s.byWorker[workerNumber]
}

// notifyMonitorsOfCrash tells the monitors of a worker that it has crashed. If the message is lost, the monitor learns of the crash when it
// asks again.
func (c *Core) notifyMonitorsOfCrash(workerNumber int) {
	s := &c.workerMonitors
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.getOrCreate(uint64(workerNumber))
	w.watchers.ReportEnd(nil, w.incarnation, part.DownCrashed, func(e *envelope.Envelope) { _ = c.Router.Route(e) })
	w.incarnation++
}

// handleWatchWorker replies to a monitor that wants to watch, or still watches, a worker of this node.
func (c *Core) handleWatchWorker(m *monitor.WatchWorker) {
	s := &c.workerMonitors
	s.mu.Lock()
	defer s.mu.Unlock()

	w := &monitoredWorker{} // for a number that no worker has
	if m.Worker < uint64(c.Workers.Len()) {
		w = s.getOrCreate(m.Worker)
	}

	a, ok := w.watchers.HandleWatch(time.Now(), &m.Watch, w.incarnation, "")
	if !ok {
		return
	}
	if a.Reason == part.DownEnded {
		a.Reason = part.DownCrashed
	}
	_ = c.Router.Route(envelope.Pack(m.Watch.Watcher, &a)) // if this is lost, the monitor retries
}
