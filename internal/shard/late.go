package shard

import (
	"errors"
	"time"

	"gamed/internal/envelope"
)

// ErrLate refuses a call whose deadline passed before its execution began. The caller does not wait any more, so executing it would be of
// no use.
var ErrLate = errors.New("its deadline had passed before it was begun")

// epoch is the zero point for the deadlines of waiting calls. See Pause.
var epoch = time.Now()

// Pause must be called when a message begins to wait on this node. It turns the TTL of a call from a remaining duration into a deadline, as
// time since epoch. So the waiting time counts, however long the queue is.
func Pause(e *envelope.Envelope) {
	if e.Kind.IsCall() && e.TTL > 0 {
		e.TTL += time.Since(epoch)
	}
}

// Resume must be called when a paused message leaves its queue. It turns the deadline back into the remaining duration. It returns false
// when the deadline has passed.
func Resume(e *envelope.Envelope) bool {
	if !e.Kind.IsCall() || e.TTL == 0 {
		return true
	}
	e.TTL -= time.Since(epoch)
	if e.TTL > 0 {
		return true
	}
	e.TTL = 1 // 0 would mean "no deadline"
	return false
}
