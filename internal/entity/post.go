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

// ensurePost returns the entity's Post, and makes it at the first use. Most entities never need one.
func (r *Runtime) ensurePost() *deliver.Post {
	if r.post == nil {
		r.post = &deliver.Post{}
	}
	return r.post
}

// deliver sends the message of an EffectDeliver, on the terms of this version of the game.
func (r *Runtime) deliver(w *shard.Worker, p *Part, e *part.Effect, isDurable bool) {
	terms := r.termsFor(e)
	ignored, isHeard := hears(p, e.Event, e.Payload)
	terms.IsDurable = isDurable
	terms.IsUnheard = !isHeard
	terms.SenderIgnores = ignored
	r.ensurePost().Add(&r.local.Change, w.Now(), p.Topic, e, terms)
}

// termsFor finds out whether the receiver could execute a message if it ran on this node.
func (r *Runtime) termsFor(e *part.Effect) deliver.Terms {
	name, id, _ := protocol.SplitTopic(e.Address.Topic)
	var receiver part.Stater
	switch g := r.deps.Games[name]; {
	case g == nil || g.HasTopic != nil && !g.HasTopic(id):
	case e.Address.Player == "" && g.Room != nil:
		receiver = g.Room(id)
	case e.Address.Player != "" && g.Player != nil:
		receiver = g.Player(id)
	}

	ignored, err := receives(receiver, e.Event, e.Payload, true)
	if r.deps.Mistake != nil && errors.Is(err, part.ErrNoEvent) {
		r.deps.Mistake(fmt.Sprintf("Deliver of %q to %v: %v: check the name, or add a game.Receive", e.Event, e.Address, err))
	}
	return deliver.Terms{MayWait: receiver != nil && err == nil, ReceiverIgnores: ignored}
}

func receives(impl part.Stater, event string, p part.Payload, isStrict bool) (ignored int, err error) {
	if reader, ok := impl.(part.Reader); ok {
		return reader.Receives(event, p, isStrict)
	}
	return 0, nil
}

func hears(p *Part, event string, sent part.Payload) (ignored int, ok bool) {
	if reader, ok := p.Impl.(part.Reader); ok {
		return reader.Hears(event, sent)
	}
	_, ok = p.Impl.(part.Deliverer)
	return 0, ok
}

// flushPost sends the messages that are due, and shows the letters to operators.
func (r *Runtime) flushPost(w *shard.Worker) {
	r.post.IsClosing = false
	r.Timers.Each(func(t actor.Timer) { r.post.IsClosing = r.post.IsClosing || t.Name == actor.Closing })
	if at, ok := r.post.Flush(&r.local.Change, w.Now(), r.Key, &r.Outbox); ok {
		w.WakeAt(at)
	}
	if !r.post.TellAt.IsZero() {
		w.WakeAt(r.post.TellAt)
	}
	if letters, hasChanged := r.post.Letters(); hasChanged {
		r.deps.Troubles.update(r.Key, func(t *Trouble) { t.Letters = letters })
	}
}

// receive lets the parts execute messages that other entities sent with Deliver.
func (r *Runtime) receive(w *shard.Worker, batch *deliver.Batch) {
	if r.IsBusy() {
		return // the senders send them again
	}
	r.ensurePost().Receive(&r.local.Change, w.Now(), r.Key, batch, &r.Outbox, func(m *deliver.Incoming) part.Answer {
		a, isUnknown := r.executeDelivered(w, m)
		if isUnknown && m.MayWait {
			a.Code = deliver.CodeUnknown
		}
		return a
	})
}

// executeDelivered executes one message. isUnknown says that another version of the game might not refuse it.
func (r *Runtime) executeDelivered(w *shard.Worker, m *deliver.Incoming) (a part.Answer, isUnknown bool) {
	if refusal := r.Quarantined(w); refusal != nil {
		return *refusal, false
	}

	p, refusal := r.host.Part(m.Topic)
	if p == nil {
		return *refusal, refusal.Code == protocol.CodeNotFound
	}

	f := r.Begin(w, p)
	ignored, err := receives(p.Impl, m.Event, m.Payload, !m.MayWait) // only an older version has a reason to leave out a key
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
	if m.IsDurable { // otherwise the sender could forget what the receiver then loses
		r.local.Context.Durable()
	}

	out := r.Call(w, p, false)
	if out.Forward {
		return part.Failed(protocol.CodeInvalid, -1, "a message of another entity was forwarded"), false
	}

	r.Execute(w, p, out)
	return out.Answer, r.local.Context.Outcome().IsUnknown
}

// reportOutcomes tells the parts the outcomes of the messages that they sent with Deliver.
func (r *Runtime) reportOutcomes(w *shard.Worker, answer *deliver.Outcomes) {
	tell := func(m *deliver.Sent) deliver.Verdict { return r.tellOutcome(w, m) }
	r.ensurePost().Answered(&r.local.Change, w.Now(), r.Key, answer, &r.Outbox, tell)
	r.Timers.Release(actor.Closing)
}

// tellPostponed tells the parts the outcomes that an earlier owner's version of the game could not handle.
func (r *Runtime) tellPostponed(w *shard.Worker) {
	if r.post == nil || r.post.TellAt.IsZero() || r.post.TellAt.After(w.Now()) {
		return
	}
	r.post.TellAt = time.Time{}
	if r.post.TellAgain(&r.local.Change, func(m *deliver.Sent) deliver.Verdict { return r.tellOutcome(w, m) }) {
		r.post.TellAt = r.retryAt(w)
	}
	r.Timers.Release(actor.Closing)
}

// tellOutcome ends one message. That is as durable as its sending: the receiver may forget the outcome once the sender has it.
func (r *Runtime) tellOutcome(w *shard.Worker, m *deliver.Sent) deliver.Verdict {
	if m.IsDurable && r.deps.Replica.Storable(r.Key) != nil {
		return deliver.NotNow
	}

	verdict := deliver.Settled
	switch {
	case !m.IsUnheard:
		verdict = r.runDelivered(w, m)
	case m.Code != protocol.CodeOK:
		verdict = deliver.Dead
		if r.deps.Mistake != nil {
			r.deps.Mistake(fmt.Sprintf("%v refused %q (%s), and %s has no game.Delivered for it", m.To, m.Event, m.Text, m.Topic))
		}
	}

	if m.IsDurable && verdict != deliver.NotNow {
		r.Outbox.Durable()
	}
	if verdict == deliver.Dead {
		r.deps.Log.Warn("a refused message is a dead letter", "key", r.Key, "to", m.To, "event", m.Event, "code", m.Code, "text", m.Text)
	}
	return verdict
}

func (r *Runtime) runDelivered(w *shard.Worker, m *deliver.Sent) deliver.Verdict {
	r.CloseIfAsked(w)
	p := r.PartOf(m.Topic)
	if p == nil {
		return deliver.Postponed
	}
	if ignored, ok := hears(p, m.Event, m.Payload); !ok || ignored > m.SenderIgnores {
		return deliver.Postponed
	}

	hasPaidOut := r.isClosing(p) && r.Timers.Period(p.Scope(), actor.Closing) == 0
	result := invokeEvenIfClosing(r, w, p, func(h part.Deliverer, c *part.Context) {
		if m.IsDurable {
			c.Durable()
		}
		h.Delivered(c, &m.Delivery)
	})

	isTakenBack := m.Code != protocol.CodeOK && !r.local.Context.Outcome().HasDelivered
	switch {
	case result != done:
		return deliver.NotNow
	case hasPaidOut && isTakenBack: // into a state that is about to be deleted
		return deliver.Dead
	}
	return deliver.Settled
}

// Errors of Runtime.EndLetter.
var (
	ErrNoLetter = errors.New("there is no such letter")
	ErrNotDead  = errors.New("there is no such dead letter; a message that waits is sent again by itself")
)

// EndLetter does what an operator asks for: it sends a dead letter again, or drops a letter. The host calls Start before and Finish after.
func (r *Runtime) EndLetter(w *shard.Worker, id uint64, isRetry bool) error {
	if err := r.deps.Replica.Storable(r.Key); err != nil {
		return err
	}

	post := r.ensurePost()
	change := &r.local.Change
	switch m := post.TakeDead(change, id); {
	case m != nil && isRetry: // under a new id, because the receiver remembers that it has refused the old one
		e := &part.Effect{Address: m.To, Event: m.Event, Payload: m.Payload}
		terms := r.termsFor(e)
		terms.IsDurable = true
		terms.IsUnheard = true
		post.Add(change, w.Now(), m.Topic, e, terms)
	case isRetry:
		return ErrNotDead
	case m == nil && !post.StopWaiting(change, id):
		return ErrNoLetter
	}

	r.Outbox.Durable() // or a power cut would bring the letter back, and it could be paid twice
	r.Timers.Release(actor.Closing)
	return nil
}
