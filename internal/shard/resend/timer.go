// Package resend decides when a message without a reply is sent again. Every conversation between gateways, entities and relays uses its
// [Timer].
//
// A timeout cannot tell a lost message from a slow one, so it adds work when there is too much already. A Timer is due
//   - at once, when the receiver has a new owner or a new link;
//   - after its backoff, when the message was rejected;
//   - otherwise after its backoff and the return of a probe that left after the message, as in TCP's RACK (RFC 8985).
//
// A probe passes the same queues as the message and its reply. All timers of a node share the probes of one [Prober].
// A [Timeout] uses them to decide when to give up.
// docs/how-it-works/overload.md has the whole picture.
package resend

import (
	"time"

	"gamed/internal/base/retry"
	"gamed/internal/base/timing"
)

// A player's owner caches this many replies for calls that are sent again. A gateway must resend a call before its reply is evicted.
const (
	MaxCachedReplies = 128
	MinCachedReplies = 16 // while memory is short
)

// Pace selects the backoff of a conversation.
type Pace uint8

// The paces.
const (
	Urgent     Pace = iota // a player's screen stands still meanwhile. It also applies after a rejection
	Normal                 // the receiver replies at once
	Call                   // the receiver may have to wait for another entity, a task or the store
	Background             // the receiver may need many seconds, or stay silent for hours
)

var backoffs = [...]retry.Backoff{
	Urgent:     timing.UrgentBackoff,
	Normal:     {Min: timing.Resend, Max: 8 * timing.Resend},
	Call:       {Min: timing.CallResend, Max: 2 * timing.CallResend},
	Background: {Min: timing.Resend, Max: time.Minute},
}

// Delay returns the backoff after an attempt. The first attempt has the number 0.
func (p Pace) Delay(attempt int) time.Duration { return backoffs[p].Delay(attempt) }

type phase uint8

const (
	stopped   phase = iota
	scheduled       // nothing is in flight, and the message is due at the deadline
	rejected        // like scheduled, but the message counts as a resend
	inFlight        // the backoff runs until the deadline
	leaving         // the message may still be in its sender's outbox
	probing         // it has left, and no probe behind it has returned yet
	overtaken       // a probe has returned. The receiver may have forwarded the message, so it has until the deadline
)

// Timer tracks the last attempt of one message, or of one batch. It does not fire by itself: its owner calls [Timer.IsDue] at
// [Timer.Deadline], and after a new table or link. The zero value is stopped. A Timer is not safe for concurrent use.
type Timer struct {
	deadline time.Time
	overdue  *overdue // nil until the backoff has ended
	route    uint32   // of the last attempt
	attempts uint8
	pace     Pace
	phase    phase
}

type overdue struct {
	since      time.Time
	outboxMark uint64
	firstProbe uint64
}

// Sent records an attempt, and starts its backoff.
func (t *Timer) Sent(now time.Time, pace Pace, path Path) {
	route := path.route()
	if route != t.route {
		t.attempts = 0
	}
	*t = Timer{deadline: now.Add(pace.Delay(int(t.attempts))), route: route, attempts: min(t.attempts+1, 64), pace: pace, phase: inFlight}
}

// Rejected records that the last attempt is no longer in flight. The next one needs no probe.
func (t *Timer) Rejected(now time.Time) {
	t.Set(now.Add(Urgent.Delay(int(t.attempts) - 1)))
	t.phase = rejected
}

// Set makes the timer due at a time, without a probe. Use it for a first attempt that has to wait.
func (t *Timer) Set(deadline time.Time) {
	*t = Timer{deadline: deadline, route: t.route, attempts: t.attempts, phase: scheduled}
}

// SetIfEarlier is Set, unless the timer will certainly be due earlier.
func (t *Timer) SetIfEarlier(deadline time.Time) {
	if !t.IsSet() || t.IsInFlight() || deadline.Before(t.deadline) {
		t.Set(deadline)
	}
}

// ResetBackoff gives the next attempt the shortest backoff. Call it when the receiver has made progress.
func (t *Timer) ResetBackoff() { t.attempts = 0 }

// Stop records that nothing is left to send.
func (t *Timer) Stop() { *t = Timer{} }

// IsSet reports whether the timer is not stopped.
func (t *Timer) IsSet() bool { return t.phase != stopped }

// IsInFlight reports whether the last attempt may still get its reply.
func (t *Timer) IsInFlight() bool { return t.phase >= inFlight }

// IsOverdue reports whether IsDue has found the backoff over, and waits for a probe.
func (t *Timer) IsOverdue() bool { return t.overdue != nil }

// IsMoving reports whether the message is still being resent. It is false if the last attempt has been held for a long time, or its probe
// has not returned, or the timer's owner has failed to check it.
func (t *Timer) IsMoving(now time.Time) bool {
	dueAt := t.deadline
	if t.overdue != nil {
		dueAt = t.overdue.since
	}
	return now.Sub(dueAt) < 2*backoffs[Call].Max
}

// Deadline returns when to call IsDue next, or the zero time if the timer is stopped.
func (t *Timer) Deadline() time.Time { return t.deadline }

// Schedule requests a wake-up at the deadline, unless the timer is stopped.
func (t *Timer) Schedule(w retry.Waker) {
	if t.IsSet() {
		w.WakeAt(t.deadline)
	}
}

// IsDue reports whether to send now. The timer stays due until it is changed. If it is set and not due, its deadline is after now.
func (t *Timer) IsDue(now time.Time, path Path) bool {
	switch {
	case t.phase == stopped:
		return false
	case t.IsInFlight() && path.hasOtherRouteThan(t.route):
	case t.deadline.After(now):
		return false
	case t.phase == scheduled:
		return true
	case t.IsInFlight() && !t.isLost(now, path):
		return false
	}

	path.CountResend()
	t.Set(now)
	return true
}

// isLost advances an overdue timer through its phases. If it has to wait, it sets the deadline for the next check.
func (t *Timer) isLost(now time.Time, path Path) bool {
	if t.phase == inFlight {
		t.phase = leaving
		t.overdue = &overdue{since: now, outboxMark: path.outboxMark()}
	}
	if t.phase == leaving && !path.isHeld(t.overdue.outboxMark) {
		t.phase = probing
		t.overdue.firstProbe = path.prober.nextNumber()
	}
	if t.phase == probing {
		if roundTrip, ok := path.probe(t.overdue.firstProbe); ok {
			t.phase = overtaken
			t.deadline = now.Add(min(forwardingRoundTrips*roundTrip, backoffs[min(t.pace, Call)].Max))
		}
	}
	if t.phase == overtaken {
		return !t.deadline.After(now)
	}

	t.deadline = now.Add(checkBackoff.Next(now.Sub(t.overdue.since) / 2))
	return false
}

// forwardingRoundTrips is the time that a receiver gets to ask others, in round trips of the probe. It is RACK's reordering window. For
// example, a player's entity fetches a standing, and then forwards its client's call to the room.
const forwardingRoundTrips = 2

// checkBackoff spaces the checks for a probe's return. They cost a wake-up, but no message.
var checkBackoff = retry.Backoff{Min: minProbeInterval, Max: timing.UrgentResend}
