package stoppage

import "time"

// returnWait is the time for which a room's play clock waits for players to reconnect. The zero value does not wait.
//
// The players get ReturnTimeout, not counting delays that the servers cause. A client's request to resume its session waits in the same
// queues as the room's Probe, so a probe measures those delays. The wait is extended by the delay of the first probe, and by that of the
// slowest later one. Delays do not add up beyond that, so clients that cause steady lag cannot keep the wait open.
type returnWait struct {
	deadline      time.Time
	isFailingOver bool          // no probe has completed yet, so the nodes may still be taking over
	slowestLag    time.Duration // included in deadline
}

func newReturnWait(now time.Time) returnWait {
	return returnWait{deadline: now.Add(ReturnTimeout), isFailingOver: true}
}

func (w *returnWait) isActive() bool { return !w.deadline.IsZero() }

// confirm records a Probe that was sent at sentAt and has all its replies now, delay later than it was due. The first probe that was sent
// after the deadline ends the wait.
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
