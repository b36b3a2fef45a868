package core

import (
	"sync"
	"time"

	"gamed/internal/base/sched"
)

// probeQueue lets the waiting probes pass a node's queues together, one pass at a time. A sender's newer probe replaces its older one. It
// is safe for concurrent use.
type probeQueue[Sender comparable, Probe any] struct {
	pass func(probes map[Sender]Probe, done func())

	mu        sync.Mutex // guards what follows
	waiting   map[Sender]Probe
	isPassing bool      // a pass runs, or is scheduled
	beganAt   time.Time // start of the last pass
}

// minPassInterval is the shortest time from one pass to the next. Each wakes all workers.
const minPassInterval = 5 * time.Millisecond

func (q *probeQueue[Sender, Probe]) add(from Sender, probe Probe) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting == nil {
		q.waiting = map[Sender]Probe{}
	}
	q.waiting[from] = probe
	q.schedule()
}

// schedule starts a pass soon, on another goroutine: the caller may hold a partition's lock.
func (q *probeQueue[Sender, Probe]) schedule() {
	if !q.isPassing && len(q.waiting) > 0 {
		q.isPassing = true
		sched.AfterFunc(minPassInterval-time.Since(q.beganAt), q.run)
	}
}

func (q *probeQueue[Sender, Probe]) run() {
	q.mu.Lock()
	probes := q.waiting
	q.waiting = nil
	q.beganAt = time.Now()
	q.mu.Unlock()

	q.pass(probes, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.isPassing = false
		q.schedule()
	})
}
