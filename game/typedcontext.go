package game

import (
	"iter"
	"time"

	"gamed/protocol"
)

// typedContext has the contexts of typed handlers. They are inside the Context, so that a call allocates nothing for them.
type typedContext struct {
	room    RoomContext
	player  PlayerContext
	scratch []byte // the state that was encoded last
}

func typed(c *Context) *typedContext {
	t, ok := c.Typed.(*typedContext)
	if !ok {
		t = new(typedContext)
		c.Typed = t
	}
	return t
}

// timers knows the names of a part's timers.
type timers interface{ hasTimer(name string) bool }

// anyRoom is a typed room, whatever its state.
type anyRoom interface {
	timers
	seats() Seating
	hasLobby() bool
}

func (t *typedContext) forRoom(c *Context, of anyRoom, player string) *RoomContext {
	t.room = RoomContext{actor{c, of, player}, of}
	return &t.room
}

func (t *typedContext) forPlayer(c *Context, of timers) *PlayerContext {
	t.player.actor = actor{c, of, c.Me.Player}
	return &t.player
}

// RoomContext is how the handler of a room acts. It is valid only while the handler runs. The server carries out all actions in order, after
// the handler has returned.
type RoomContext struct {
	actor
	room anyRoom
}

// PlayerContext is how the handler of a player part acts. It is valid only while the handler runs. The server carries out all actions in
// order, after the handler has returned.
type PlayerContext struct{ actor }

// actor is what handlers of rooms and players can both do.
type actor struct {
	c      *Context
	of     timers
	player string
}

// Player is the name of the player who sent the event, or who left. It is "" when a timer or another room caused the handler. In a
// player part it is always the part's own player.
func (a *actor) Player() string { return a.player }

// From is the part that sent the message. It is zero when the handler has no message, for example in a timer.
func (a *actor) From() Address {
	if a.c.Message == nil {
		return Address{}
	}
	return a.c.Message.From
}

// HasRole reports whether the player's token has this role. Without authentication every player has every role.
func (a *actor) HasRole(role string) bool { return a.c.Message != nil && a.c.Message.HasRole(role) }

// Topic is the topic of this part, for example "button:red".
func (a *actor) Topic() string { return a.c.Me.Topic }

// ID is the topic without the name of the game, for example "red".
func (a *actor) ID() string { _, id, _ := protocol.SplitTopic(a.c.Me.Topic); return id }

// Now is the time on the cluster's clock. Use it instead of time.Now; see [Context.Now].
func (a *actor) Now() time.Time { return a.c.At }

// Age is how long ago a node first received the client's call; see [Context.Age].
func (a *actor) Age() time.Duration { return a.c.Age() }

// Command identifies the client's call or delivered message that is being handled. The identity is the same when another node executes it
// again; see [Context.Command].
func (a *actor) Command() string { return a.c.Command() }

// Deliver sends a message that another part executes exactly once, even if nodes crash. Use it for everything that must not be lost or
// doubled, such as money. The receiver needs a handler made by [Receive]. With [Delivered] this part learns the outcome. See
// [Context.Deliver] for the limits.
//
// In a handler that no client's call or delivered message caused, use DeliverFor.
func (a *actor) Deliver(to Address, event string, v any) { a.c.Deliver(to, event, v) }

// DeliverFor is Deliver for the handler of a timer. cause says what the message is for, for example "prize of round 7"; see
// [Context.DeliverFor].
func (a *actor) DeliverFor(cause string, to Address, event string, v any) {
	a.c.DeliverFor(cause, to, event, v)
}

// After sets a timer. When it fires, the function of [OnTimer] with the same name runs. If the timer is set already, the new time replaces
// the old one. Timers survive crashes and moves.
func (a *actor) After(name string, d time.Duration) {
	if !a.of.hasTimer(name) {
		panic("game: no function for the timer " + name + ": add one with game.OnTimer")
	}
	a.c.After(name, d)
}

// Cancel stops a timer.
func (a *actor) Cancel(name string) { a.c.Cancel(name) }

// Durable makes the answer wait until the change is in the database, if the server has one.
func (a *actor) Durable() { a.c.Durable() }

// ExpireAfter makes the server delete this part when no message has come for d; see [Context.ExpireAfter].
func (a *actor) ExpireAfter(d time.Duration) { a.c.ExpireAfter(d) }

// Broadcast sends an event to every member, in order. Members who reconnect get what they missed, unless the push has an option: [Latest],
// [Droppable], [To] or [Except]. See [Context.Broadcast] for the limits.
func (r *RoomContext) Broadcast(event string, v any, options ...Option) {
	r.c.Broadcast(event, v, options...)
}

// Send sends an event to one member. A member whose connection is broken misses it, so [View] should show the same.
func (r *RoomContext) Send(player, event string, v any, options ...Option) {
	r.c.Send(player, event, v, options...)
}

// SetGroup puts a member into a group, for example a team. A member is in one group at most; "" is none.
func (r *RoomContext) SetGroup(player, group string) { r.c.SetGroup(player, group) }

// Group returns the group of a member, or of the player who is just leaving.
func (r *RoomContext) Group(player string) string { return r.c.Group(player) }

// GroupLen is the number of members in a group.
func (r *RoomContext) GroupLen(group string) int { return r.c.GroupLen(group) }

// Every runs the function of [OnTick] every d; 0 stops it. What ticks change is committed once a second; see [Context.Every].
func (r *RoomContext) Every(d time.Duration) {
	if !r.of.hasTimer(tickTimer) {
		panic("game: no function for the ticks: add one with game.OnTick")
	}
	r.c.Every(d)
}

// Close deletes the room right after this handler: its state, tables, timers and memberships. OnLeave does not run.
func (r *RoomContext) Close() { r.c.Close() }

// Offset is the number of the last push in the room's stream.
func (r *RoomContext) Offset() uint64 { return r.c.StreamOffset() }

// Members returns the members in the order in which they joined.
func (r *RoomContext) Members() iter.Seq[string] { return r.c.Roster.Each }

// Len is the number of members.
func (r *RoomContext) Len() int { return r.c.Roster.Len() }

// Has reports whether a player is a member.
func (r *RoomContext) Has(player string) bool { return r.c.Roster.Has(player) }

// Remove ends a player's membership. It returns false when the player was not a member. OnLeave does not run.
func (r *RoomContext) Remove(player string) bool { return r.c.Leave(player) }

// HasSession reports whether the player is logged in. The part also gets messages of other parts while the player is not.
func (p *PlayerContext) HasSession() bool { return p.c.HasSession }

// Push sends an event to the player's own client, on topic "". A client that reconnects gets what it missed.
func (p *PlayerContext) Push(event string, v any) { p.c.Push(event, v) }
