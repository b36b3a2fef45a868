package room

import (
	"bytes"
	"slices"
	"time"

	"gamed/internal/entity/stoppage"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// lateCalls queues the clients' calls that were received after the closing time of a timer on the play clock, so that they run after
// the timer. They are as safe here as in the mailbox: their senders retry until they have a reply.
type lateCalls struct {
	queue []envelope.Envelope
	bytes int
}

const (
	maxLateBytes     = 1 << 20
	lateCallOverhead = 512 // bytes, beside the payload
	cutOffRetryDelay = 250 * time.Millisecond
)

var beingCounted = part.Failed(protocol.CodeBusy, cutOffRetryDelay, "the time is up, and the room waits for earlier calls")

// absorbRetry reports whether e repeats a queued call. A rejection of the retry would tell the client that the call will not run.
func (l *lateCalls) absorbRetry(e *envelope.Envelope) bool {
	for i := range l.queue {
		queued := &l.queue[i]
		isSameSender := queued.From == e.From && queued.Session == e.Session && queued.FromTerm == e.FromTerm
		if e.Kind == envelope.Call && queued.Ref == e.Ref && isSameSender {
			queued.Attempt = e.Attempt
			return true
		}
	}
	return false
}

// add returns false if the queue is full. Half of it is reserved for urgent calls.
func (l *lateCalls) add(roomKey string, e *envelope.Envelope) bool {
	if l.bytes >= maxLateBytes || l.bytes >= maxLateBytes/2 && !e.Flags.Has(envelope.FlagUrgent) {
		return false
	}

	call := *e
	call.Key = roomKey
	call.Payload = bytes.Clone(e.Payload)
	l.queue = append(l.queue, call)
	l.bytes += lateCallOverhead + len(e.Payload)
	return true
}

// take removes and returns the calls that are no longer late.
func (l *lateCalls) take(isLate func(*envelope.Envelope) bool) (ready []envelope.Envelope) {
	waiting := l.queue[:0]
	for i := range l.queue {
		if call := &l.queue[i]; isLate(call) {
			waiting = append(waiting, *call)
		} else {
			ready = append(ready, *call)
			l.bytes -= lateCallOverhead + len(call.Payload)
		}
	}

	clear(l.queue[len(waiting):])
	l.queue = waiting
	return ready
}

// isLate reports whether a gateway received the call after the deadline of a play timer that has not fired yet. The clock may be nil.
func (c *playClock) isLate(call *envelope.Envelope) bool {
	return c != nil && slices.ContainsFunc(c.Countdowns(), func(cd *stoppage.Countdown) bool {
		return !cd.IsRound && !cd.ClosingTime.IsZero() && call.Received > cd.ClosingTimeMS()
	})
}

// runLateCalls runs the queued calls that no longer have to wait for a play timer: the timer has fired, was canceled, or an outage has
// lifted its deadline.
func (r *Entity) runLateCalls(w *shard.Worker) {
	if r.clock == nil {
		return
	}

	ready := r.clock.late.take(r.clock.isLate)
	for i := range ready {
		if !r.IsFromFormerOwner(&ready[i]) {
			r.handleCall(w, &ready[i])
			r.CloseIfAsked(w)
		}
	}
}

// replyToPoll tells a player's entity whether the sum of a round is final; the entity has suspended a call until it knows. The reply waits
// in the outbox until the sum is persisted.
func (r *Entity) replyToPoll(poll *envelope.Envelope, round string) {
	reply := part.Reply{Set: true, Code: protocol.CodeOK}
	if r.findRound(round) != nil {
		reply = beingCounted
	}
	r.sendReply(poll, reply, 0)
}
