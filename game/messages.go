package game

import (
	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
	"gamed/protocol"
)

// Deliver sends a message that an [OnDeliver] executes exactly once, even if nodes crash, parts move or the network is partitioned. Use it
// for money.
//
// The message is saved with this part's state as soon as the handler returns. The server retries until the receiver has executed or
// rejected it. Each receiver executes this part's messages in the order in which they were sent. [OnDelivered] gets the outcome.
//
// Deliver panics if the payload exceeds 64 KiB. While 256 messages are pending for one receiver, a call that would add one fails with busy,
// and all its changes are rolled back.
func (c *Context) Deliver(to Address, event AnyName, v any) {
	c.raw().Deliver(part.Address(to), eventName(event, v), v)
}

// OnDeliver handles a message sent with [Context.Deliver]. Clients cannot send such messages. An error rejects the message, except that
// busy and unavailable cause a retry.
func OnDeliver[S any, C AnyContext, In any, E Name[In]](event E, f func(*S, C, In) error) Handler[S, C] {
	h := newEventHandler(string(event), fromParts, func(s *S, c C, in In) (None, error) { return None{}, f(s, c, in) })
	key := handlerID{Kind: "game.OnDeliver", Name: h.event}
	return newHandler(key, func(l *handlers[S, C]) {
		l.receivers[h.event], l.payloadCheckers[key] = h, newPayloadChecker[In](h.event)
	})
}

// payloadChecker tries to decode a payload, and counts the keys that the handler's type has no field for.
type payloadChecker func(Payload, codec.Mode) (ignored int, err error)

func newPayloadChecker[T any](event string) payloadChecker {
	c := typed.MustCodec[T](event, codec.Own)
	return func(p Payload, mode codec.Mode) (int, error) { return decodePayload(c, p, new(T), mode) }
}

// OnDelivered reports the outcome of Deliver to the sender, exactly once. Use it to compensate for a rejection, for example with a refund.
// Without this hook, a rejected message becomes a dead letter.
func OnDelivered[S any, C AnyContext, In any, E Name[In]](event E, f func(s *S, c C, sent In, refused error)) Handler[S, C] {
	key := handlerID{Kind: "game.OnDelivered", Name: string(event)}
	decode := mustDecoder[In](string(event))
	return newHandler(key, func(l *handlers[S, C]) {
		l.payloadCheckers[key] = newPayloadChecker[In](key.Name)
		l.hooks.Outcomes[key] = func(s *S, c C, sent, _ part.Payload, err error) { f(s, c, decode(Payload(sent)), err) }
	})
}

// KeepDeadLetter is for an [OnDelivered] that cannot compensate for a rejection. The message stays as a dead letter, until an operator
// resends or drops it. OnDelivered does not run for it a second time. In other handlers, and without a rejection, KeepDeadLetter does
// nothing.
func (c *Context) KeepDeadLetter() { c.raw().Outcome().IsDeadLetter = true }

// Ask sends a request to an [OnAsk] in another part. [OnReply] gets the reply, even if either side moves or its node dies meanwhile. It
// gets unavailable if the receiver cannot be reached for a minute, and at once if 4,096 requests of the sender are open. A request or reply
// has at most 3 MiB; a handler that sends more is undone.
//
// Ask panics if the sender has no OnReply for the event.
func (c *Context) Ask(to Address, event AnyName, v any) {
	name := eventName(event, v)
	typed.RequireHandler(c, "game.OnReply", name)
	p := part.OwnPayloadOf(v)
	c.raw().Ask(part.Address(to), name, p, typed.EncodeTag(handlerID{Kind: "game.OnReply", Name: name}, p))
}

// OnAsk handles a request sent with [Context.Ask], or by a backend with POST /api/v1/ask. Clients cannot send such requests.
// f must be read-only.
func OnAsk[S any, C AnyContext, In, Out any, E Name[In]](event E, f func(S, C, In) (Out, error)) Handler[S, C] {
	h := newReadOnlyHandler(string(event), fromParts, f)
	return newHandler(handlerID{Kind: "game.OnAsk", Name: h.event}, func(l *handlers[S, C]) { l.askHandlers[h.event] = h })
}

// OnReply receives the reply to Ask. err is nil or a [*Refusal].
func OnReply[S any, C AnyContext, In, Out any, E Name[In]](event E, f func(s *S, c C, asked In, answer Out, err error)) Handler[S, C] {
	return answerHandler(handlerID{Kind: "game.OnReply", Name: string(event)}, codec.Lenient, f)
}

// answerHandler makes the handler for the reply to Ask, or for the result of a task.
func answerHandler[S any, C AnyContext, In, Out any](key handlerID, mode codec.Mode, f func(*S, C, In, Out, error)) Handler[S, C] {
	decode := mustDecoder[In](key.Name)
	out := typed.MustCodec[Out](key.Name, codec.Own)
	handle := func(s *S, c C, sent, p part.Payload, err error) {
		var answer Out
		if err == nil {
			if _, decodeErr := typed.DecodePayload(out, p, &answer, mode); decodeErr != nil {
				err = Refuse(protocol.CodeInvalid, "reply to %s: %v", key.Name, decodeErr)
			}
		}
		f(s, c, decode(Payload(sent)), answer, err)
	}
	return newHandler(key, func(l *handlers[S, C]) { l.hooks.Outcomes[key] = handle })
}
