package gametest

import (
	"time"

	"gamed/game"
	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/state"
	"gamed/protocol"
)

// Pending is a call that was begun with Start.
type Pending struct {
	world    *World
	deadline time.Time
	code     protocol.Code // "": there is no answer yet
	payload  game.Payload
}

// Done reports whether the answer is there.
func (p *Pending) Done() bool { return p.code != "" }

// Wait returns the answer: CodeOK and the payload, or another code and its failure (protocol.ParseFailure). If needed, it moves the clock
// forward. It waits no longer than a client (10 s) or a part (5 s) would.
func (p *Pending) Wait() (protocol.Code, game.Payload) {
	p.world.tb.Helper()
	p.world.runUntil(p.deadline, p.Done)
	if !p.Done() {
		return protocol.CodeUnavailable, protocol.AppendFailure(nil, "no answer within its deadline", -1)
	}
	return p.code, p.payload
}

// Call calls an event of a part as another part would, not as a client, and waits for the answer as [Player.Call] does.
func (w *World) Call(from, to game.Address, event string, payload any) (protocol.Code, game.Payload) {
	w.tb.Helper()
	return w.Start(from, to, event, payload).Wait()
}

// Start is Call without waiting for the answer.
func (w *World) Start(from, to game.Address, event string, payload any) *Pending {
	w.last++
	p := &Pending{world: w, deadline: w.Now().Add(part.CallTimeout)}
	e := envelope.NewCall(envelope.Call, envelope.KeyOf(from), from.Topic, to, event, w.encode(payload))
	e.Ref = 1<<63 + w.last
	e.TTL = part.CallTimeout
	w.catch[answerID{key: e.From, ref: e.Ref}] = func(a *envelope.Envelope) {
		p.code = a.Answer().Code
		p.payload = a.Payload
	}
	w.handle(e)
	w.settle()
	return p
}

// Deliver sends a message as another part would with [game.Context.Deliver]. It returns CodeOK if the message was executed, or the code of
// the refusal. If the receiver asks for another try, the code is CodeUnavailable, and the message is not sent again.
func (w *World) Deliver(from, to game.Address, event string, payload any) protocol.Code {
	w.settle()
	var post deliver.Endpoint
	var change state.Change
	var out sender
	key := envelope.KeyOf(from)
	code := protocol.CodeUnavailable

	answered := func(m *deliver.Outcomes) {
		post.HandleOutcomes(&change, w.Now(), key, m, out, func(d *deliver.Sent) deliver.Disposition { code = d.Code; return deliver.Handled })
		post.Flush(&change, w.Now(), key, out)
	}
	out = func(e *envelope.Envelope) {
		envelope.Open(e, func(b *deliver.Batch) {
			if b.First() != nil {
				w.catch[answerID{key: key, receiver: e.Key}] = func(a *envelope.Envelope) { envelope.Open(a, answered) }
			}
		})
		w.handle(*e)
	}

	post.Add(&change, w.Now(), from.Topic, &part.Effect{Address: to, Event: event, Payload: w.encode(payload)}, deliver.Terms{})
	post.Flush(&change, w.Now(), key, out)
	w.settle()
	return code
}

// sender implements deliver.Outbox.
type sender func(*envelope.Envelope)

func (s sender) Route(e *envelope.Envelope) { s(e) }
