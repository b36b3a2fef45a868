package game

import (
	"time"

	"gamed/internal/part"
	"gamed/protocol"
	"gamed/protocol/delta"
)

// RoomOf makes the room part. Its state S begins as the zero value, with its maps made. It panics if two handlers have the same event, or
// a type cannot be encoded.
func RoomOf[S any](list ...Handler[S, *RoomContext]) func(id string) Room {
	l := newHandlers(list)
	if l.sync != nil && l.events[delta.Event] != nil {
		panic("game: a room with Sync has the event sync already: choose another name")
	}

	return func(id string) Room {
		r := &typedRoom[S]{newPart(l)}
		switch {
		case id == "" && (l.open != nil || l.matchmaker != nil):
			return &lobby{seats: r.seats().capacity(), hasListings: l.open != nil, matchmaker: l.matchmaker}
		case l.connection != nil:
			return connectionRoom[S]{r}
		}
		return r
	}
}

// anyRoom is a typedRoom, whatever its state.
type anyRoom interface{ seats() Seating }

// typedRoom is a room that RoomOf made. Each of its handlers ends with RoomContext.report.
type typedRoom[S any] struct {
	typedPart[S, *RoomContext]
}

func (r *typedRoom[S]) context(c *part.Context, player string) *RoomContext {
	ctx := &contextsOf(c).room
	*ctx = RoomContext{Context{raw: c, declared: r.declared, player: player}, r}
	return ctx
}

func (r *typedRoom[S]) seats() Seating {
	if r.seating == nil {
		return Seating{}
	}
	return r.seating(r.state)
}

// Call implements part.Room.
func (r *typedRoom[S]) Call(c *part.Context, m *part.Message) {
	ctx := r.context(c, m.From.Player)
	switch {
	case m.Once && m.Event == reserveEvent && r.open != nil:
		r.ensure(ctx)
		if err := r.reserve(ctx, m.Payload); err != nil {
			refuse(c, err, true)
		}
		r.commit(c)
	case m.Once && m.Event == matchEvent && r.matchmaker != nil:
		r.ensure(ctx)
		if err := r.beginMatch(ctx, readMatch(m.Payload)); err != nil {
			refuse(c, err, true)
		}
		r.commit(c)
	case m.Once:
		r.receive(ctx, m)
	case !m.Client && r.questions[m.Event] != nil:
		r.call(ctx, m.Payload, r.questions[m.Event])
	case m.From.Player == "" || m.From.Topic != c.Me.Topic:
		c.Fail(protocol.CodeForbidden, "only players may do this")
	case m.Event == part.BriefEvent && r.brief != nil:
		r.ensure(ctx)
		c.Reply(r.brief(&r.state, ctx))
	case m.Event == joinEvent:
		r.admit(ctx, m.Payload)
	case m.Event == leaveEvent:
		r.dismiss(ctx, m.Payload)
	default:
		r.callOfPlayer(ctx, m)
	}
	ctx.report()
}

func (r *typedRoom[S]) callOfPlayer(ctx *RoomContext, m *part.Message) {
	h := r.events[m.Event]
	if h == nil {
		ctx.raw.Fail(protocol.CodeNotFound, "%s has no event %q", ctx.Topic(), m.Event)
		return
	}

	switch needsSeat := h.rule == "" || h.rule == Members; {
	case needsSeat && !ctx.Has(ctx.player):
		refuse(ctx.raw, errJoinFirst, false)
	case needsSeat && !h.isReader && ctx.Group(ctx.player) == Spectators:
		ctx.raw.Fail(protocol.CodeForbidden, "spectators only watch")
	default:
		r.call(ctx, m.Payload, h)
	}
}

// admit adds the player to the room and answers with the room's view. A player who is a member already only gets the view: the client has
// missed something and needs it.
func (r *typedRoom[S]) admit(ctx *RoomContext, payload Payload) {
	c, fields := ctx.raw, payload.Fields()
	if err := fields.Err(); err != nil {
		refuse(c, err, false)
		return
	}

	r.ensure(ctx)
	wasMember := ctx.Has(ctx.player)
	oldGroup := ctx.Group(ctx.player)
	if c.Join() {
		if wasMember { // a new session has overtaken the end of the old one
			r.left(ctx, oldGroup)
		}
		if err := ctx.seat(fields.Has("spectator") && fields.Bool("spectator")); err != nil {
			refuse(c, err, true)
			return
		}
		if r.join != nil && ctx.Group(ctx.player) != Spectators && !r.call(ctx, payload, r.join) {
			return
		}
	} else if !wasMember { // if the room is full, the runtime says so
		refuse(c, Refuse(protocol.CodeForbidden, "only a player's client can join"), false)
		return
	}
	c.Outcome().Answer = part.Answer{Set: true, Code: protocol.CodeOK, Payload: r.View(c, ctx.player)}
}

// dismiss handles the event leave.
func (r *typedRoom[S]) dismiss(ctx *RoomContext, payload Payload) {
	switch fields := payload.Fields(); {
	case !ctx.Has(ctx.player):
		refuse(ctx.raw, errJoinFirst, false)
	case fields.Err() != nil:
		refuse(ctx.raw, fields.Err(), false)
	default:
		ctx.Remove(ctx.player)
		r.left(ctx, ctx.Group(ctx.player))
	}
}

func (r *typedRoom[S]) left(ctx *RoomContext, group string) {
	if group != Spectators {
		r.run(ctx, r.leave)
	}
}

// Left implements part.Leaver.
func (r *typedRoom[S]) Left(c *part.Context, player string) {
	ctx := r.context(c, player)
	r.left(ctx, ctx.Group(player))
	ctx.report()
}

// Timer implements part.Timed.
func (r *typedRoom[S]) Timer(c *part.Context, name string) {
	ctx := r.context(c, "")
	if name == invitations {
		ctx.expireInvitations()
	} else {
		r.runKnown(ctx, r.timers[name])
	}
	ctx.report()
}

// Tick implements part.Ticker.
func (r *typedRoom[S]) Tick(c *part.Context) {
	ctx := r.context(c, "")
	r.run(ctx, r.tick)
	ctx.report()
}

// Delivered implements part.Deliverer.
func (r *typedRoom[S]) Delivered(c *part.Context, d *part.Delivery) {
	ctx := r.context(c, "")
	r.onDelivered(ctx, d)
	ctx.report()
}

// Answered implements part.Answered.
func (r *typedRoom[S]) Answered(c *part.Context, tag string, status protocol.Code, answer Payload) {
	ctx := r.context(c, "")
	r.onAnswer(ctx, tag, status, answer)
	ctx.report()
}

// Down implements part.Downed.
func (r *typedRoom[S]) Down(c *part.Context, d part.Down) {
	ctx := r.context(c, "")
	r.onDown(ctx, d)
	ctx.report()
}

// Collected implements part.Collected.
func (r *typedRoom[S]) Collected(c *part.Context, name string, t part.Tally, missing Uncounted) {
	if r.tally == nil { // the code has changed since the round was collected
		return
	}
	ctx := r.context(c, "")
	round, isPeek := part.Peeked(name)
	r.run(ctx, func(s *S, ctx *RoomContext) {
		r.tally(s, ctx, Tally{Round: round, Slots: t.Slots, Best: t.Best, Ranking: t.Ranking, Uncounted: missing, IsFinal: !isPeek})
	})
	ctx.report()
}

// Patience implements part.Impatient.
func (r *typedRoom[S]) Patience() time.Duration { return r.patience }

// Retell implements part.Reteller. A part that came from a dead node may have heard the last notice while the round was closed for it.
// A peek closes nothing, and needs no new notice.
func (r *typedRoom[S]) Retell(c *part.Context, round string) {
	if _, isPeek := part.Peeked(round); r.brief != nil && !isPeek {
		brief := r.brief(&r.state, r.context(c, ""))
		c.Notify(brief.Event, brief.Value)
	}
}

// Replay implements part.Replayer.
func (r *typedRoom[S]) Replay(c *part.Context, offset uint64, event string, old Payload) Payload {
	if f := r.replays[event]; f != nil {
		return f(&r.state, r.context(c, ""), old, offset == c.StreamOffset())
	}
	return old
}

// Expiring implements part.Expirer.
func (r *typedRoom[S]) Expiring(c *part.Context) {
	ctx := r.context(c, "")
	r.run(ctx, r.close)
	ctx.Unlist()
	ctx.report()
}

// connectionRoom is a room with OnConnection. It is a type of its own, because the runtime sends a message for each broken connection to
// every room that has this method.
type connectionRoom[S any] struct{ *typedRoom[S] }

// Connected implements part.Connected.
func (r connectionRoom[S]) Connected(c *part.Context, player string, isConnected bool) {
	if ctx := r.context(c, player); ctx.Group(player) != Spectators {
		r.run(ctx, func(s *S, ctx *RoomContext) { r.connection(s, ctx, isConnected) })
		ctx.report()
	}
}
