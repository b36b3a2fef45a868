package stoppage

import (
	"time"

	"gamed/internal/base/timing"
)

// After timing.ReturnTimeout the clock waits on while 1/returningShare of the displaced players has returned within returningWindow. A few
// players who return in turn could exploit that, so timing.MaxReturnTime limits the whole wait.
const (
	returningShare  = 20
	returningWindow = 10 * time.Second
)

// returnWait is the time for which a room's play clock waits for players to reconnect. The zero value does not wait.
//
// The players get timing.ReturnTimeout, not counting delays that the servers cause. A client's request to resume its session waits in the
// same queues as the room's ClockProbe, so a probe measures those delays. The wait is extended by the delay of the first probe, and by that
// of the slowest later one. Delays do not add up beyond that, so clients that cause steady lag cannot keep the wait open.
type returnWait struct {
	deadline      time.Time
	isFailingOver bool          // no probe has completed yet, so the nodes may still be taking over
	slowestLag    time.Duration // included in deadline

	returned       int
	latest         []time.Time // of the last returns that make up returningShare; the oldest first
	returningUntil time.Time
}

func newReturnWait(now time.Time) returnWait {
	return returnWait{deadline: now.Add(timing.ReturnTimeout), isFailingOver: true}
}

func (w *returnWait) isActive() bool { return !w.deadline.IsZero() }

// end returns when the wait is over, unless more players return.
func (w *returnWait) end() time.Time {
	if w.returningUntil.After(w.deadline) {
		return earlier(w.returningUntil, w.deadline.Add(timing.MaxReturnTime-timing.ReturnTimeout))
	}
	return w.deadline
}

func (w *returnWait) countReturn(now time.Time, stillAwaited int) {
	w.returned++
	w.latest = append(w.latest, now)
	needed := (w.returned + stillAwaited + returningShare - 1) / returningShare
	if len(w.latest) >= needed {
		w.latest = w.latest[len(w.latest)-needed:]
		w.returningUntil = w.latest[0].Add(returningWindow)
	}
}

// confirm records a ClockProbe that was sent at sentAt and has all its replies now, delay later than it was due. The first probe that was
// sent after end ends the wait.
func (w *returnWait) confirm(now, sentAt time.Time, delay time.Duration) {
	switch {
	case !w.isActive():
	case w.isFailingOver:
		w.deadline = now.Add(timing.ReturnTimeout)
		w.isFailingOver = false
	case delay > w.slowestLag:
		w.deadline = w.deadline.Add(delay - w.slowestLag)
		w.slowestLag = delay
	}

	if sentAt.After(w.end()) {
		*w = returnWait{}
	}
}
