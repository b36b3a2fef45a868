package outcome

import (
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

// Deferral is how long a deferred call may still wait for its reply. It is not persisted: the next owner restarts the timeout.
type Deferral struct {
	Until time.Time // when to call Extend
	limit time.Time
}

// NewDeferral begins the wait.
func NewDeferral(now time.Time) Deferral {
	return Deferral{Until: now.Add(part.DeferTimeout), limit: now.Add(part.MaxDeferTime)}
}

// Extend reports whether the call may keep waiting. isWorking says that the entity waits for something that may bring the reply.
func (d *Deferral) Extend(now time.Time, isWorking bool) bool {
	if isWorking && !d.Until.After(now) && now.Before(d.limit) {
		d.Until = now.Add(part.DeferTimeout)
	}
	return d.Until.After(now)
}

// Unanswered is the outcome of a deferred call whose game did not reply.
var Unanswered = part.Failed(protocol.CodeAborted, -1, "the game deferred the call and never replied")

// Finalize returns the outcome for the reply to a deferred call. It replaces a retryable code with CodeAborted, because a retryable code
// would promise that nothing was done.
func Finalize(a part.Reply) part.Reply {
	if a.Code.Class() == protocol.ClassRetry {
		return part.Failed(protocol.CodeAborted, -1, a.Text)
	}
	return a
}
