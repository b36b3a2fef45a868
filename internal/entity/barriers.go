package entity

import (
	"slices"

	"gamed/internal/envelope"
	"gamed/internal/replica"
)

// After a durable change, only output that depends on it waits for the store (rule 1 of docs/how-it-works/architecture.md). Example: Ann's
// deposit waits for a database that hangs, and she keeps chatting. So a player remembers which of its parts have such a change. A room has
// one part, so all its output waits.

// Entries of Runtime.unstored that are not topics.
const (
	anyPart = "*" // all parts: a durable change is pending that belongs to no known part
	// OwnStream stands for the stream of pushes that the player's entity sends itself, as opposed to a room's. They are ordered, so those
	// behind a push that waits for the store wait too.
	OwnStream = ""
)

// resetBarrier prepares the outbox for a new message.
func (r *Runtime) resetBarrier() {
	switch {
	case r.isRoom:
		r.hasHeldRequests = true
		return
	case !r.Outbox.MayLackDurableChange():
		r.unstored = r.unstored[:0]
		r.hasHeldRequests = false
	case len(r.unstored) == 0:
		r.unstored = append(r.unstored, anyPart)
	}
	r.Outbox.Barrier = replica.AfterCopies
}

// IsUnstored reports whether the output of a topic's part has to wait until earlier durable changes are persisted.
func (r *Runtime) IsUnstored(topic string) bool {
	return r.isRoom || slices.Contains(r.unstored, anyPart) || slices.Contains(r.unstored, topic)
}

// HasUnstoredParts reports whether IsUnstored holds for any part of a player.
func (r *Runtime) HasUnstoredParts() bool { return len(r.unstored) > 0 }

func (r *Runtime) barrierOf(topic string) replica.Barrier {
	if r.IsUnstored(topic) {
		return replica.AfterDurable
	}
	return replica.AfterCopies
}

// DependOn declares that what the entity sends from now on, until the end of the message, may reveal the state of a part.
func (r *Runtime) DependOn(topic string) {
	if r.IsUnstored(topic) {
		r.Outbox.Barrier = replica.AfterDurable
	}
}

// MarkDependent records that the current message affects the part of topic. If the message's output has to wait for the store, that part's
// later output has to wait too.
func (r *Runtime) MarkDependent(topic string) {
	if r.Outbox.Barrier != replica.AfterCopies && !r.IsUnstored(topic) {
		r.unstored = append(r.unstored, topic)
	}
	r.DependOn(topic)
}

// markDurable makes the current message's state change durable, and attributes it to the part of topic.
func (r *Runtime) markDurable(topic string) {
	r.Outbox.MarkDurable()
	r.Outbox.Barrier = replica.AfterDurable
	r.MarkDependent(topic)
}

// Checkpoint returns the state that must be committed before a message may reveal the topic's part; see replica.Outbox.Checkpoint.
func (r *Runtime) Checkpoint(topic string) replica.Checkpoint {
	return r.Outbox.Checkpoint(r.barrierOf(topic))
}

// deliveryOutbox sends the envelopes of Deliver once the entity's state is persisted. Otherwise the receiver could make a durable change
// because of them, and a crash could lose the sender's change that caused it. While the store is unavailable they are sent without waiting,
// and are flagged accordingly.
type deliveryOutbox struct {
	*Runtime
	isAnswer bool // the outcomes that it sends belong to the message being handled
}

// Route implements deliver.Outbox.
func (o deliveryOutbox) Route(e *envelope.Envelope) {
	barrier := replica.AfterDurable
	switch {
	case o.isAnswer:
		barrier = o.Outbox.Barrier
	case e.Kind == envelope.Deliver && o.deliveries.HasOnlyMessagesFrom(e.Key, func(topic string) bool { return !o.IsUnstored(topic) }):
		barrier = replica.AfterCopies
	}
	if o.deps.Replica.CheckStorable(o.Key) != nil { // even a persisted state may be outdated, for example on a node that is cut off
		e.Flags |= envelope.FlagUnsaved
	}
	o.Outbox.SendAfterFlush(barrier, envelope.NodeID{}, e)
}
