package game

import (
	"slices"
	"strings"

	"gamed/internal/part"
	"gamed/internal/part/typed"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

// PlayerOf declares the player part: the game's handlers and state S for each player in a topic. Client events that it does not handle are
// forwarded to the room. It panics like [RoomOf].
func PlayerOf[S any](list ...Handler[S, *PlayerContext]) func(id string) Player {
	l := newHandlers(list)
	var player Player = part.NewKind(l.capabilities(), func() part.Player { return &typedPlayer[S]{typedPart: newPart(l)} })
	return func(string) Player { return player }
}

// typedPlayer is a player part that PlayerOf made.
type typedPlayer[S any] struct {
	typedPart[S, *PlayerContext]
}

func (p *typedPlayer[S]) prepareContext(c *part.Context) *PlayerContext {
	ctx := &contextsOf(c).player
	ctx.privateContext = typed.NewContext(c, p.declared, nil)
	ctx.player = c.Me.Player
	return ctx
}

// OnCall implements part.Player.
func (p *typedPlayer[S]) OnCall(c *part.Context, m *part.Message) {
	ctx := p.prepareContext(c)
	switch h := p.events[m.Event]; {
	case !m.Client:
		p.handleCallFromPart(ctx, m)
	case h != nil:
		p.handleClientCall(ctx, m, h)
	case p.onOther != nil:
		p.createOrUpgradeState(ctx)
		c.Outcome().MayChange = !p.isStateless
		answer, err := p.onOther(&p.state, ctx, m.Event, Payload(m.Payload))
		if err != nil {
			answerWithError(c, err, true)
			return
		}
		c.ReplyPayload(part.Payload(answer))
		p.saveStateIfChanged(c)
	case strings.HasPrefix(m.Event, "."): // reserved for the server
		c.Fail(protocol.CodeNotFound, "%s has no event %q", c.Me.Topic, m.Event)
	default:
		c.Forward()
	}
}

func (p *typedPlayer[S]) handleClientCall(ctx *PlayerContext, m *part.Message, h *eventHandler[S, *PlayerContext]) {
	if h.rule == Members {
		if err := h.checkMember(ctx.IsMember(), ctx.IsSpectator()); err != nil {
			answerWithError(ctx.raw(), err, false)
			return
		}
	}
	p.runHandlerAndReply(ctx, m.Payload, h)
}

// handleCallFromPart handles a message of another part.
func (p *typedPlayer[S]) handleCallFromPart(ctx *PlayerContext, m *part.Message) {
	switch h := p.askHandlers[m.Event]; {
	case m.IsDeliver:
		p.handleDurableMessage(ctx, m)
	case h != nil:
		p.runHandlerAndReply(ctx, m.Payload, h)
	case p.events[m.Event] != nil:
		ctx.raw().Fail(protocol.CodeForbidden, "only the player may do this")
	case m.IsBackendAsk:
		ctx.raw().Fail(protocol.CodeNotFound, "the event was not found: %s has no OnAsk for %q", ctx.Topic(), m.Event)
	default:
		ctx.raw().Fail(protocol.CodeNotFound, "%s has no event %q", ctx.Topic(), m.Event)
	}
}

// OnView implements part.Player.
func (p *typedPlayer[S]) OnView(c *part.Context, view part.Payload) {
	if p.view == nil {
		return
	}
	if p.runHandlerAndReply(p.prepareContext(c), view, p.view) {
		fields := view.Fields()
		answer := &c.Outcome().Reply
		answer.Payload = completeView(answer.Payload, uint64(fields.Int("offset")), fields.Has(delta.Marker)) // the room wrote it
	}
}

// OnReply implements part.Player.
func (p *typedPlayer[S]) OnReply(c *part.Context, tag string, status protocol.Code, answer part.Payload) {
	p.handleAnswer(p.prepareContext(c), tag, status, answer)
}

// OnTimer implements part.Player.
func (p *typedPlayer[S]) OnTimer(c *part.Context, name string) {
	p.runHandlerOrMarkUnknown(p.prepareContext(c), p.timers[name])
}

// OnDelivered implements part.Player.
func (p *typedPlayer[S]) OnDelivered(c *part.Context, d *part.Delivery) {
	p.handleDeliveryOutcome(p.prepareContext(c), d)
}

// OnDown implements part.Player.
func (p *typedPlayer[S]) OnDown(c *part.Context, d part.Down) {
	p.handleMonitorDown(p.prepareContext(c), d)
}

// OnLeave implements part.Player.
func (p *typedPlayer[S]) OnLeave(c *part.Context, _ string) {
	p.runHandlerAndSave(p.prepareContext(c), p.onLeave)
}

// OnClose implements part.Player.
func (p *typedPlayer[S]) OnClose(c *part.Context) {
	p.runHandlerAndSave(p.prepareContext(c), p.onClose)
}

// OnSession implements part.Player.
func (p *typedPlayer[S]) OnSession(c *part.Context, isOnline bool) {
	p.runHandlerAndSave(p.prepareContext(c), func(s *S, ctx *PlayerContext) { p.onSession(s, ctx, isOnline) })
}

// OnStanding implements part.Player.
func (p *typedPlayer[S]) OnStanding(c *part.Context) {
	if p.hooks.OnStanding == nil && p.foreign != nil { // the read-only hooks that follow cannot migrate the state
		p.Upgrade(c)
	}
	p.runHandlerAndSave(p.prepareContext(c), p.hooks.OnStanding)
}

// DerivedPushes implements part.Player.
func (p *typedPlayer[S]) DerivedPushes(c *part.Context, since *part.SharedValue) {
	p.hooks.DerivedPushes(&p.state, p.prepareContext(c), since)
	if slices.ContainsFunc(c.Outcome().Effects, func(e part.Effect) bool { return e.Kind != part.EffectPush }) {
		panic("game: DerivedPushes may only push: use OnStanding for timers and messages")
	}
}

// OnQuery implements part.Player.
func (p *typedPlayer[S]) OnQuery(c *part.Context, event string, arg *part.SharedValue, result *part.Accumulator) {
	f := p.hooks.OnQuery[event]
	if f == nil { // another version of the game has asked
		result.Failed++
		return
	}

	f(&p.state, p.prepareContext(c), arg, result)
	if len(c.Outcome().Effects) > 0 {
		panic("game: OnQuery " + event + " may only read: use OnStanding for pushes, timers and messages")
	}
}
