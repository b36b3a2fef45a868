package gametest

import (
	"time"

	"gamed/game"
	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Pending is a call that was begun with Start.
type Pending struct {
	world    *World
	deadline time.Time
	code     protocol.Code // "": there is no reply yet
	payload  game.Payload
}

// Done reports whether the reply has arrived.
func (p *Pending) Done() bool { return p.code != "" }

// Wait returns the reply: CodeOK and the payload, or another code and a map with the key "message". If needed, it advances the
// clock. It waits for a minute at most, and then returns unavailable; the call stays pending.
func (p *Pending) Wait() (protocol.Code, game.Payload) {
	p.world.tb.Helper()
	p.world.runUntil(p.deadline, p.Done)
	if !p.Done() {
		return protocol.CodeUnavailable, wire.AppendFailure(nil, "no reply before the deadline", -1)
	}
	return p.code, p.payload
}

// Call calls an event of a part as another part would, not as a client, and waits for the reply as [Player.Call] does.
func (w *World) Call(from, to game.Address, event string, payload any) (protocol.Code, game.Payload) {
	w.tb.Helper()
	return w.startCall(from, to, event, payload).Wait()
}

func (w *World) startCall(from, to game.Address, event string, payload any) *Pending {
	w.lastID++
	p := &Pending{world: w, deadline: w.Now().Add(part.AskTimeout)}
	e := envelope.NewCall(envelope.Call, envelope.KeyOf(part.Address(from)), from.Topic, part.Address(to), event, w.encodePayload(payload))
	e.Ref = 1<<63 + w.lastID
	w.interceptors[answerID{key: e.From, ref: e.Ref}] = func(a *envelope.Envelope) {
		p.code = a.Answer().Code
		p.payload = a.Payload
	}
	w.deliverToEntity(e)
	w.runUntilIdle()
	return p
}

// Deliver sends a message as another part would with [game.Context.Deliver]. It returns CodeOK if the message was executed, or the code of
// the rejection. If the receiver asks for a retry, the code is CodeUnavailable, and the message is not resent.
func (w *World) Deliver(from, to game.Address, event string, payload any) protocol.Code {
	w.runUntilIdle()
	var endpoint deliver.Endpoint
	var change state.Change
	var out routeFunc
	key := envelope.KeyOf(part.Address(from))
	code := protocol.CodeUnavailable

	handleOutcomes := func(m *deliver.Outcomes) {
		endpoint.HandleOutcomes(&change, w.Now(), key, m, out, func(d *deliver.Sent) deliver.Disposition {
			if d.Code == deliver.CodeRedirect {
				return deliver.Redirected
			}
			code = d.Code
			return deliver.Handled
		})
		endpoint.Flush(&change, w.Now(), key, out)
	}
	out = func(e *envelope.Envelope) {
		envelope.Open(e, func(b *deliver.Batch) {
			if b.First() != nil {
				w.interceptors[answerID{key: key, receiver: e.Key}] = func(a *envelope.Envelope) { envelope.Open(a, handleOutcomes) }
			}
		})
		w.deliverToEntity(*e)
	}

	effect := part.Effect{Address: part.Address(to), Event: event, Payload: part.Payload(w.encodePayload(payload))}
	endpoint.Add(&change, w.Now(), from.Topic, &effect, deliver.Terms{})
	endpoint.Flush(&change, w.Now(), key, out)
	w.runUntilIdle()
	return code
}

// routeFunc implements deliver.Outbox.
type routeFunc func(*envelope.Envelope)

func (s routeFunc) Route(e *envelope.Envelope) { s(e) }

// Sender implements deliver.Outbox.
func (routeFunc) Sender() resend.Sender { return resend.Sender{} }
