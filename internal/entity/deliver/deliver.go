// Package deliver provides exactly-once messages between entities, despite node and link failures. Games send them with
// [part.Context.Deliver].
//
// Each entity has an [Endpoint]. A transfer of 5 coins from Ann to Bob goes like this:
//
//	ann: Add             the message becomes part of Ann's state, in the same change that takes the coins from her
//	ann: Flush           → deliver    sent when the change is safe, and again until Bob's outcome comes
//	bob: Receive         the bank adds the coins. Bob's state records in the same change that the message was executed
//	                     → delivered  the outcome. If the message comes a second time, Bob's entity sends the recorded outcome
//	ann: HandleOutcomes  the bank gets the outcome. The message leaves Ann's state in the same change
//	                     → deliver    without messages: Bob's entity need not remember the outcome any more
//
// # Order
//
// At most one envelope to a receiver is in flight. It begins with the oldest message without an outcome. New messages wait for the next
// envelope. So a message is executed after all those before it, even if envelopes are resent, duplicated or delayed.
//
// # Identity
//
// A message has a random id, which the receiver uses to deduplicate it.
//
// # Two versions of a game
//
// During an upgrade the receiver may run a version that does not know the message, or a key in it. The message then waits in its sender,
// and later messages to that receiver wait behind it. It waits only if the version that sent it could have executed it: see [Terms]. A
// misspelt message is rejected at once.
//
// # Aliases
//
// An account that was linked to a guest is an alias for that guest's player. It executes nothing, and replies with [CodeRedirect]. The
// sender then moves the message to its queue for that player. The sending game code sees only the final outcome, under the address that it
// has used.
//
// # Dead letters
//
// A rejected message with no handler for its outcome stays in the sender's state, until an operator retries it or drops it: see
// [StuckMessage].
//
// # Expiry
//
// A message also has a number: a strictly increasing timestamp from its sender's clock, in microseconds. A receiver expires a sender's
// history two minutes after the sender's last message, and remembers the largest number that has expired.
//
// A duplicate of a message may come even later, from a node that was paused. The receiver does not know the sender any more, and the number
// is not above the remembered one. So the receiver executes nothing, and asks the sender to renumber its pending messages. The original
// message is not among them any more, so it is not executed twice.
//
// Correctness does not depend on clocks. Clock skew only costs one more round trip.
package deliver

import (
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
)

// Endpoint tracks one entity's pending outgoing messages, and those that it has executed for others. The zero value is empty. The read-only
// methods accept a nil Endpoint, which is empty. An Endpoint belongs to one goroutine.
type Endpoint struct {
	queues     map[string]*sendQueue // messages to each receiver, by its key
	ready      []*sendQueue          // queues that the next Flush sends
	nextResend time.Time             // the earliest time at which a queue is resent
	waiting    int                   // messages in all queues
	bytes      int                   // bytes of their payloads
	lastNumber uint64                // the largest number that a message got

	parked          map[uint64]*parkedMessage // messages with an unhandled outcome, by id. They count in waiting and bytes
	hasStuckChanged bool                      // the result of StuckMessages has changed

	// IsClosing says that a part of the entity waits for outcomes before it is deleted. Receivers are told so, see Incoming.IsFromClosing.
	IsClosing bool
	// RetryPostponedAt is when the entity must next call RetryPostponed. It is zero if no call is needed.
	RetryPostponedAt time.Time

	histories        map[string]*senderHistory // what was executed for each sender, by its key
	nextCheck        time.Time                 // the earliest time at which a history has to be checked
	maxExpiredNumber uint64                    // the largest number in the expired histories
}

// Bounds of one entity. They are checked before a handler's messages are added, so one handler may exceed them.
const (
	maxBytesPerReceiver = 1 << 20  // bytes of their payloads
	maxWaiting          = 16 << 10 // messages to all receivers together
	maxBytes            = 16 << 20 // bytes of their payloads
	maxHistories        = 64 << 10 // senders whose messages are remembered
)

var maxPerReceiver = knob.New("deliver: messages for one receiver", part.MaxDeliveries, 2)

// Times.
const (
	ackDelay         = 5 * time.Second // how long a receiver waits before it asks a sender to acknowledge the outcomes
	freshWindow      = time.Minute     // an unknown message whose number (a timestamp) is this recent was not executed before
	historyTTL       = 2 * time.Minute // how long a sender is remembered; longer than freshWindow, by more than the clocks of nodes differ
	minCheckInterval = time.Second     // the pause between two checks of all histories, because there may be many
)

// Outbox sends an envelope when the entity's state is committed.
type Outbox interface {
	Route(e *envelope.Envelope)
	Sender() resend.Sender
}

// IsEmpty reports whether nothing would be lost if the entity were evicted.
func (p *Endpoint) IsEmpty() bool {
	return p == nil || len(p.queues)+len(p.histories)+len(p.parked) == 0
}

// IsSendingTo is IsSending for one receiver.
func (p *Endpoint) IsSendingTo(key string) bool { return p != nil && p.queues[key] != nil }

// IsSending reports whether a message has no outcome yet.
func (p *Endpoint) IsSending() bool { return p != nil && len(p.queues) > 0 }

// HasOnlyMessagesFrom reports whether messages wait for a receiver, and all were sent by parts with matching topics.
func (p *Endpoint) HasOnlyMessagesFrom(receiverKey string, matches func(topic string) bool) bool {
	q := p.queues[receiverKey]
	return q != nil && len(q.list) > 0 && !slices.ContainsFunc(q.list, func(m message) bool { return !matches(m.FromTopic) })
}

// IsFull reports whether so many messages wait that the entity should accept no more commands.
func (p *Endpoint) IsFull() bool { return p != nil && (p.waiting >= maxWaiting || p.bytes >= maxBytes) }

// entryBytes is the approximate size of a waiting message without its payload, or of a queue.
const entryBytes = 256

// HeldBytes estimates the memory used by the messages that await an outcome.
func (p *Endpoint) HeldBytes() int {
	if p == nil {
		return 0
	}
	return p.bytes + entryBytes*(p.waiting+len(p.queues))
}

// Flush sends the messages that are due, and expires old histories. next is when it has to be called again; ok is false if that depends on
// new messages only. ownKey is the entity's key.
func (p *Endpoint) Flush(c *state.Change, now time.Time, ownKey string, out Outbox) (next time.Time, ok bool) {
	if p.IsEmpty() {
		return next, false
	}

	p.sendReadyQueues(now, ownKey, out)
	if len(p.queues) > 0 && !p.nextResend.After(now) {
		p.resendOverdueQueues(now, ownKey, out)
	}
	if len(p.histories) > 0 && !p.nextCheck.After(now) {
		p.resendOrExpireDueHistories(c, now, ownKey, out)
	}
	if len(p.queues) > 0 && (len(p.histories) == 0 || p.nextResend.Before(p.nextCheck)) {
		return p.nextResend, true
	}
	return p.nextCheck, len(p.histories) > 0
}

// allocateMessageNumber returns the number for the next message.
func (p *Endpoint) allocateMessageNumber(now time.Time) uint64 {
	p.lastNumber = max(p.lastNumber+1, timeToNumber(now))
	return p.lastNumber
}

// timeToNumber converts a time to a message number.
func timeToNumber(t time.Time) uint64 { return uint64(max(t.UnixMicro(), 0)) }
