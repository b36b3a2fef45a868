package actor

import "time"

// Level classifies how long a worker has been busy with one message.
type Level uint8

// The levels, each reached after a longer time.
const (
	Fine    Level = iota
	Slow          // after SlowAfter, or one check earlier: the node logs the worker's stack
	Stuck         // after StuckAfter: senders to this worker are told that it is busy
	Blocked       // after BlockedAfter: the node reports that it is not ready
)

// The times after which a message is slow, and its worker stuck and blocked.
const (
	SlowAfter    = 100 * time.Millisecond
	StuckAfter   = time.Second
	BlockedAfter = 10 * time.Second
)

// CheckInterval is the time between two checks of a worker.
const CheckInterval = 25 * time.Millisecond

var levelNames = [...]string{Fine: "fine", Slow: "slow", Stuck: "stuck", Blocked: "blocked"}

func (l Level) String() string { return levelNames[l] }

func levelAfter(d time.Duration) Level {
	switch {
	case d >= BlockedAfter:
		return Blocked
	case d >= StuckAfter:
		return Stuck
	case d >= SlowAfter-CheckInterval: // the message may have begun one CheckInterval before it was first seen
		return Slow
	}
	return Fine
}

// Watch finds out from outside how long a worker has been busy with one message. It is a pure state machine. The zero value has seen
// nothing. The time counts from the first check that sees the message, so the true time may be longer.
type Watch struct {
	step  uint64
	since time.Time // zero: nothing ran at the last check
	level Level
}

// Observe checks the worker once. step changes whenever the worker begins something new; isIdle is set if it runs nothing. before and after
// are the levels before and after this check. lasted is how long the current message has been seen, or the one that has just ended was.
func (w *Watch) Observe(now time.Time, step uint64, isIdle bool) (lasted time.Duration, before, after Level) {
	before = w.level
	if !w.since.IsZero() {
		lasted = now.Sub(w.since)
	}

	switch {
	case isIdle:
		*w = Watch{}
	case w.since.IsZero() || step != w.step:
		*w = Watch{step: step, since: now}
	default:
		w.level = levelAfter(lasted)
	}
	return lasted, before, w.level
}
