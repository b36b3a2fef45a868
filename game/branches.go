package game

import (
	"iter"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/branch"
)

// Branched lets a game's rooms have millions of members. An id such as "friday..8" then spreads the members over 8 branches in each cluster
// (the number may be 1 to 64). A client calls "branch" on that topic to find out which topic to join. Only calls to "friday..8" itself may
// change the room, and its state should stay below 32 KiB. docs/guides/islands.md has the rules.
//
// Members are known only in their own branch, and tables, boards and play timers only on the lead. A handler that uses them elsewhere is
// rolled back: its caller gets forbidden, and a hook without a caller panics.
//
// Branched panics if Game.Room is not set. A [Lobby] or [Matchmaker] cannot open rooms with branches, and a server does not start with that
// combination.
func Branched(g Game) Game {
	if g.Room == nil {
		panic("game: Branched needs a room part: set Game.Room of " + g.Name)
	}

	room := g.Room
	player := g.Player
	if player == nil {
		player = PlayerOf[None]()
		g.PlayerParts = OutliveRoom // they have no state
	}

	g.Room = func(id string) Room {
		if location, ok := branch.ParseTopic(g.Name + ":" + id); ok {
			return branch.RoomKind{Inner: room(id), Location: location}
		}
		return room(id)
	}

	g.Player = func(id string) Player {
		if location, ok := branch.ParseTopic(g.Name + ":" + id); ok {
			return branch.PlayerKind{Inner: player(id), Location: location}
		}
		return player(id)
	}
	return g
}

// Mirror stores one large value beside the room's state, and replaces the previous one. In a [Branched] room, the state travels to all
// branches with each change, and a [Table] never does. The mirrored value travels only when it is set. So use it for a leaderboard that
// [Standing] or [View] needs. It has the limits of [RoomContext.Broadcast], and works without branches too.
func (c *RoomContext) Mirror(v any) { c.raw.Mirror(part.OwnPayloadOf(v)) }

// Mirrored returns a copy of the value of [RoomContext.Mirror], or the zero value if there is none. It panics if the value is not a T.
func Mirrored[T any](c *RoomContext) (v T) {
	if value, ok := c.raw.Mirrored(); ok {
		v = mustDecoder[T]("the mirrored value")(value)
	}
	return v
}

// Island is one of the clusters whose players take part in a [Branched] room. A bridge connects each island to the hub; see
// docs/guides/islands.md.
type Island struct {
	Name      string        // the cluster's name
	Players   int           // number of room members on the island
	Delay     time.Duration // round-trip time of the last request for the island's share of a tally
	Seen      time.Time     // time of the last contact from the island's bridge
	IsCounted bool          // tallies include it; see [Islands.SetCounted]
}

// IsConnected reports whether the island's bridge has made contact in the 3 s before now. A healthy bridge does so every second.
func (i Island) IsConnected(now time.Time) bool { return part.Island(i).IsConnected(now) }

// Islands is a handle for the clusters whose players take part in a [Branched] room. It is valid only during the handler.
type Islands struct {
	ctx      *Context
	audience *branch.Audience // nil if the room has no branches
}

// Islands returns the handle for the clusters whose players take part in the room.
func (c *RoomContext) Islands() Islands {
	audience, _ := c.raw.Roster.(*branch.Audience)
	return Islands{ctx: &c.Context, audience: audience}
}

// requireLead fails a handler that runs in a branch or on an island. what names the thing that it needs.
func (c *RoomContext) requireLead(what string) {
	if audience := c.Islands().audience; audience != nil {
		audience.RequireLead(what)
	}
}

// requireBranch fails a handler of a room with branches that does not run in a branch.
func (c *RoomContext) requireBranch(what string) {
	if audience := c.Islands().audience; audience != nil {
		audience.RequireBranch(what)
	}
}

// BranchMembers is [RoomContext.Members] for the handler's own branch, or for the whole room if it has no branches. It fails a handler on a
// lead or head.
func (c *RoomContext) BranchMembers() iter.Seq[string] {
	c.requireBranch("members")
	return c.ownRoster().Each
}

// BranchGroupLen returns how many of the [RoomContext.BranchMembers] are in a group. It fails a handler on a lead or head.
func (c *RoomContext) BranchGroupLen(group string) int {
	c.requireBranch("groups")
	return c.ownRoster().GroupLen(group)
}

// ownRoster returns the members of this room alone, without those of other branches.
func (c *RoomContext) ownRoster() part.Roster {
	if audience := c.Islands().audience; audience != nil {
		return audience.Roster
	}
	return c.raw.Roster
}

// All returns the room's own cluster, followed by the clusters that a bridge connects to it. It returns nil in a room without branches.
// Only the lead knows the other clusters.
func (s Islands) All() []Island {
	if s.audience == nil {
		return nil
	}
	return convertEach(s.audience.Islands(s.ctx.Now()), func(i part.Island) Island { return Island(i) })
}

// SetCounted excludes an island from tallies, or includes it again in those that begin later. It returns false if there is no such island.
// An island that has merely timed out is included again automatically when it recovers. A reachable island never times out.
//
// With the name of the room's own cluster, it applies only to the branches there whose sums are overdue.
func (s Islands) SetCounted(island string, isCounted bool) bool {
	if s.audience == nil || !s.audience.SetIslandCounted(island, isCounted) {
		return false
	}
	s.ctx.raw.Changed()
	return true
}

// Ask is [Context.Ask] for a part in the named island. [OnReply] gets unavailable if another island does not reply within 5 s.
func (s Islands) Ask(island string, to Address, event AnyName, v any) {
	s.ctx.Ask(to, event, v)
	effects := s.ctx.raw.Outcome().Effects
	effects[len(effects)-1].Island = island
}

// Lag returns how far [Context.Now] is behind the clock that clients see. In a branch, Now is set back by the delay with which the last
// [Standing] arrived there. Elsewhere Lag is 0.
func (s Islands) Lag() time.Duration {
	if s.audience == nil {
		return 0
	}
	return s.audience.Lag()
}

// ClockOffset returns what to add to a time that the lead has recorded, to compare it with the times of this cluster's player parts. It is
// too large by the bridge's latency. Unlike [Islands.Lag], it does not grow while the island is cut off. It is 0 except on an island.
func (s Islands) ClockOffset() time.Duration {
	if s.audience == nil {
		return 0
	}
	return s.audience.ClockOffset()
}

// Prize declares the maximum payout of a room with branches in a given state. An [Island] gets the room's state from a bridge and cannot
// verify it, so it rejects any state whose prize exceeds the limit in the bridge's token.
func Prize[S any](f func(S) int64) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{handlerID{kind: "Prize"}, func(l *handlers[S, *RoomContext]) { l.prize = f }}
}

// Prize implements part.Room.
func (r *typedRoom[S]) Prize() int64 {
	if r.prize == nil {
		return 0
	}
	return r.prize(r.state)
}

// Payout describes a room's decision to pay a prize. Payouts are ordered by Number, and then by Total.
type Payout struct {
	Number int64  // identifies the prize. It must rise with each one, also after a restore, so derive it from the time
	Total  int64  // how much of this prize has been awarded
	Key    string // optional and short: lets the game recognize the same decision again
}

// LastPayout declares the latest payout in a given state, or the zero value. Each island stores the latest that it has seen, so that a hub
// which is restored from a backup can learn of it with [Islands.LastPayout]. An island forgets it when the room closes, or after 7 days
// without a bridge.
func LastPayout[S any](f func(S) Payout) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{handlerID{kind: "LastPayout"}, func(l *handlers[S, *RoomContext]) { l.lastPayout = f }}
}

// LastPayout implements part.Room.
func (r *typedRoom[S]) LastPayout() part.Payout {
	if r.lastPayout == nil {
		return part.Payout{}
	}
	return part.Payout(r.lastPayout(r.state))
}

// LastPayout returns the latest [Payout] that any island has reported, or the zero value. An island reports it with the first call of its
// bridge. Check it before you divide a prize. It fails a handler that does not run on the lead.
func (s Islands) LastPayout() Payout {
	if s.audience == nil {
		return Payout{}
	}
	s.audience.RequireLead("the islands' payouts")
	return Payout(s.audience.LastPayout())
}
