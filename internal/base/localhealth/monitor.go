// Package localhealth measures a node's own delays, so that the node blames nobody else for them. The idea is that of Lifeguard (Dadgar et
// al., 2018) and of Orleans' LocalSiloHealthMonitor. There are two kinds:
//   - In a stall the process does not run: it is paused, swapped out, or gets no CPU. Timeouts for peers and handlers do not count that
//     time, and a long stall is an outage.
//   - Queue delay is the time that messages wait for a worker. Clients can cause it, so it is never an outage.
//
// Leases do not use this package, because they must expire in real time.
package localhealth

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/base/wait"
)

const (
	// MaxGap is the longest time between two ticks that counts as running.
	MaxGap = wait.Tick + 25*time.Millisecond

	queueDelayWindow = 15 * time.Second // the usual scrape interval
)

// DelayMonitor measures the stalls and the queue delay of one node. The zero value is ready, and safe for concurrent use. Now and
// ObserveQueueDelay accept a nil DelayMonitor, which sees no delays.
type DelayMonitor struct {
	queueDelay, earlierQueueDelay atomic.Int64 // the maximum of this window, and of the last

	mu        sync.Mutex // guards what follows
	tickedAt  time.Time  // zero while Run is not running
	stalled   time.Duration
	healthyAt time.Time // the last tick with a lease; zero until the first
	outageAt  time.Time // the last tick during an outage
}

// Run measures until ctx is done. Give it a goroutine of its own, so that no work for clients delays it. hasLease may be nil.
func (m *DelayMonitor) Run(ctx context.Context, hasLease func(time.Time) bool) {
	windowStart := time.Now()
	for now := range wait.Ticks(ctx, wait.Tick) {
		m.Tick(now, hasLease == nil || hasLease(now))
		if now.Sub(windowStart) >= queueDelayWindow {
			windowStart = now
			m.earlierQueueDelay.Store(m.queueDelay.Swap(0))
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.tickedAt = time.Time{}
}

// Tick records that the process runs. Only Run and tests call it.
func (m *DelayMonitor) Tick(now time.Time, hasLease bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stalled = m.stalledUntil(now)
	m.tickedAt = now
	if m.isInOutage(now) {
		m.outageAt = now
	}
	if hasLease {
		m.healthyAt = now
	}
}

// stalledUntil includes a stall that no tick has ended yet. After a pause, any other goroutine may run before Run's.
func (m *DelayMonitor) stalledUntil(now time.Time) time.Duration {
	if m.tickedAt.IsZero() {
		return m.stalled
	}
	return m.stalled + max(now.Sub(m.tickedAt)-MaxGap, 0)
}

func (m *DelayMonitor) isInOutage(now time.Time) bool {
	return !m.healthyAt.IsZero() && now.Sub(m.healthyAt) >= timing.LongStall
}

// Now reads a clock that stands still during stalls. Compare its results only with each other.
func (m *DelayMonitor) Now() time.Time {
	if m == nil {
		return time.Now()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	return now.Add(-m.stalledUntil(now))
}

// Stalled returns the total time of the stalls that have ended.
func (m *DelayMonitor) Stalled() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stalled
}

// HasOutage reports whether the node has been stalled or without a lease for timing.LongStall, now or so recently that its clients are
// still retrying.
func (m *DelayMonitor) HasOutage() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	return m.isInOutage(now) || now.Sub(m.outageAt) < timing.RetryGrace
}

// ObserveQueueDelay records how long a worker's batch has taken, which is how long the next message may have waited.
func (m *DelayMonitor) ObserveQueueDelay(d time.Duration) {
	for m != nil {
		if worst := m.queueDelay.Load(); int64(d) <= worst || m.queueDelay.CompareAndSwap(worst, int64(d)) {
			return
		}
	}
}

// QueueDelay returns the longest queue delay of the last 15 to 30 seconds.
func (m *DelayMonitor) QueueDelay() time.Duration {
	return time.Duration(max(m.queueDelay.Load(), m.earlierQueueDelay.Load()))
}
