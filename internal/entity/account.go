package entity

import (
	"slices"

	"gamed/internal/entity/deliver"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// AccountTopic is the sending and receiving topic of the messages that link a guest to an account. No game can have this topic.
const AccountTopic = "player:account"

// AccountHost is the Host of a player, which can be linked and erased.
type AccountHost interface {
	// InterceptDelivery returns the outcome of a durable message (Deliver) that must not reach game code. It returns nil for all others.
	InterceptDelivery(w *shard.Worker, m *deliver.Incoming) *part.Reply
	// AccountDelivered gets the outcome of DeliverToAccount, once.
	AccountDelivered(m *deliver.Sent)
	// IsDrained reports whether the player is being erased, and the erasure no longer waits for replies and tasks. A late result must then be
	// dropped, or it would recreate the erased game state.
	IsDrained() bool
}

// DeliverToAccount sends a durable message that the AccountHost of another player executes exactly once.
func (r *Runtime) DeliverToAccount(w *shard.Worker, player, event string, payload []byte) {
	effect := part.Effect{Address: part.Address{Player: player, Topic: AccountTopic}, Event: event, Payload: payload}
	r.ensureDeliveryEndpoint().Add(&r.local.Change, w.Now(), AccountTopic, &effect, deliver.Terms{IsDurable: true})
}

// MarkAllDurable makes the current message's state change durable. The output of all the entity's parts waits until the change is
// persisted.
func (r *Runtime) MarkAllDurable() { r.markDurable(anyPart) }

// IsDelivering reports whether a Deliver message has no outcome yet.
func (r *Runtime) IsDelivering() bool { return r.deliveries.IsSending() }

// ErasePart is ClosePart for a part that must not come back, so it cancels the part's calls and tasks first. A part that this version
// cannot read is deleted without its OnClose. Otherwise nobody could erase a player who has played a game that was retired.
func (r *Runtime) ErasePart(w *shard.Worker, p *Part) {
	if p.awaitsRelease {
		return
	}
	if !r.isClosing(p) {
		r.cancelAwaitedAnswers(p.Topic)
	}
	if !p.isUnreadable {
		r.ClosePart(w, p)
		return
	}

	r.deps.Log.Warn("a part is erased without OnClose, because this version of its game cannot read it", "key", r.Key, "topic", p.Topic)
	r.Timers.CancelAll(p.Scope())
	r.dirty |= dirtyTimers
	r.deletePartState(p)
}

func (r *Runtime) cancelAwaitedAnswers(topic string) {
	var tags []string
	r.eachAwaitedAnswer(func(a *awaitedAnswer) {
		if a.topic == topic {
			tags = append(tags, a.tag)
			r.dirty |= a.sectionFlag()
		}
	})
	for _, tag := range tags {
		r.stopTasks(topic, tag)
	}

	r.failures = slices.DeleteFunc(r.failures, func(f scheduledFailure) bool { return f.awaited.topic == topic })
	r.CancelRequests(func(q *Request) bool { return q.isOfPart() && q.FromTopic == topic })
}
