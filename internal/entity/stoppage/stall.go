package stoppage

import (
	"sync"
	"time"
)

// StallDetector detects that its node has stalled for LongStall: the process was paused, or had no lease. Long queues do not trigger it, so
// clients cannot provoke it. The zero value is ready, and safe for concurrent use.
type StallDetector struct {
	mu           sync.Mutex
	healthyAt    time.Time // zero until the node has had its first lease
	stalledUntil time.Time
}

// Observe records that the process runs. Call it at least every FineInterval. It reports whether the node is stalled, or was so recently
// that its clients are still retrying.
func (d *StallDetector) Observe(now time.Time, hasLease bool) (hasStalled bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if !d.healthyAt.IsZero() && now.Sub(d.healthyAt) >= LongStall {
		d.stalledUntil = now
	}
	if hasLease && now.After(d.healthyAt) {
		d.healthyAt = now
	}
	return now.Sub(d.stalledUntil) < RetryGrace
}
