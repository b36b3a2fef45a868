package replica

import (
	"time"

	"gamed/internal/store"
)

// stopwatch measures how long the copies take to confirm a change. Each partition measures at most one change a second, so that most
// commits read no clock. The partition's lock guards it.
type stopwatch struct {
	change store.Version // the change that is being measured; zero: none
	began  time.Time
	next   int64 // earliest start of the next measurement, see Partitions.now
}

func (w *stopwatch) startMeasuring(ps *Partitions, change store.Version) {
	if now := ps.now.Load(); w.change.IsZero() && now >= w.next && ps.opt.Committed != nil {
		*w = stopwatch{change: change, began: ps.opt.Now(), next: now + int64(time.Second)}
	}
}

func (w *stopwatch) stopIfConfirmed(ps *Partitions, confirmed store.Version) {
	if !w.change.IsZero() && !confirmed.Before(w.change) {
		w.change = store.Version{}
		ps.opt.Committed(ps.opt.Now().Sub(w.began).Seconds())
	}
}
