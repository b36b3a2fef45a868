package game

import "gamed/protocol"

// RoomOf makes the room part of a game from its handlers. S is the state of one room. It begins as the zero value, with its maps made. The
// server saves it after each handler that changed it, with all fields, also the unexported ones.
//
// A room answers events that it has no handler for with not_found, and players who have not joined with forbidden.
func RoomOf[S any](list ...Handler[S, *RoomContext]) func(id string) Room {
	l := newHandlers(list)
	return func(id string) Room {
		r := &typedRoom[S]{typedPart: newPart(l)}
		switch {
		case id == "" && l.open != nil:
			return &lobby{seats: r.seats().capacity()}
		case l.connection != nil:
			return connectionRoom[S]{r}
		}
		return r
	}
}

// typedRoom is a room that RoomOf made.
type typedRoom[S any] struct {
	typedPart[S, *RoomContext]
}

func (r *typedRoom[S]) hasLobby() bool { return r.open != nil }

func (r *typedRoom[S]) seats() Seating {
	if r.seating == nil {
		return Seating{}
	}
	return r.seating(r.s)
}

// Call implements Room.
func (r *typedRoom[S]) Call(c *Context, m *Message) {
	ctx, who := typed(c).forRoom(c, r, m.From.Player), m.From.Player
	e := r.events[m.Event]
	switch {
	case m.Once && m.Event == reserveEvent && r.hasLobby():
		if err := r.reserve(ctx, m.Payload); err != nil {
			c.Outcome().Answer, c.Outcome().Undo = refusal(err), true
		}
		r.commit(c)
	case m.Once:
		r.receive(c, ctx, m)
	case !m.Client && r.questions[m.Event] != nil:
		r.call(c, ctx, m, r.questions[m.Event])
	case who == "" || m.From.Topic != c.Me.Topic:
		c.Fail(protocol.CodeForbidden, "only players may do this")
	case m.Event == joinEvent:
		r.join(c, ctx, m)
	case e == nil && m.Event != leaveEvent:
		c.Fail(protocol.CodeNotFound, "%s has no event %q", c.Me.Topic, m.Event)
	case (e == nil || e.rule == "") && !ctx.Has(who):
		c.Fail(protocol.CodeForbidden, "join first")
	case m.Event == leaveEvent:
		c.Leave(who)
		r.left(ctx, ctx.Group(who))
	case e.rule == "" && !e.reads && ctx.Group(who) == Spectators:
		c.Fail(protocol.CodeForbidden, "spectators only watch")
	default:
		r.call(c, ctx, m, e)
	}
	ctx.report()
}

// join adds the player to the room and answers with the room's view. A player who is a member already only gets the view: the client has
// missed something and needs it.
func (r *typedRoom[S]) join(c *Context, ctx *RoomContext, m *Message) {
	who := m.From.Player
	wasMember, oldGroup := ctx.Has(who), ctx.Group(who)
	if c.Join() {
		if wasMember { // a new session has overtaken the end of the old one
			r.left(ctx, oldGroup)
		}
		if err := ctx.admit(m.Payload); err != nil {
			c.Outcome().Answer, c.Outcome().Undo = refusal(err), true
			return
		}
		if e := r.special[joinEvent]; e != nil && ctx.Group(who) != Spectators && !r.call(c, ctx, m, e) {
			return
		}
	} else if !wasMember { // if the room is full, the server says so
		c.Fail(protocol.CodeForbidden, "only a player's client can join")
		return
	}
	var view Payload
	if e := r.special[viewEvent]; e != nil {
		view, _, _ = e.call(&r.s, ctx, nil)
	}
	c.Outcome().Answer = Answer{Set: true, Code: protocol.CodeOK, Payload: view.WithOffset(c.StreamOffset())}
}

func (r *typedRoom[S]) left(ctx *RoomContext, group string) {
	if e := r.special[leaveEvent]; e != nil && group != Spectators {
		_, _, _ = e.call(&r.s, ctx, nil) // OnLeave has no error
		r.commit(ctx.c)
	}
}

// Left implements Leaver.
func (r *typedRoom[S]) Left(c *Context, player string) {
	ctx := typed(c).forRoom(c, r, player)
	r.left(ctx, ctx.Group(player))
	ctx.report()
}

// Timer implements Timed.
func (r *typedRoom[S]) Timer(c *Context, name string) {
	ctx := typed(c).forRoom(c, r, "")
	if name == invitations {
		ctx.expireInvitations()
	}
	r.timer(c, ctx, name)
	ctx.report()
}

// Tick implements Ticker.
func (r *typedRoom[S]) Tick(c *Context) { r.Timer(c, tickTimer) }

// Delivered implements Deliverer.
func (r *typedRoom[S]) Delivered(c *Context, d *Delivery) {
	ctx := typed(c).forRoom(c, r, "")
	r.outcome(c, ctx, d)
	ctx.report()
}

// Answered implements the interface Answered.
func (r *typedRoom[S]) Answered(c *Context, tag string, status protocol.Code, p Payload) {
	ctx := typed(c).forRoom(c, r, "")
	r.answer(c, ctx, tag, status, p)
	ctx.report()
}

// Expiring implements Expirer.
func (r *typedRoom[S]) Expiring(c *Context) {
	ctx := typed(c).forRoom(c, r, "")
	ctx.Unlist()
	ctx.report()
}

// connectionRoom is a room with OnConnection. It is a type of its own, because the server sends a message for each broken connection to every
// room that has these methods.
type connectionRoom[S any] struct{ *typedRoom[S] }

// Dropped implements Dropper.
func (r connectionRoom[S]) Dropped(c *Context, player string) { r.connected(c, player, false) }

// Resumed implements Resumer.
func (r connectionRoom[S]) Resumed(c *Context, player string) { r.connected(c, player, true) }

func (r connectionRoom[S]) connected(c *Context, player string, is bool) {
	if ctx := typed(c).forRoom(c, r.typedRoom, player); ctx.Group(player) != Spectators {
		r.connection(&r.s, ctx, is)
		r.commit(c)
		ctx.report()
	}
}
