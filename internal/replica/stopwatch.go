package replica

import (
	"time"

	"gamed/internal/store"
)

// commitLatencyTimer measures how long the copies take to confirm a change. Each partition measures at most one change a second, so that
// most commits read no clock. The partition's lock guards it.
type commitLatencyTimer struct {
	change store.Version // the change that is being measured; zero: none
	began  time.Time
	next   int64 // earliest start of the next measurement, see Partitions.now
}

func (w *commitLatencyTimer) startMeasuring(ps *Partitions, change store.Version) {
	if now := ps.now.Load(); w.change.IsZero() && now >= w.next && ps.opt.Committed != nil {
		*w = commitLatencyTimer{change: change, began: ps.opt.Now(), next: now + int64(time.Second)}
	}
}

func (w *commitLatencyTimer) stopIfConfirmed(ps *Partitions, confirmed store.Version) {
	if !w.change.IsZero() && !confirmed.Before(w.change) {
		w.change = store.Version{}
		ps.opt.Committed(ps.opt.Now().Sub(w.began).Seconds())
	}
}
