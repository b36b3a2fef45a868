package game

import (
	"cmp"
	"hash/maphash"
	"strings"

	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
	"gamed/internal/wire"
	"gamed/protocol"
)

// typedPart is what rooms and player parts have in common: a state, and handlers that change it.
type typedPart[S any, C AnyContext] struct {
	*handlers[S, C]
	state S
	// stateHash is a hash of the state that was last handed to the runtime. It is compared with the current state's hash after each handler,
	// to detect changes. Keeping a copy of the state for that would double the memory of each player.
	stateHash uint64
	encoded   []byte              // the state as saveStateIfChanged encoded it, for the Snapshot that follows; otherwise nil
	foreign   *foreignState[S, C] // usually nil
	isCreated bool
}

func newPart[S any, C AnyContext](l *handlers[S, C]) typedPart[S, C] {
	return typedPart[S, C]{handlers: l, state: l.initialState(), stateHash: l.zeroStateHash}
}

// initialState returns the zero state, with its maps allocated.
func (l *handlers[S, C]) initialState() (state S) {
	codec.Init(l.stateCodec, &state)
	return state
}

var hashSeed = maphash.MakeSeed()

func hashState(b []byte) uint64 { return maphash.Bytes(hashSeed, b) }

// Snapshot implements part.Part.
func (p *typedPart[S, C]) Snapshot(dst []byte) []byte {
	if b := p.encoded; b != nil {
		p.encoded = nil
		return append(dst, b...)
	}
	return p.appendState(dst)
}

// Restore implements part.Part.
func (p *typedPart[S, C]) Restore(b []byte) error {
	s, foreign, err := p.decodeState(b)
	if err == nil {
		p.state = s
		p.foreign = foreign
		p.stateHash = hashState(b)
		p.encoded = nil
		p.isCreated = true
	}
	return err
}

// createOrUpgradeState runs OnCreate if the part is new, and Upgrade if its state is old. It is called before each of the game's handlers.
func (p *typedPart[S, C]) createOrUpgradeState(ctx C) {
	if p.onCreate != nil && !p.isCreated {
		// Force a save: not every caller of this function commits, and the next handler may change the state back to the zero state, which would
		// look unchanged.
		p.isCreated = true
		p.stateHash = 0
		p.runShared(ctx, part.OnCreate, p.onCreate)
		ctx.baseContext().raw().Changed()
	}

	if h := p.foreign; h != nil && h.convert != nil {
		p.runShared(ctx, part.OnUpgrade, h.convert)
		h.convert = nil
		ctx.baseContext().raw().Changed()
	}
}

// runShared calls a game's function that runs as a step of several handlers, such as OnCreate. If the function crashes the node, the
// function is quarantined rather than the handler that ran it; see part.Supervisor.
func (p *typedPart[S, C]) runShared(ctx C, kind part.HandlerKind, f func(*S, C)) {
	supervisor := ctx.baseContext().raw().Supervisor
	if supervisor == nil {
		f(&p.state, ctx)
		return
	}

	supervisor.EnterShared(kind)
	f(&p.state, ctx)
	supervisor.LeaveShared()
}

// saveStateIfChanged saves the state if the handler has changed it.
func (p *typedPart[S, C]) saveStateIfChanged(c *part.Context) {
	if p.isStateless {
		return
	}
	if c.IsInput { // a cast to a ticking room: the runtime asks for the state later, when it needs it
		p.stateHash = 0
		c.Changed()
		return
	}

	contexts := contextsOf(c)
	contexts.scratch = p.appendState(contexts.scratch[:0])
	if hash := hashState(contexts.scratch); hash != p.stateHash || c.Outcome().Changed {
		p.stateHash = hash
		p.encoded = contexts.scratch
		c.Changed()
	}
}

// runHandlerAndSave calls a function that has no reply. f is nil if the part has no such handler.
func (p *typedPart[S, C]) runHandlerAndSave(ctx C, f func(*S, C)) {
	if f != nil {
		p.createOrUpgradeState(ctx)
		f(&p.state, ctx)
		p.saveStateIfChanged(ctx.baseContext().raw())
	}
}

// runHandlerAndReply runs the handler of an event and replies. It returns false if the event was rejected.
func (p *typedPart[S, C]) runHandlerAndReply(ctx C, payload part.Payload, h *eventHandler[S, C]) bool {
	c := ctx.baseContext().raw()
	if role, ok := strings.CutPrefix(string(h.rule), rolePrefix); ok && !c.RequireRole(role, h.isReadOnly) {
		c.Fail(protocol.CodeForbidden, "only a %s may do this", role)
		return false
	}

	p.createOrUpgradeState(ctx)
	answer, decodeErr, handlerErr := h.call(&p.state, ctx, Payload(payload))
	c.Outcome().MayChange = !h.isReadOnly && decodeErr == nil
	if err := cmp.Or(decodeErr, handlerErr); err != nil {
		answerWithError(c, err, handlerErr != nil)
		return false
	}

	c.ReplyPayload(part.Payload(answer))
	if !h.isReadOnly || c.Outcome().Changed {
		p.saveStateIfChanged(c)
	}
	return true
}

// answerWithError replies with an error, and tells the runtime whether to roll the state back. handlerHasRun means that the event's handler
// may have changed the state. Otherwise a rollback is needed only if an earlier step has made changes, by creating the state or joining the
// player.
func answerWithError(c *part.Context, err error, handlerHasRun bool) {
	out := c.Outcome()
	out.Reply = errorAnswer(err)
	out.Undo = handlerHasRun || out.Changed || len(out.Effects) > 0
}

// handleDurableMessage handles a Deliver message.
func (p *typedPart[S, C]) handleDurableMessage(ctx C, m *part.Message) {
	if h := p.receivers[m.Event]; h != nil {
		p.runHandlerAndReply(ctx, m.Payload, h)
		return
	}
	c := ctx.baseContext()
	c.raw().Outcome().IsUnknown = true
	c.raw().Fail(protocol.CodeNotFound, "%s has no event %q that other parts may send", c.Topic(), m.Event)
}

// runHandlerOrMarkUnknown is runHandlerAndSave for an event that an earlier handler has asked for, such as a timer or a reply. If this
// version of the game has no handler for it (f is nil), the runtime keeps the event for another version.
func (p *typedPart[S, C]) runHandlerOrMarkUnknown(ctx C, f func(*S, C)) {
	ctx.baseContext().raw().Outcome().IsUnknown = f == nil
	p.runHandlerAndSave(ctx, f)
}

func (p *typedPart[S, C]) handleDeliveryOutcome(ctx C, d *part.Delivery) {
	p.runOutcomeHandler(ctx, handlerID{Kind: "game.OnDelivered", Name: d.Event}, d.Payload, part.Reply{Code: d.Code, Text: d.Text})
}

func (p *typedPart[S, C]) handleAnswer(ctx C, tag string, status protocol.Code, answer part.Payload) {
	a := part.Reply{Code: status, Payload: answer}
	if status != protocol.CodeOK {
		failure, _ := wire.ParseFailure(answer)
		a.Text = failure.Message
	}
	handler, sent := typed.ParseTag(tag)
	p.runOutcomeHandler(ctx, handler, sent, a)
}

func (p *typedPart[S, C]) runOutcomeHandler(ctx C, handler handlerID, sent part.Payload, a part.Reply) {
	var err error
	if a.Code != protocol.CodeOK {
		err = &Refusal{a.Code, a.Text}
	}
	var handle func(*S, C)
	if f := p.hooks.Outcomes[handler]; f != nil {
		handle = func(s *S, c C) { f(s, c, sent, a.Payload, err) }
	}
	p.runHandlerOrMarkUnknown(ctx, handle)
}

func (p *typedPart[S, C]) handleMonitorDown(ctx C, d part.Down) {
	var handle func(*S, C)
	if p.hooks.OnDown != nil {
		handle = func(s *S, c C) { p.hooks.OnDown(s, c, d) }
	}
	p.runHandlerOrMarkUnknown(ctx, handle)
}
