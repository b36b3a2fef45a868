package game

import (
	"cmp"
	"hash/maphash"
	"math"
	"strings"

	"gamed/internal/codec"
	"gamed/internal/part"
	"gamed/protocol"
)

// typedPart is what rooms and player parts have in common: a state, and handlers that change it.
type typedPart[S any, C AnyContext] struct {
	*handlers[S, C]
	state S
	// sum is a hash of the state that the runtime has. The part compares it after each handler. A copy of the state would double the
	// memory of each player.
	sum       uint64
	encoded   []byte          // the state as commit encoded it, for the Snapshot that follows; otherwise nil
	heritage  *heritage[S, C] // usually nil
	isCreated bool
}

func newPart[S any, C AnyContext](l *handlers[S, C]) typedPart[S, C] {
	p := typedPart[S, C]{handlers: l, sum: l.blank}
	codec.Init(l.stateCodec, &p.state)
	return p
}

var seed = maphash.MakeSeed()

func sum(b []byte) uint64 { return maphash.Bytes(seed, b) }

// Snapshot implements part.Stater.
func (p *typedPart[S, C]) Snapshot(dst []byte) []byte {
	if b := p.encoded; b != nil {
		p.encoded = nil
		return append(dst, b...)
	}
	return p.appendState(dst)
}

// Restore implements part.Stater.
func (p *typedPart[S, C]) Restore(b []byte) error {
	s, inherited, err := p.decodeState(b)
	if err == nil {
		p.state = s
		p.heritage = inherited
		p.sum = sum(b)
		p.encoded = nil
		p.isCreated = true
	}
	return err
}

// Task implements part.Tasker.
func (p *typedPart[S, C]) Task(name string) *part.Task { return p.tasks[name] }

// ensure runs OnCreate if the part is new, and Upgrade if its state is old. It comes before each of the author's functions.
func (p *typedPart[S, C]) ensure(ctx C) {
	if p.create != nil && !p.isCreated {
		// not each caller commits, and the next handler may return to the zero state
		p.isCreated = true
		p.sum = 0
		p.create(&p.state, ctx)
		ctx.common().raw.Changed()
	}

	if h := p.heritage; h != nil && h.convert != nil {
		h.convert(&p.state, ctx)
		h.convert = nil
		ctx.common().raw.Changed()
	}
}

// commit saves the state if the handler has changed it.
func (p *typedPart[S, C]) commit(c *part.Context) {
	if p.isStateless {
		return
	}
	all := contextsOf(c)
	all.scratch = p.appendState(all.scratch[:0])
	if now := sum(all.scratch); now != p.sum || c.Outcome().Changed {
		p.sum = now
		p.encoded = all.scratch
		c.Changed()
	}
}

// run calls a function that has no answer. f is nil if the part has no such handler.
func (p *typedPart[S, C]) run(ctx C, f func(*S, C)) {
	if f != nil {
		p.ensure(ctx)
		f(&p.state, ctx)
		p.commit(ctx.common().raw)
	}
}

// call runs the handler of an event and answers. It returns false if the event was refused.
func (p *typedPart[S, C]) call(ctx C, payload Payload, h *callee[S, C]) bool {
	c := ctx.common().raw
	if role, ok := strings.CutPrefix(string(h.rule), rolePrefix); ok && !c.Message.HasRole(role) {
		c.Fail(protocol.CodeForbidden, "only a %s may do this", role)
		return false
	}

	p.ensure(ctx)
	answer, invalid, refused := h.call(&p.state, ctx, payload)
	if why := cmp.Or(invalid, refused); why != nil {
		refuse(c, why, refused != nil)
		return false
	}

	c.ReplyPayload(answer)
	if !h.isReader || c.Outcome().Changed {
		p.commit(c)
	}
	return true
}

// refuse answers with an error. hasRun says that a function of the author may have changed the state. Otherwise the runtime need not
// restore the state, unless the part was created or the player has joined.
func refuse(c *part.Context, err error, hasRun bool) {
	out := c.Outcome()
	out.Answer = refusal(err)
	out.Undo = hasRun || out.Changed || len(out.Effects) > 0
}

// receive handles a message of Deliver.
func (p *typedPart[S, C]) receive(ctx C, m *part.Message) {
	if h := p.received[m.Event]; h != nil {
		p.call(ctx, m.Payload, h)
		return
	}
	c := ctx.common()
	c.raw.Outcome().IsUnknown = true
	c.raw.Fail(protocol.CodeNotFound, "%s has no event %q that other parts may send", c.Topic(), m.Event)
}

// Receives implements part.Reader.
func (p *typedPart[S, C]) Receives(event string, payload Payload, isStrict bool) (ignored int, err error) {
	switch read := p.readers[hook{"Receive", event}]; {
	case read != nil && isStrict:
		return read(payload, codec.Strict)
	case read != nil:
		return read(payload, codec.Lenient)
	case strings.HasPrefix(event, "."): // the server's own
		return 0, nil
	}
	return 0, part.ErrNoEvent
}

// Hears implements part.Reader.
func (p *typedPart[S, C]) Hears(event string, sent Payload) (ignored int, ok bool) {
	read := p.readers[hook{"Delivered", event}]
	if read == nil {
		return 0, false
	}
	ignored, err := read(sent, codec.Unchecked)
	if err != nil { // all is lost. In the version that sent it, the handler runs and panics with the error
		ignored = math.MaxInt32
	}
	return ignored, true
}

// HasOnClose implements part.Expirer.
func (p *typedPart[S, C]) HasOnClose() bool { return p.close != nil }

// runKnown is run for something that a handler has asked for. If this version lacks the function, the runtime keeps it for another one.
func (p *typedPart[S, C]) runKnown(ctx C, f func(*S, C)) {
	ctx.common().raw.Outcome().IsUnknown = f == nil
	p.run(ctx, f)
}

func (p *typedPart[S, C]) onDelivered(ctx C, d *part.Delivery) {
	p.onOutcome(ctx, hook{"Delivered", d.Event}, d.Payload, part.Answer{Code: d.Code, Text: d.Text})
}

func (p *typedPart[S, C]) onAnswer(ctx C, tag string, status protocol.Code, answer Payload) {
	a := part.Answer{Code: status, Payload: answer}
	if status != protocol.CodeOK {
		failure, _ := protocol.ParseFailure(answer)
		a.Text = failure.Message
	}
	handler, sent := parseTag(tag)
	p.onOutcome(ctx, handler, sent, a)
}

func (p *typedPart[S, C]) onOutcome(ctx C, handler hook, sent Payload, a part.Answer) {
	var err error
	if a.Code != protocol.CodeOK {
		err = &Refusal{a.Code, a.Text}
	}
	var handle func(*S, C)
	if f := p.outcomes[handler]; f != nil {
		handle = func(s *S, c C) { f(s, c, sent, a.Payload, err) }
	}
	p.runKnown(ctx, handle)
}

func (p *typedPart[S, C]) onDown(ctx C, d part.Down) {
	var handle func(*S, C)
	if p.down != nil {
		handle = func(s *S, c C) {
			p.down(s, c, Down{Monitor: d.Ref, Of: d.Of, Node: d.Node, Worker: d.Worker, Reason: string(d.Reason)})
		}
	}
	p.runKnown(ctx, handle)
}
