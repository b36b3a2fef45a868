package replica

import (
	"sync/atomic"
	"time"
)

const (
	diskTestInterval     = time.Second
	idleDiskTestInterval = 10 * time.Second

	// Peers count a node's last latency anew in every second, so a single slow sync must not stand for long. A latency up to fastSync neither
	// makes its node look slow, nor hides another slow node: it is below a quarter of health.SlowLatency.
	fastSync = 50 * time.Millisecond
)

// diskTestSchedule decides when a file store gets a test write. A disk is idle if, for idleDiskTestInterval, no entity was written and no
// slow sync was seen.
type diskTestSchedule struct {
	measuredAt time.Time    // only StoreWriter.Run uses it
	activeAt   atomic.Int64 // in Unix nanoseconds
}

func (s *diskTestSchedule) markActive(now time.Time) { s.activeAt.Store(now.UnixNano()) }

// observe takes the latency of a sync, on this node or on a peer.
func (s *diskTestSchedule) observe(now time.Time, latency time.Duration) {
	if latency > fastSync {
		s.markActive(now)
	}
}

// isDue reports whether a test write is due. Idle nodes test at the same time of day, so that they notice a fault of shared storage
// together.
func (s *diskTestSchedule) isDue(now time.Time) bool {
	isActive := now.Sub(time.Unix(0, s.activeAt.Load())) < idleDiskTestInterval
	isNewInterval := !now.Truncate(idleDiskTestInterval).Equal(s.measuredAt.Truncate(idleDiskTestInterval))
	return now.Sub(s.measuredAt) >= diskTestInterval && (isActive || isNewInterval)
}
