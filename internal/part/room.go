package part

import "time"

// EndReason tells a client why the server has ended its membership.
type EndReason string

// The reasons.
const (
	EndExpected EndReason = ""        // the client expects it, so it gets no push
	EndRemoved  EndReason = "removed" // the game has removed this member
	EndClosed   EndReason = "closed"  // the game or an operator has closed the room
	EndExpired  EndReason = "expired" // the room was idle for too long
)

// StreamOffset (room part) is the offset of the last push in the room's stream. It includes the pushes of this handler.
func (c *Context) StreamOffset() uint64 { return c.Offset + c.streamPushes }

// PushToStream (room part) pushes an event to every member, and returns its offset in the stream. class is ClassKept or ClassCorked.
func (c *Context) PushToStream(event string, v any, class Class) uint64 {
	c.streamPushes++
	c.AddEffect(Effect{Kind: EffectBroadcast, Event: event, Payload: PayloadOf(v), Class: class})
	return c.StreamOffset()
}

// Spectators is the group of the members without a seat. It is the only group that player parts know of; see Membership.
const Spectators = "spectators"

// HasOnlyPushed (room part) reports whether the handler has done nothing but change the part's state and push.
func (c *Context) HasOnlyPushed() bool {
	for i := range c.out.Effects {
		if kind := c.out.Effects[i].Kind; kind != EffectSend && kind != EffectBroadcast {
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
func (c *Context) Close() { c.AddEffect(Effect{Kind: EffectClose}) }

// SkipPushes (room part) tells the members that they have missed pushes. Their clients resume, and get the room's state.
func (c *Context) SkipPushes() {
	c.streamPushes++
	c.AddEffect(Effect{Kind: EffectSkip})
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
