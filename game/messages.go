package game

import (
	"strings"

	"gamed/internal/part"
	"gamed/internal/part/codec"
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
	c.raw.Deliver(part.Address(to), eventName(event, v), v)
}

// OnDeliver handles a message sent with [Context.Deliver]. Clients cannot send such messages. An error rejects the message, except that
// busy and unavailable cause a retry.
func OnDeliver[S any, C AnyContext, In any, E Name[In]](event E, f func(*S, C, In) error) Handler[S, C] {
	h := newEventHandler(string(event), fromParts, func(s *S, c C, in In) (None, error) { return None{}, f(s, c, in) })
	key := handlerID{"OnDeliver", h.event}
	return Handler[S, C]{key, func(l *handlers[S, C]) {
		l.receivers[h.event], l.payloadCheckers[key] = h, newPayloadChecker[In](h.event)
	}}
}

// payloadChecker tries to decode a payload, and counts the keys that the handler's type has no field for.
type payloadChecker func(Payload, codec.Mode) (ignored int, err error)

func newPayloadChecker[T any](event string) payloadChecker {
	c := mustCodec[T](event, codec.Own)
	return func(p Payload, mode codec.Mode) (int, error) { return decodePayload(c, p, new(T), mode) }
}

// OnDelivered reports the outcome of Deliver to the sender, exactly once. Use it to compensate for a rejection, for example with a refund.
// Without this hook, a rejected message becomes a dead letter.
func OnDelivered[S any, C AnyContext, In any, E Name[In]](event E, f func(s *S, c C, sent In, refused error)) Handler[S, C] {
	key := handlerID{"OnDelivered", string(event)}
	decode := mustDecoder[In](string(event))
	return Handler[S, C]{key, func(l *handlers[S, C]) {
		l.payloadCheckers[key] = newPayloadChecker[In](key.name)
		l.outcomes[key] = func(s *S, c C, sent, _ Payload, err error) { f(s, c, decode(sent), err) }
	}}
}

// KeepDeadLetter is for an [OnDelivered] that cannot compensate for a rejection. The message stays as a dead letter, until an operator
// resends or drops it. OnDelivered does not run for it a second time. In other handlers, and without a rejection, KeepDeadLetter does
// nothing.
func (c *Context) KeepDeadLetter() { c.raw.KeepDeadLetter() }

// Ask sends a request to an [OnAsk] in another part. [OnReply] gets the reply, even if either side moves or its node dies meanwhile. It
// gets unavailable if the receiver cannot be reached for a minute, and at once if 4,096 requests of the sender are open. A request or reply
// has at most 3 MiB; a handler that sends more is undone.
//
// Ask panics if the sender has no OnReply for the event.
func (c *Context) Ask(to Address, event AnyName, v any) {
	name := eventName(event, v)
	c.requireHandler(replyKind, name)
	p := part.OwnPayloadOf(v)
	c.raw.Call(part.Address(to), name, p, encodeTag(handlerID{replyKind, name}, p))
}

// OnAsk handles a request sent with [Context.Ask], or by a backend with POST /api/v1/ask. Clients cannot send such requests.
// f must be read-only.
func OnAsk[S any, C AnyContext, In, Out any, E Name[In]](event E, f func(S, C, In) (Out, error)) Handler[S, C] {
	h := newReadOnlyHandler(string(event), fromParts, f)
	return Handler[S, C]{handlerID{"OnAsk", h.event}, func(l *handlers[S, C]) { l.askHandlers[h.event] = h }}
}

// OnReply receives the reply to Ask. err is nil or a [*Refusal].
func OnReply[S any, C AnyContext, In, Out any, E Name[In]](event E, f func(s *S, c C, asked In, answer Out, err error)) Handler[S, C] {
	return answerHandler(handlerID{replyKind, string(event)}, codec.Lenient, f)
}

// answerHandler makes the handler for the reply to Ask, or for the result of a task.
func answerHandler[S any, C AnyContext, In, Out any](key handlerID, mode codec.Mode, f func(*S, C, In, Out, error)) Handler[S, C] {
	decode := mustDecoder[In](key.name)
	out := mustCodec[Out](key.name, codec.Own)
	handle := func(s *S, c C, sent, p Payload, err error) {
		var answer Out
		if err == nil {
			if _, decodeErr := decodePayload(out, p, &answer, mode); decodeErr != nil {
				err = Refuse(protocol.CodeInvalid, "reply to %s: %v", key.name, decodeErr)
			}
		}
		f(s, c, decode(sent), answer, err)
	}
	return Handler[S, C]{key, func(l *handlers[S, C]) { l.outcomes[key] = handle }}
}

// The kind of OnReply's handlers, and its spelling in stored tags. That is the hook's name in 0.1.0, and must not change.
const (
	replyKind       = "OnReply"
	storedReplyKind = "OnAnswer"
)

// encodeTag makes the tag of a call or task: a string that names the handler for the result, and contains the request's payload. The
// runtime saves the tag, so the handler gets that payload even after a crash.
func encodeTag(handler handlerID, sent Payload) string {
	if handler.kind == replyKind {
		handler.kind = storedReplyKind
	}
	return handler.kind + " " + handler.name + "\x00" + string(sent)
}

func parseTag(tag string) (handler handlerID, sent Payload) {
	head, tail, _ := strings.Cut(tag, "\x00")
	handler.kind, handler.name, _ = strings.Cut(head, " ")
	if handler.kind == storedReplyKind {
		handler.kind = replyKind
	}
	return handler, Payload(tail)
}
