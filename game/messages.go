package game

import (
	"strings"

	"gamed/internal/codec"
	"gamed/internal/part"
	"gamed/protocol"
)

// Deliver sends a message that a [Receive] executes exactly once and in order, even if nodes crash. Use it for money. It panics above
// 64 KiB. While 256 messages wait for one receiver, calls that add more are answered busy.
func (c *Context) Deliver(to Address, event string, v any) { c.raw.Deliver(to, event, v) }

// Receive handles a message of Deliver, which clients cannot send. An error refuses it; after busy or unavailable it comes again.
func Receive[S any, C AnyContext, In any, E Name[In]](event E, f func(*S, C, In) error) Handler[S, C] {
	h := newCallee(string(event), fromParts, func(s *S, c C, in In) (None, error) { return None{}, f(s, c, in) })
	key := hook{"Receive", h.event}
	return Handler[S, C]{key, func(l *handlers[S, C]) { l.received[h.event], l.readers[key] = h, readerOf[In](h.event) }}
}

// reader tries to read a payload, and counts the keys that it would lose.
type reader func(Payload, codec.Mode) (ignored int, err error)

func readerOf[T any](event string) reader {
	c := codecOf[T](event, codec.Own)
	return func(p Payload, mode codec.Mode) (int, error) { return read(c, p, new(T), mode) }
}

// Delivered tells the sender the outcome of Deliver, once. After a refusal, take the money back. Without it a refusal is a dead letter.
func Delivered[S any, C AnyContext, In any, E Name[In]](event E, f func(s *S, c C, sent In, refused error)) Handler[S, C] {
	key := hook{"Delivered", string(event)}
	decode := ownReader[In](string(event))
	return Handler[S, C]{key, func(l *handlers[S, C]) {
		l.readers[key] = readerOf[In](key.name)
		l.outcomes[key] = func(s *S, c C, sent, _ Payload, err error) { f(s, c, decode(sent), err) }
	}}
}

// Ask sends a question to an [OnAsk] of another part. [OnAnswer] gets the answer, or unavailable after 5 s.
func (c *Context) Ask(to Address, event string, v any) {
	c.need("OnAnswer", event)
	p := part.OwnPayloadOf(v)
	c.raw.Call(to, event, p, tagOf(hook{"OnAnswer", event}, p))
}

// OnAsk answers a question of Ask, which clients cannot send. It must change nothing.
func OnAsk[S any, C AnyContext, In, Out any, E Name[In]](event E, f func(S, C, In) (Out, error)) Handler[S, C] {
	h := newReader(string(event), fromParts, f)
	return Handler[S, C]{hook{"OnAsk", h.event}, func(l *handlers[S, C]) { l.questions[h.event] = h }}
}

// OnAnswer gets the answer to Ask. err is nil or a [*Refusal].
func OnAnswer[S any, C AnyContext, In, Out any, E Name[In]](event E, f func(s *S, c C, asked In, answer Out, err error)) Handler[S, C] {
	return answerHandler(hook{"OnAnswer", string(event)}, codec.Lenient, f)
}

// answerHandler makes the handler for the answer to a question, or for the result of a task.
func answerHandler[S any, C AnyContext, In, Out any](key hook, mode codec.Mode, f func(*S, C, In, Out, error)) Handler[S, C] {
	decode := ownReader[In](key.name)
	out := codecOf[Out](key.name, codec.Own)
	handle := func(s *S, c C, sent, p Payload, err error) {
		var answer Out
		if err == nil {
			if _, bad := read(out, p, &answer, mode); bad != nil {
				err = Refuse(protocol.CodeInvalid, "answer to %s: %v", key.name, bad)
			}
		}
		f(s, c, decode(sent), answer, err)
	}
	return Handler[S, C]{key, func(l *handlers[S, C]) { l.outcomes[key] = handle }}
}

// tagOf makes the tag of a call or task. The runtime saves the tag, so the handler gets what was sent even after a crash.
func tagOf(handler hook, sent Payload) string {
	return handler.kind + " " + handler.name + "\x00" + string(sent)
}

func parseTag(tag string) (handler hook, sent Payload) {
	head, tail, _ := strings.Cut(tag, "\x00")
	handler.kind, handler.name, _ = strings.Cut(head, " ")
	return handler, Payload(tail)
}
