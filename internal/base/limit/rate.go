package limit

import (
	"context"
	"sync"
	"time"

	"gamed/internal/base/wait"
)

// Rate is the refill rate and the capacity of a [Bucket]. The zero value is unlimited.
type Rate struct {
	interval time.Duration // the time to refill one token
	window   time.Duration // the time to refill an empty bucket
}

// PerSecond returns a rate of so many tokens per second, with a capacity of burst tokens, but at least one. The rate is unlimited if
// tokens is less than 1 or more than one per nanosecond.
func PerSecond(tokens, burst int) Rate {
	if tokens <= 0 {
		return Rate{}
	}
	interval := time.Second / time.Duration(tokens)
	return Rate{interval: interval, window: interval * time.Duration(max(burst, 1))}
}

// IsLimited reports whether a bucket with this rate can run out of tokens.
func (r Rate) IsLimited() bool { return r.interval > 0 }

// Bucket is a token bucket that stores only the time at which it is full again (GCRA). The zero value is full. It is not safe for
// concurrent use.
//
// The argument now is the caller's clock in nanoseconds. That clock may have any epoch, but must not be negative or go back.
type Bucket struct{ fullAt int64 }

// Take removes one token. It returns false and changes nothing if there is none.
func (b *Bucket) Take(now int64, rate Rate) bool {
	if b.Delay(now, rate) > 0 {
		return false
	}
	b.AddDebt(now, rate.interval)
	return true
}

// Delay returns the time until the bucket has a token, or 0 if it has one now.
func (b Bucket) Delay(now int64, rate Rate) time.Duration {
	if !rate.IsLimited() {
		return 0
	}
	return max(b.Debt(now)+rate.interval-rate.window, 0)
}

// Charge removes tokens even if the bucket has fewer. A limit in bytes uses it, so that a message larger than the burst can pass.
func (b *Bucket) Charge(now int64, rate Rate, tokens int) {
	b.AddDebt(now, time.Duration(tokens)*rate.interval)
}

// Drain removes all remaining tokens.
func (b *Bucket) Drain(now int64, rate Rate) { b.fullAt = max(b.fullAt, now+int64(rate.window)) }

// IsFull reports whether the bucket is equivalent to a new one, so that its owner can delete it.
func (b Bucket) IsFull(now int64) bool { return b.fullAt <= now }

// Debt returns the time until the bucket is full.
func (b Bucket) Debt(now int64) time.Duration { return time.Duration(max(b.fullAt-now, 0)) }

// AddDebt removes the tokens that take this time to refill. Use it to carry over the [Bucket.Debt] of another bucket.
func (b *Bucket) AddDebt(now int64, debt time.Duration) { b.fullAt = max(b.fullAt, now) + int64(debt) }

// Limiter is a [Bucket] on the system's monotonic clock. It is safe for concurrent use.
type Limiter struct {
	rate  Rate
	epoch time.Time

	mu     sync.Mutex // guards bucket
	bucket Bucket
}

// NewLimiter returns a limiter with a full bucket.
func NewLimiter(rate Rate) *Limiter { return &Limiter{rate: rate, epoch: time.Now()} }

// Allow removes one token. It returns false if there is none.
func (l *Limiter) Allow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bucket.Take(int64(time.Since(l.epoch)), l.rate)
}

// Charge removes one token, even if there is none.
func (l *Limiter) Charge() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bucket.Charge(int64(time.Since(l.epoch)), l.rate, 1)
}

// Delay returns the time until there is a token. With Charge it lets a caller pay only for the work that it has accepted.
func (l *Limiter) Delay() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bucket.Delay(int64(time.Since(l.epoch)), l.rate)
}

// Wait reserves one token and blocks until it is available. If ctx is done, Wait returns its error, and the token stays used.
func (l *Limiter) Wait(ctx context.Context) error {
	l.mu.Lock()
	now := int64(time.Since(l.epoch))
	delay := l.bucket.Delay(now, l.rate)
	l.bucket.Charge(now, l.rate, 1)
	l.mu.Unlock()

	if delay > 0 {
		wait.Sleep(ctx, delay)
	}
	return ctx.Err()
}
