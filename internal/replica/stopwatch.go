package replica

import "time"

// stopwatch measures how long the copies take to confirm a change. Each partition measures at most one change a second, so that most commits
// read no clock. The partition's lock guards it.
type stopwatch struct {
	change uint64 // the change that is being measured; 0: none
	began  time.Time
	next   int64 // earliest start of the next measurement, see Partitions.now
}

func (w *stopwatch) start(ps *Partitions, change uint64) {
	if now := ps.now.Load(); w.change == 0 && now >= w.next && ps.opt.Committed != nil {
		*w = stopwatch{change, ps.opt.Now(), now + int64(time.Second)}
	}
}

func (w *stopwatch) stop(ps *Partitions, confirmed uint64) {
	if w.change != 0 && confirmed >= w.change {
		w.change = 0
		ps.opt.Committed(ps.opt.Now().Sub(w.began).Seconds())
	}
}
