package listener

import (
	"time"

	"gamed/internal/base/limit"
)

const (
	ratePause     = int64(time.Second)      // a client without a rejection for this long no longer counts as over its rate limit
	rateSustained = int64(10 * time.Second) // a client that is over the rate for this long is disconnected
)

// frameLimiter rate-limits a client's frames, and detects a client that stays over the limit. The zero value has a full bucket.
type frameLimiter struct {
	bucket  limit.Bucket
	overrun *overrun // nil until the first rejection
}

// overrun is the state of a client that has exceeded its rate limit.
type overrun struct {
	since, last    int64
	refusedReplies []byte // REPLY frames of rejected calls that the handler does not know yet, see [Conn.notifyHandlerOfRateLimitedCalls]
}

// tryTake takes a token for one frame. If it is rejected, retryAfter is the time until the next frame may pass, in nanoseconds and above 0.
// isSustained means that the client has been over its rate limit for ten seconds.
func (l *frameLimiter) tryTake(now int64, rate limit.Rate) (ok bool, retryAfter int64, isSustained bool) {
	if l.bucket.Take(now, rate) {
		return true, 0, false
	}

	if l.overrun == nil {
		l.overrun = &overrun{since: now, last: now}
	}
	if now-l.overrun.last > ratePause {
		l.overrun.since = now
	}
	l.overrun.last = now
	return false, int64(l.bucket.Delay(now, rate)), now-l.overrun.since >= rateSustained
}
