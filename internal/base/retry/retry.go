// Package retry schedules retries with backoff. [Backoff] computes the delays, and [Timer] holds the deadline of an entity's next attempt.
//
// Messages that wait for a reply use package resend instead.
//
// The package reads no clock and never blocks. A goroutine passes a delay to wait.Sleep. Where many callers could retry at the same
// moment, add sched.Jitter.
package retry

import (
	"cmp"
	"time"
)

// Backoff is an exponential backoff without state. Min and Max must be positive.
type Backoff struct {
	Min    time.Duration // the first delay
	Max    time.Duration // the longest delay, even if Min is longer
	Factor int           // the ratio of a delay to the previous one; 0 means 2
}

// Next returns the delay that follows the previous one. Next(0) is the first delay.
func (b Backoff) Next(previous time.Duration) time.Duration {
	factor := cmp.Or(b.Factor, 2)
	if previous > b.Max/time.Duration(factor) { // the product could overflow
		return b.Max
	}
	return min(max(previous*time.Duration(factor), b.Min), b.Max)
}

// Delay returns the delay after an attempt. The first attempt has the number 0.
func (b Backoff) Delay(attempt int) time.Duration {
	delay := b.Next(0)
	for ; attempt > 0 && delay < b.Max; attempt-- {
		delay = b.Next(delay)
	}
	return delay
}

// Timer holds the deadline of the next attempt. It does not fire by itself: an entity calls [Timer.Schedule]
// after each message, and [Timer.IsDue] when it wakes up. The zero value is stopped. A Timer is not safe for concurrent use.
type Timer struct {
	deadline time.Time
}

// Set replaces the deadline.
func (t *Timer) Set(deadline time.Time) { t.deadline = deadline }

// SetIfEarlier sets the deadline, unless the timer has an earlier one.
func (t *Timer) SetIfEarlier(deadline time.Time) {
	if !t.IsSet() || deadline.Before(t.deadline) {
		t.deadline = deadline
	}
}

// Stop clears the deadline.
func (t *Timer) Stop() { *t = Timer{} }

// Deadline returns the time of the next attempt, or the zero time if the timer is stopped.
func (t *Timer) Deadline() time.Time { return t.deadline }

// IsSet reports whether the timer has a deadline.
func (t *Timer) IsSet() bool { return !t.deadline.IsZero() }

// IsDue reports whether the deadline has been reached. The timer stays due until it is set again or stopped.
func (t *Timer) IsDue(now time.Time) bool { return t.IsSet() && !t.deadline.After(now) }

// A Waker wakes an entity at the earliest of the requested times. shard.Worker implements it.
type Waker interface{ WakeAt(time.Time) }

// Schedule requests a wake-up at the deadline, unless the timer is stopped.
func (t *Timer) Schedule(w Waker) {
	if t.IsSet() {
		w.WakeAt(t.deadline)
	}
}
