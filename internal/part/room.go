package part

import (
	"cmp"
	"time"
)

// Join (room part) makes the sender a member. Its client gets all pushes of the room's stream from now on. Join returns false when the
// sender was a member already.
func (c *Context) Join() bool {
	if !c.Roster.Join() {
		return false
	}
	c.addEffect(Effect{Kind: EffectJoined, Name: c.Message.From.Player})
	return true
}

// EndReason tells a client why the server has ended its membership.
type EndReason string

// The reasons.
const (
	EndRemoved EndReason = "removed" // the game has removed this member
	EndClosed  EndReason = "closed"  // the game or an operator has closed the room
	EndExpired EndReason = "expired" // the room was idle for too long
)

// Leave (room part) ends a membership whose end the client expects. It returns false when the player was not a member.
func (c *Context) Leave(player string) bool { return c.Remove(player, "") }

// Remove is Leave that pushes protocol.EventEnded to the player, unless reason is "".
func (c *Context) Remove(player string, reason EndReason) bool {
	if !c.Roster.Remove(player) {
		return false
	}
	c.addEffect(Effect{Kind: EffectLeft, Name: player, Event: string(reason)})
	return true
}

// StreamOffset (room part) is the offset of the last push in the room's stream. It includes the pushes of this handler.
func (c *Context) StreamOffset() uint64 { return c.Offset + c.streamPushes }

// Option changes who gets a push, or what happens to it when a client reads slowly. A push with an option is outside the stream and has the
// offset 0. A member whose connection is broken misses it.
type Option struct {
	class              Class
	key, group, except string
}

// Latest is for values of which only the newest matters, such as a position. If a client falls behind, only the newest push for each key in
// the topic stays queued, after all earlier pushes. Pushes whose key exceeds MaxLatestKey bytes are not coalesced.
func Latest(key string) Option {
	if len(key) > MaxLatestKey {
		return Option{}
	}
	return Option{class: ClassLatest, key: key}
}

// Droppable is for events that go stale quickly, such as a countdown. The server drops them when a client's queue is half full.
func Droppable() Option { return Option{class: ClassDroppable} }

// To sends only to the members who are in a group when the handler returns. To("") sends to nobody.
func To(group string) Option { return Option{group: cmp.Or(group, "\xff")} }

// Except leaves one member out.
func Except(player string) Option { return Option{except: player} }

// Broadcast (room part) pushes an event to every member and returns its offset in the stream. Members who reconnect get what they missed,
// unless the push has an [Option].
//
// A push or reply is limited to 128 KiB, 4,090 values and 15 levels of nesting. A handler that exceeds a limit is rolled back, and its
// caller gets invalid.
func (c *Context) Broadcast(event string, v any, options ...Option) uint64 {
	if len(options) > 0 {
		c.pushOutsideStream("", event, v, options)
		return 0
	}
	return c.PushToStream(event, v, ClassKept)
}

// PushToStream (room part) is Broadcast without options. class is ClassKept or ClassCorked.
func (c *Context) PushToStream(event string, v any, class Class) uint64 {
	c.streamPushes++
	c.addEffect(Effect{Kind: EffectBroadcast, Event: event, Payload: PayloadOf(v), Class: class})
	return c.StreamOffset()
}

// Send (room part) pushes an event to one member, in order with the room's other pushes. It is outside the stream: a member whose
// connection is broken misses it. For a player who is not a member it does nothing.
func (c *Context) Send(player, event string, v any, options ...Option) {
	if player != "" {
		c.pushOutsideStream(player, event, v, options)
	}
}

func (c *Context) pushOutsideStream(player, event string, v any, options []Option) {
	e := Effect{Kind: EffectAnnounce, Event: event, Payload: PayloadOf(v), Address: Address{Player: player}}
	for _, o := range options {
		e.Class = cmp.Or(o.class, e.Class)
		e.Key = cmp.Or(o.key, e.Key)
		e.Group = cmp.Or(o.group, e.Group)
		e.Name = cmp.Or(o.except, e.Name)
	}
	c.addEffect(e)
}

// SetGroup (room part) puts a member into a group, for example a team. A member is in one group at most; "" is none. For a player who is
// not a member it does nothing.
func (c *Context) SetGroup(player, group string) {
	wasSpectator := c.Roster.Group(player) == SpectatorGroup
	if !c.Roster.SetGroup(player, group) {
		return
	}

	c.addEffect(Effect{Kind: EffectGroup, Name: player})
	if wasSpectator || group == SpectatorGroup {
		c.addEffect(Effect{Kind: EffectSeat, Name: player})
	}
}

// SpectatorGroup is the group of the members without a seat. It is the only group that player parts know of; see Membership.
const SpectatorGroup = "spectators"

// MinTick is the shortest time between two ticks.
const MinTick = 5 * time.Millisecond

// Every (room part) makes the room tick every d, at most every MinTick; see [Room.Tick]. 0 stops the ticks. They continue after a crash or
// a move.
func (c *Context) Every(d time.Duration) {
	if d > 0 {
		d = max(d, MinTick)
	}
	c.addEffect(Effect{Kind: EffectEvery, After: d})
}

// HasOnlyPushed (room part) reports whether the handler has done nothing but change the part's state and push.
func (c *Context) HasOnlyPushed() bool {
	for i := range c.out.Effects {
		if kind := c.out.Effects[i].Kind; kind != EffectAnnounce && kind != EffectBroadcast {
			return false
		}
	}
	return !c.out.Durable && !c.Audit.IsWanted && !c.Entries.HasEdits()
}

// IsPendingInput reports whether this handler ran for an input (see IsInput) and has had no effects but pushes. The room's state then need
// not be encoded now, because the next tick does that.
func (c *Context) IsPendingInput() bool { return c.IsInput && c.HasOnlyPushed() }

// JoinEvent is the event with which a client joins a room, or asks for its state again.
const JoinEvent = "join"

// InviteEvent is the event of the message that game.RoomContext.Invite sends. The player's entity pushes it to the client.
const InviteEvent = ".invited"

// BackendGame is the name of the built-in game whose rooms deliver the messages of the backend API.
const BackendGame = "gamed-door"

// PushTopic is the topic of a part that every player has. A message sent to it with Deliver becomes a push in the player's own stream.
const PushTopic = "player:"

// Close deletes the part right after this handler.
func (c *Context) Close() { c.addEffect(Effect{Kind: EffectClose}) }

// SkipPushes (room part) tells the members that they have missed pushes. Their clients resume, and get the room's state.
func (c *Context) SkipPushes() {
	c.streamPushes++
	c.addEffect(Effect{Kind: EffectSkip})
}

// Island describes a cluster with its own players and store that takes part in a show with branches.
type Island struct {
	Name      string
	Players   int
	Delay     time.Duration // round-trip time of the last request for a sum
	Seen      time.Time     // time of the last contact from the island's bridge
	IsCounted bool
}

// IsConnected reports whether the island's bridge has made contact recently. A healthy bridge does so every second.
func (i Island) IsConnected(now time.Time) bool { return now.Sub(i.Seen) < 3*time.Second }

// Status is what operators see of a room that is large, spans several clusters, or is waiting for something.
type Status struct {
	Members      int
	WaitingSince time.Time // when the room stopped making progress; zero if it is not waiting
	WaitsFor     string    // human-readable
	Islands      []Island
}
