package stoppage

import "time"

// returnWait is the time for which the clock waits for players to reconnect. The zero value does not wait.
//
// The players get ReturnTimeout, not counting delays that the servers cause. A resume waits in the same queues as a probe, so the wait is
// extended by the delay of the first probe, and by that of the slowest later one. Clients that cause steady lag therefore cannot keep the
// wait open.
type returnWait struct {
	deadline      time.Time
	isFailingOver bool          // no probe has completed yet, so the nodes may still be taking over
	slowestLag    time.Duration // included in deadline
}

func newReturnWait(now time.Time) returnWait {
	return returnWait{deadline: now.Add(ReturnTimeout), isFailingOver: true}
}

func (w *returnWait) isActive() bool { return !w.deadline.IsZero() }

// confirm records a probe that left at sentAt and has completed now, delay after it was due. The first probe that leaves after the deadline
// ends the wait.
func (w *returnWait) confirm(now, sentAt time.Time, delay time.Duration) {
	switch {
	case !w.isActive():
	case w.isFailingOver:
		*w = returnWait{deadline: now.Add(ReturnTimeout)}
	case delay > w.slowestLag:
		w.deadline = w.deadline.Add(delay - w.slowestLag)
		w.slowestLag = delay
	}

	if sentAt.After(w.deadline) {
		*w = returnWait{}
	}
}
