package game

import (
	"fmt"
	"strings"

	"gamed/internal/entity/part"
	"gamed/internal/entity/part/codec"
	"gamed/protocol"
)

// Ask sends a question to another part, which needs a handler made by [OnAsk]. This part gets the answer through [OnAnswer], within CallTimeout.
// A question changes nothing, so unlike Deliver it leaves nothing behind at the receiver. It may be lost; the answer is then unavailable.
func (a *actor) Ask(to Address, event string, v any) {
	p := part.PayloadOf(v)
	a.c.Call(to, event, p, event+"\x00"+string(p)) // the server saves the tag, so the question survives a crash
}

// OnAsk makes the handler of a question that other parts send with Ask. Clients cannot send the event.
func OnAsk[S any, C Contexts, In, Out any](event string, f func(S, C, In) (Out, error)) Handler[S, C] {
	h := newEvent(event, func(s *S, c C, in In) (Out, error) { return f(*s, c, in) })
	h.reads = true
	return Handler[S, C]{func(l *handlers[S, C]) { put(l.questions, event, h) }}
}

// OnAnswer makes the function that gets the answer to a question of Ask. err is nil, or a [*Refusal].
func OnAnswer[S any, C Contexts, In, Out any](event string, f func(s *S, c C, asked In, answer Out, err error)) Handler[S, C] {
	in, out := codecOf[In](event, codec.Own, true), codecOf[Out](event, codec.Message, true)
	return Handler[S, C]{func(l *handlers[S, C]) {
		put(l.answers, event, func(s *S, c C, question Payload, status protocol.Code, p Payload) {
			var asked In
			var answer Out
			if err := read(in, question, &asked); err != nil { // the code has changed since the question was sent
				panic(fmt.Sprintf("game: answer to %s: %v", event, err))
			}
			var refused error
			if status != protocol.CodeOK {
				failure, _ := protocol.ParseFailure(p)
				refused = &Refusal{status, failure.Message}
			} else if err := read(out, p, &answer); err != nil {
				refused = Refuse(protocol.CodeInvalid, "answer to %s: %v", event, err)
			}
			f(s, c, asked, answer, refused)
		})
	}}
}

func (p *typedPart[S, C]) answer(c *Context, ctx C, tag string, status protocol.Code, answer Payload) {
	event, question, _ := strings.Cut(tag, "\x00")
	if f := p.answers[event]; f != nil {
		f(&p.s, ctx, Payload(question), status, answer)
		p.commit(c)
	}
}
