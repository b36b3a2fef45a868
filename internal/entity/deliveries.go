package entity

import (
	"errors"
	"fmt"
	"time"

	"gamed/internal/entity/deliver"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// ensureDeliveryEndpoint returns the entity's deliver.Endpoint, and creates it at the first use. Most entities never need one.
func (r *Runtime) ensureDeliveryEndpoint() *deliver.Endpoint {
	if r.deliveries == nil {
		r.deliveries = &deliver.Endpoint{}
	}
	return r.deliveries
}

// queueDurableMessage queues the message of an EffectDeliver. It records whether this version of the game can handle the message and its
// outcome (deliver.Terms), because another version may get them during an upgrade.
func (r *Runtime) queueDurableMessage(w *shard.Worker, p *Part, e *part.Effect, isDurable bool) {
	terms := r.receiverCompatibilityTerms(e)
	ignored, hasHandler := hasOutcomeHandler(p, e.Event, e.Payload)
	terms.IsDurable = isDurable
	terms.IsOfGuests = r.sendsForGuests(p)
	terms.LacksOutcomeHandler = !hasHandler
	terms.SenderIgnores = ignored
	r.ensureDeliveryEndpoint().Add(&r.local.Change, w.Now(), p.Topic, e, terms)
}

// receiverCompatibilityTerms finds out whether the receiver could execute a message if it ran on this node.
func (r *Runtime) receiverCompatibilityTerms(e *part.Effect) deliver.Terms {
	receiver := r.deps.capabilitiesAt(e.Address)
	ignored, err := checkReceivable(receiver, e.Event, e.Payload, part.ThisVersion)
	if r.deps.ReportMistake != nil && errors.Is(err, part.ErrNoEvent) {
		r.deps.ReportMistake(fmt.Sprintf("Deliver of %q to %v: %v: check the name, or add a game.OnDeliver", e.Event, e.Address, err))
	}
	return deliver.Terms{MayWait: receiver != nil && err == nil, ReceiverIgnores: ignored}
}

// capabilitiesAt returns the capabilities of the part at an address, or nil if this version of the game has no part there.
func (d *Deps) capabilitiesAt(a part.Address) *part.Capabilities {
	name, id, _ := protocol.SplitTopic(a.Topic)
	switch g := d.Games[name]; {
	case g == nil || !g.TopicExists(id):
	case a.Player == "" && g.Room != nil:
		return g.RoomCapabilities(id)
	case a.Player != "" && g.Player != nil:
		return g.PlayerCapabilities(id)
	}
	return nil
}

// CountIgnoredKeys returns how many keys in the payload of a Deliver message the receiving handler would ignore in this version of the
// game.
func (d *Deps) CountIgnoredKeys(to part.Address, event string, payload part.Payload) int {
	ignored, err := checkReceivable(d.capabilitiesAt(to), event, payload, part.Backend)
	if err != nil { // it would be rejected
		return 0
	}
	return ignored
}

func checkReceivable(receiver *part.Capabilities, event string, p part.Payload, origin part.Origin) (ignored int, err error) {
	if receiver == nil || receiver.CheckDelivery == nil {
		return 0, nil
	}
	return receiver.CheckDelivery(event, p, origin)
}

func hasOutcomeHandler(p *Part, event string, sent part.Payload) (ignored int, ok bool) {
	if p.Caps.CheckOutcome == nil {
		return 0, false
	}
	return p.Caps.CheckOutcome(event, sent)
}

// flushDurableMessages sends the messages that are due, and shows the stuck messages to operators.
func (r *Runtime) flushDurableMessages(w *shard.Worker) {
	r.deliveries.IsClosing = false
	r.Timers.Each(func(t actor.Timer) { r.deliveries.IsClosing = r.deliveries.IsClosing || t.Name == actor.Closing })
	if at, ok := r.deliveries.Flush(&r.local.Change, w.Now(), r.Key, deliveryOutbox{Runtime: r}); ok {
		w.WakeAt(at)
	}
	if !r.deliveries.RetryPostponedAt.IsZero() {
		w.WakeAt(r.deliveries.RetryPostponedAt)
	}
	if stuck, hasChanged := r.deliveries.StuckMessages(); hasChanged {
		r.deps.Problems.updateProblemOf(r.Key, func(t *Problem) { t.StuckMessages = stuck })
	}
}

// receiveDurableMessages lets the parts execute messages that other entities sent with Deliver. isUnsaved means that the sender's change
// that caused the messages may not be persisted.
func (r *Runtime) receiveDurableMessages(w *shard.Worker, batch *deliver.Batch, isUnsaved bool) {
	for i := range batch.Messages {
		r.DependOn(batch.Messages[i].Topic)
	}
	if r.Outbox.Refusal() != nil {
		return // no reply could leave, and the senders retry
	}

	isFull := r.deliveries.IsFull()
	out := deliveryOutbox{Runtime: r, isAnswer: true}
	r.ensureDeliveryEndpoint().Receive(&r.local.Change, w.Now(), r.Key, batch, out, func(m *deliver.Incoming) part.Reply {
		if isFull {
			return receiverFull
		}
		a, isUnknown := r.executeIncomingMessage(w, m, isUnsaved)
		if isUnknown && m.MayWait {
			a.Code = deliver.CodeUnknown
		}
		return a
	})
}

// executeIncomingMessage executes one message. isUnknown reports that the message was rejected only because this version of the game does
// not know its topic, event or keys, or cannot read the state. Another version might accept it.
func (r *Runtime) executeIncomingMessage(w *shard.Worker, m *deliver.Incoming, isUnsaved bool) (a part.Reply, isUnknown bool) {
	if !r.isRoom {
		if outcome := r.host.(AccountHost).InterceptDelivery(w, m); outcome != nil {
			return *outcome, false
		}
	}
	if refusal := r.QuarantineRefusal(w); refusal != nil {
		return *refusal, false
	}

	p, refusal := r.host.Part(m.Topic)
	if p == nil {
		return *refusal, refusal.Code == protocol.CodeNotFound
	}

	origin := part.ThisVersion
	if m.MayWait { // the sender's version could decode it, so a missing key means that the sender is older
		origin = part.AnyVersion
	}

	f := r.Begin(w, p)
	ignored, err := checkReceivable(p.Caps, m.Event, m.Payload, origin)
	switch {
	case p.isUnreadable:
		return cannotRead, true
	case m.IsFromClosing && r.isClosing(p):
		return part.Failed(protocol.CodeNotFound, -1, "the receiver was closed"), false
	case m.MayWait && ignored > m.ReceiverIgnores:
		return part.Failed(protocol.CodeInvalid, -1, "this version of the receiver does not know all keys of "+m.Event), true
	case err != nil && !errors.Is(err, part.ErrNoEvent):
		return part.Failed(protocol.CodeInvalid, -1, err.Error()), false
	}

	f.Message = &m.Message
	f.Delivery = m.ID
	f.IsUnsaved = isUnsaved && !m.IsDurable // a durable message has waited for the store
	if m.IsDurable {                        // otherwise a crash could undo a message that the sender has already deleted
		r.local.Context.Durable()
	}

	out := r.Call(w, p)
	if out.Forward {
		return part.Failed(protocol.CodeInvalid, -1, "a message of another entity was forwarded"), false
	}

	r.Execute(w, p, out)
	return out.Reply, r.local.Context.Outcome().IsUnknown
}

// handleDeliveryOutcomes tells the parts the outcomes of the messages that they sent with Deliver.
func (r *Runtime) handleDeliveryOutcomes(w *shard.Worker, outcomes *deliver.Outcomes) {
	report := func(m *deliver.Sent) deliver.Disposition { return r.reportOutcomeOrDeadLetter(w, m) }
	r.ensureDeliveryEndpoint().HandleOutcomes(&r.local.Change, w.Now(), r.Key, outcomes, deliveryOutbox{Runtime: r}, report)
	r.Timers.Release(actor.Closing)
}

// retryPostponedOutcomes tells the parts the outcomes that an earlier owner's version of the game could not handle.
func (r *Runtime) retryPostponedOutcomes(w *shard.Worker) {
	if r.deliveries == nil || r.deliveries.RetryPostponedAt.IsZero() || r.deliveries.RetryPostponedAt.After(w.Now()) {
		return
	}
	r.deliveries.RetryPostponedAt = time.Time{}
	if r.deliveries.RetryPostponed(&r.local.Change, func(m *deliver.Sent) deliver.Disposition { return r.reportOutcomeOrDeadLetter(w, m) }) {
		r.deliveries.RetryPostponedAt = r.nextHandlerRetryTime(w)
	}
	r.Timers.Release(actor.Closing)
}

// reportOutcomeOrDeadLetter gives the part the outcome of one message. If the message was durable, the resulting change is durable too,
// because the receiver may forget the outcome once the sender has it.
func (r *Runtime) reportOutcomeOrDeadLetter(w *shard.Worker, m *deliver.Sent) deliver.Disposition {
	if m.IsDurable && r.deps.Replica.CheckStorable(r.Key) != nil {
		return deliver.RetrySoon
	}

	disposition := deliver.Handled
	switch {
	case m.Code == deliver.CodeRedirect:
		disposition = deliver.Redirected
	case m.Topic == AccountTopic:
		r.host.(AccountHost).AccountDelivered(m)
	case !m.LacksOutcomeHandler:
		disposition = r.runOutcomeHandler(w, m)
	case m.Code != protocol.CodeOK:
		disposition = deliver.DeadLetter
		if r.deps.ReportMistake != nil {
			r.deps.ReportMistake(fmt.Sprintf("%v refused %q (%s), and %s has no game.OnDelivered for it", m.To, m.Event, m.Text, m.Topic))
		}
	}

	if m.IsDurable && disposition != deliver.RetrySoon {
		r.markDurable(m.Topic)
	}
	if disposition == deliver.DeadLetter {
		r.deps.Log.Warn("a rejected message became a dead letter", "key", r.Key, "to", m.To, "event", m.Event, "code", m.Code, "text", m.Text)
	}
	return disposition
}

func (r *Runtime) runOutcomeHandler(w *shard.Worker, m *deliver.Sent) deliver.Disposition {
	r.CloseIfAsked(w)
	p := r.PartOf(m.Topic)
	if p == nil {
		return deliver.Postponed
	}
	if ignored, ok := hasOutcomeHandler(p, m.Event, m.Payload); !ok || ignored > m.SenderIgnores {
		return deliver.Postponed
	}

	hasRunOnClose := r.isClosing(p) && r.Timers.Period(p.Scope(), actor.Closing) == 0
	isKept := false
	result := r.invokeEvenIfClosing(w, p, part.Handler{Kind: part.OnDelivered, Name: m.Event}, func(c *part.Context) {
		if m.IsDurable {
			c.Durable()
		}
		p.Impl().OnDelivered(c, &m.Delivery)
		isKept = c.Outcome().IsDeadLetter
	})

	isTakenBack := m.Code != protocol.CodeOK && !r.local.Context.Outcome().HasDelivered
	switch {
	case result != resultDone:
		return deliver.RetrySoon
	case isKept && m.Code != protocol.CodeOK:
		return deliver.DeadLetter
	case hasRunOnClose && isTakenBack: // the refund went into a state that is about to be deleted
		return deliver.DeadLetter
	}
	return deliver.Handled
}

// Errors of Runtime.RetryOrDropMessage.
var (
	ErrNoStuckMessage = errors.New("there is no such letter")
	ErrNotDeadLetter  = errors.New("there is no such dead letter; a waiting message is retried automatically")
)

// RetryOrDropMessage executes an operator's request: it resends a dead letter, or drops a stuck message. The caller must call Runtime.Start
// before it, and Runtime.Finish after it.
func (r *Runtime) RetryOrDropMessage(w *shard.Worker, id uint64, isRetry bool) error {
	if err := r.deps.Replica.CheckStorable(r.Key); err != nil {
		return err
	}

	deliveries := r.ensureDeliveryEndpoint()
	change := &r.local.Change
	switch m := deliveries.TakeDeadLetter(change, id); {
	case m != nil && isRetry: // under a new id, because the receiver remembers that it has rejected the old one
		e := &part.Effect{Address: m.To, Event: m.Event, Payload: m.Payload}
		terms := r.receiverCompatibilityTerms(e)
		terms.IsDurable = true
		terms.LacksOutcomeHandler = true
		deliveries.Add(change, w.Now(), m.Topic, e, terms)
	case isRetry:
		return ErrNotDeadLetter
	case m == nil && !deliveries.StopWaiting(change, id):
		return ErrNoStuckMessage
	}

	r.markDurable(anyPart) // or a power cut would bring the message back, and it could be paid twice
	r.Timers.Release(actor.Closing)
	return nil
}

// IsDeliveringTo reports whether a Deliver message to an entity has no outcome yet.
func (r *Runtime) IsDeliveringTo(key string) bool { return r.deliveries.IsSendingTo(key) }
