package game

import (
	"cmp"
	"hash/maphash"
	"strings"

	"gamed/internal/entity/part/codec"
	"gamed/protocol"
)

// PlayerOf makes the player part of a game from its handlers. S is the state of one player. Events that it has no handler for go to the
// game's room.
func PlayerOf[S any](list ...Handler[S, *PlayerContext]) func(id string) Player {
	l := newHandlers(list)
	return func(string) Player { return &typedPlayer[S]{typedPart: newPart(l)} }
}

// typedPart is a part with a typed state.
type typedPart[S any, C Contexts] struct {
	*handlers[S, C]
	s S
	// sum is a hash of the state that the server has. The part compares it after each handler. A hash takes 8 bytes, a copy of the state would
	// double the memory of each player.
	sum     uint64
	encoded []byte // the state as commit encoded it, for the Snapshot that follows; otherwise nil
}

func newPart[S any, C Contexts](l *handlers[S, C]) typedPart[S, C] {
	p := typedPart[S, C]{handlers: l, sum: l.blank}
	codec.Init(l.state, &p.s)
	return p
}

var seed = maphash.MakeSeed()

func sum(b []byte) uint64 { return maphash.Bytes(seed, b) }

// Snapshot implements Stater.
func (p *typedPart[S, C]) Snapshot(dst []byte) []byte {
	if b := p.encoded; b != nil {
		p.encoded = nil
		return append(dst, b...)
	}
	return codec.Append(p.state, dst, &p.s)
}

// Restore implements Stater.
func (p *typedPart[S, C]) Restore(b []byte) error {
	var s S
	codec.Init(p.state, &s)
	if err := codec.Read(p.state, b, &s); err != nil {
		return err
	}
	p.s, p.sum, p.encoded = s, sum(b), nil
	return nil
}

// commit saves the state if the handler has changed it.
func (p *typedPart[S, C]) commit(c *Context) {
	typed(c).scratch = codec.Append(p.state, typed(c).scratch[:0], &p.s)
	if now := sum(typed(c).scratch); now != p.sum || c.Outcome().Changed {
		p.sum, p.encoded = now, typed(c).scratch
		c.Changed()
	}
}

// call runs the handler of an event and answers. It returns false if the event was refused.
func (p *typedPart[S, C]) call(c *Context, ctx C, m *Message, e *event[S, C]) bool {
	if role, ok := strings.CutPrefix(string(e.rule), string(Role(""))); ok && !m.HasRole(role) {
		c.Fail(protocol.CodeForbidden, "only a %s may do this", role)
		return false
	}
	answer, invalid, refused := e.call(&p.s, ctx, m.Payload)
	if why := cmp.Or(invalid, refused); why != nil {
		c.Outcome().Answer = refusal(why)
		c.Outcome().Undo = refused != nil || len(c.Outcome().Effects) > 0 // an invalid payload changed nothing, but the player may have joined
		return false
	}
	c.ReplyPayload(answer)
	if !e.reads {
		p.commit(c)
	}
	return true
}

// receive handles a message of Deliver.
func (p *typedPart[S, C]) receive(c *Context, ctx C, m *Message) {
	if e := p.received[m.Event]; e != nil {
		p.call(c, ctx, m, e)
		return
	}
	c.Fail(protocol.CodeNotFound, "%s has no event %q that other parts may send", c.Me.Topic, m.Event)
}

func (p *typedPart[S, C]) timer(c *Context, ctx C, name string) {
	if f := p.timers[name]; f != nil { // otherwise the code has changed since the timer was set
		f(&p.s, ctx)
		p.commit(c)
	}
}

func (p *typedPart[S, C]) outcome(c *Context, ctx C, d *Delivery) {
	f := p.delivered[d.Event]
	if f == nil {
		return
	}
	var refused error
	if d.Code != protocol.CodeOK {
		refused = &Refusal{d.Code, d.Text}
	}
	f(&p.s, ctx, d.Payload, refused)
	p.commit(c)
}

// typedPlayer is a player part that PlayerOf made.
type typedPlayer[S any] struct {
	typedPart[S, *PlayerContext]
}

// Call implements Player.
func (p *typedPlayer[S]) Call(c *Context, m *Message) {
	ctx := typed(c).forPlayer(c, p)
	switch e := p.events[m.Event]; {
	case m.Once:
		p.receive(c, ctx, m)
	case !m.Client && p.questions[m.Event] != nil:
		p.call(c, ctx, m, p.questions[m.Event])
	case m.From.Player != c.Me.Player:
		c.Fail(protocol.CodeForbidden, "only the player may do this")
	case e != nil:
		p.call(c, ctx, m, e)
	case m.Client:
		c.Forward()
	default:
		c.Fail(protocol.CodeNotFound, "%s has no event %q", c.Me.Topic, m.Event)
	}
}

// Timer implements Timed.
func (p *typedPlayer[S]) Timer(c *Context, name string) { p.timer(c, typed(c).forPlayer(c, p), name) }

// Delivered implements Deliverer.
func (p *typedPlayer[S]) Delivered(c *Context, d *Delivery) {
	p.outcome(c, typed(c).forPlayer(c, p), d)
}

// Answered implements the interface Answered.
func (p *typedPlayer[S]) Answered(c *Context, tag string, status protocol.Code, answer Payload) {
	p.answer(c, typed(c).forPlayer(c, p), tag, status, answer)
}
