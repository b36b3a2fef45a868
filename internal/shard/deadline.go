package shard

import (
	"errors"
	"time"

	"gamed/internal/envelope"
)

// ErrLate rejects a call whose deadline expired before its execution began. The caller does not wait any more, so executing it would be of
// no use.
var ErrLate = errors.New("the call's deadline expired before its execution started")

// epoch is the zero point for the deadlines of waiting calls. See TTLToDeadline.
var epoch = time.Now()

// TTLToDeadline must be called when a message begins to wait on this node. It turns the TTL of a call from a remaining duration into a
// deadline, as time since epoch. So the waiting time counts, however long the queue is.
func TTLToDeadline(e *envelope.Envelope) {
	if e.Kind.IsCall() && e.TTL > 0 {
		e.TTL += time.Since(epoch)
	}
}

// DeadlineToTTL must be called when a message that went through TTLToDeadline leaves its queue. It turns the deadline back into the
// remaining duration. It returns false when the deadline has passed.
func DeadlineToTTL(e *envelope.Envelope) (isInTime bool) {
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
