package listener

import "time"

// rateLimit is how many frames per second a bucket lets pass, and how many at once. The zero value is no limit.
type rateLimit struct {
	interval int64 // nanoseconds of allowance that one frame costs
	window   int64 // nanoseconds that may be used in advance: burst × interval
}

func newRateLimit(perSecond, burst int) rateLimit {
	if perSecond <= 0 {
		return rateLimit{}
	}
	i := int64(time.Second) / int64(perSecond)
	return rateLimit{interval: i, window: i * int64(max(burst, 1))}
}

const (
	ratePause     = int64(time.Second)      // a client without a refusal for this long is not over the rate any more
	rateSustained = int64(10 * time.Second) // a client that is over the rate for this long is disconnected
)

// tokenBucket counts how much of its rate a client has used (GCRA: a token bucket that stores one time). Times are nanoseconds of the
// caller's clock, which must not go back. The zero value is a full allowance.
type tokenBucket struct {
	fullAt  int64    // the time at which the whole allowance is available again
	overrun *overrun // nil until the first refusal
}

// overrun is the state of a client that has been over its rate.
type overrun struct {
	since, last    int64
	refusedReplies []byte // REPLY frames of refused calls that the handler does not know yet, see [Conn.notifyHandlerOfRateLimitedCalls]
}

// tryTake asks for one frame. If it is refused, retryAfter is the time until the next frame may pass, in nanoseconds and above 0.
// isSustained means that the client has been over its rate for ten seconds.
func (b *tokenBucket) tryTake(now int64, limit rateLimit) (ok bool, retryAfter int64, isSustained bool) {
	if limit.interval == 0 {
		return true, 0, false
	}

	used := max(b.fullAt, now) + limit.interval
	if over := used - now - limit.window; over > 0 {
		if b.overrun == nil {
			b.overrun = &overrun{since: now, last: now}
		}
		if now-b.overrun.last > ratePause {
			b.overrun.since = now
		}
		b.overrun.last = now
		return false, over, now-b.overrun.since >= rateSustained
	}

	b.fullAt = used
	return true, 0, false
}
