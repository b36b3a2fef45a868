package crowd

import (
	"iter"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/branch"
	"gamed/internal/part/typed"
)

// Branched lets a game's rooms have millions of members. An id such as "friday..8" then spreads the members over 8 branches in each cluster
// (the number may be 1 to 64). A client calls "branch" on that topic to find out which topic to join. Only calls to "friday..8" itself may
// change the room, and its state should stay below 32 KiB. docs/guides/islands.md has the rules.
//
// Members are known only in their own branch, and tables, boards and play timers only on the lead. A handler that uses them elsewhere is
// rolled back: its caller gets forbidden, and a hook without a caller panics.
//
// Branched panics if Game.Room is not set. A [game.Lobby] or [game.Matchmaker] cannot open rooms with branches, and a server does not start
// with that combination.
func Branched(g game.Game) game.Game {
	if g.Room == nil {
		panic("crowd: Branched needs a room part: set Game.Room of " + g.Name)
	}

	room := g.Room
	player := g.Player
	if player == nil {
		player = game.PlayerOf[game.None]()
		g.PlayerParts = game.OutliveRoom // they have no state
	}

	g.Room = func(id string) game.Room {
		if location, ok := branch.ParseTopic(g.Name + ":" + id); ok {
			return branch.RoomKind{Inner: room(id), Location: location}
		}
		return room(id)
	}

	g.Player = func(id string) game.Player {
		if location, ok := branch.ParseTopic(g.Name + ":" + id); ok {
			return branch.PlayerKind{Inner: player(id), Location: location}
		}
		return player(id)
	}
	return g
}

// Mirror stores one large value beside the room's state, and replaces the previous one. In a [Branched] room, the state travels to all
// branches with each change, and a [game.Table] never does. The mirrored value travels only when it is set. So use it for a leaderboard
// that [Standing] or [game.View] needs. It has the limits of [game.RoomContext.Broadcast], and works without branches too.
func Mirror(c *game.RoomContext, v any) {
	value := part.OwnPayloadOf(v)
	typed.Raw(c).StoreMirrored(value)
	typed.Raw(c).AddEffect(part.Effect{Kind: part.EffectMirror, Event: "Mirror", Payload: value})
}

// Mirrored returns a copy of the value of [Mirror], or the zero value if there is none. It panics if the value is not a T.
func Mirrored[T any](c *game.RoomContext) (v T) {
	if entry, ok := typed.Raw(c).Entries.Get(part.MirrorTable, ""); ok {
		v = typed.MustDecoder[T]("the mirrored value")(entry.Value)
	}
	return v
}

// BranchMembers is [game.RoomContext.Members] for the handler's own branch, or for the whole room if it has no branches. It fails a handler
// on a lead or head.
func BranchMembers(c *game.RoomContext) iter.Seq[string] {
	typed.RequireBranch(c, "members")
	return typed.OwnRoster(c).Each
}

// BranchGroupLen returns how many of the [BranchMembers] are in a group. It fails a handler on a lead or head.
func BranchGroupLen(c *game.RoomContext, group string) int {
	typed.RequireBranch(c, "groups")
	return typed.OwnRoster(c).GroupLen(group)
}
