// Package wait has helpers for sleeping, ticking, polling and signalling between goroutines.
package wait

import (
	"context"
	"iter"
	"time"

	"gamed/internal/base/retry"
	"gamed/internal/base/sched"
)

// Sleep waits for a time. It returns false if ctx ended first.
func Sleep(ctx context.Context, d time.Duration) bool { return !ForClose(ctx.Done(), d) }

// ForClose waits until a channel is closed. It returns false if the timeout expired first.
func ForClose(c <-chan struct{}, timeout time.Duration) bool {
	return sched.Await(c, nil, time.After(timeout)) == sched.Stopped
}

// Tick is the period on which a node runs its periodic work. Timers that fire together wake an idle process only once. Each job has its own
// goroutine and timer, so one that blocks delays no other.
const Tick = 100 * time.Millisecond

// AlignToTick shortens a positive duration so that it ends on a tick. A duration below Tick ends on a multiple of itself, so choose one
// that divides Tick.
func AlignToTick(d time.Duration) time.Duration {
	grid := min(d, Tick)
	return d.Truncate(grid) - time.Duration(time.Now().UnixNano())%grid
}

// Ticks yields the time every d, rounded down to whole ticks, until ctx ends. A loop that is slow misses ticks.
func Ticks(ctx context.Context, d time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		tick := time.NewTimer(AlignToTick(d))
		defer tick.Stop()
		for sched.Await(ctx.Done(), nil, tick.C) == sched.TimedOut {
			tick.Reset(AlignToTick(d))
			if !yield(time.Now()) {
				return
			}
		}
	}
}

// TrySignal puts a token into a channel, unless that would block. It reports whether it did.
func TrySignal(c chan<- struct{}) bool {
	select {
	case c <- struct{}{}:
		return true
	default:
		return false
	}
}

// UntilClosed returns a context that also ends when stop is closed.
func UntilClosed(ctx context.Context, stop <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	sched.Go(func() {
		sched.Await(ctx.Done(), stop, nil)
		cancel()
	})
	return ctx, cancel
}

// IsClosed reports whether a channel is closed. Nothing may be sent on it.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Poll calls try until it returns nil. When the limit has passed or ctx has ended, Poll returns the last error. The pause between two calls
// grows from 2 ms to 50 ms, so that short waits end soon and long ones cost little. A slow call is followed by a pause as long, up to 1 s.
func Poll(ctx context.Context, limit time.Duration, try func() error) (err error) {
	Within(ctx, limit, func() bool {
		err = try()
		return err == nil
	})
	return err
}

// Within is Poll for a condition. It reports whether the condition became true.
func Within(ctx context.Context, limit time.Duration, isTrue func() bool) bool {
	end := time.Now().Add(limit)
	backoff := retry.Backoff{Min: 2 * time.Millisecond, Max: 50 * time.Millisecond}
	for pause := backoff.Min; ; pause = backoff.Next(pause) {
		began := time.Now()
		if isTrue() {
			return true
		}
		if time.Now().After(end) || !Sleep(ctx, max(pause, min(time.Since(began), time.Second))) {
			return false
		}
	}
}
