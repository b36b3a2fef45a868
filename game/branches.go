package game

import (
	"time"

	"gamed/internal/branch"
	"gamed/internal/part"
)

// Branched lets a game's rooms have millions of members. An id such as "friday..8" then spreads the room over 8 branches (1 to 64) in each
// cluster. A client calls "branch" there for the topic that it joins. Only calls to "friday..8" itself may change the room, and its state
// should stay below 32 KiB. docs/guides/islands.md has the rules.
//
// Branched panics if the game has no room part. A [Lobby] or [Matchmaker] opens no rooms with branches, and a server does not start with
// that combination.
func Branched(g Game) Game {
	if g.Room == nil {
		panic("game: Branched needs a room part: set Game.Room of " + g.Name)
	}

	room := g.Room
	player := g.Player
	if player == nil {
		player = PlayerOf[None]()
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

// IsIsland reports whether the server runs with --island.
func (c *Context) IsIsland() bool { return c.raw.Cluster.IsIsland() }

// Island is a cluster that plays in a room with branches. docs/guides/islands.md explains islands and their bridges.
type Island struct {
	Name      string        // of the cluster
	Players   int           // the room's members there
	Delay     time.Duration // from the last request for a sum until its answer
	Seen      time.Time     // when a bridge last came from there
	IsCounted bool          // tallies include it; see [RoomContext.CountIsland]
}

// IsConnected reports whether a bridge has come within the 3 s before now. One that works comes every second.
func (i Island) IsConnected(now time.Time) bool { return part.Island(i).IsConnected(now) }

// Islands returns the room's own cluster, and then those with a bridge. A room without branches has none.
func (c *RoomContext) Islands() []Island {
	if audience, ok := c.raw.Roster.(*branch.Audience); ok {
		return convertEach(audience.Islands(c.Now()), func(i part.Island) Island { return Island(i) })
	}
	return nil
}

// CountIsland gives an island up, or takes that back for the tallies that begin later. It returns false if there is none of that name. An
// island that has only failed to answer in time is counted again by itself, when it is back.
func (c *RoomContext) CountIsland(name string, isCounted bool) bool {
	audience, ok := c.raw.Roster.(*branch.Audience)
	ok = ok && audience.SetIslandCounted(name, isCounted)
	if ok {
		c.raw.Changed()
	}
	return ok
}

// AskIsland is Ask for a part in one of the Islands.
func (c *RoomContext) AskIsland(island string, to Address, event string, v any) {
	c.Ask(to, event, v)
	effects := c.raw.Outcome().Effects
	effects[len(effects)-1].Island = island
}

// Lag is how far Now is behind the clock that clients see, in a branch that got the last notice late.
func (c *RoomContext) Lag() time.Duration {
	if audience, ok := c.raw.Roster.(*branch.Audience); ok {
		return audience.Lag()
	}
	return 0
}

// Prize says how much money a room with branches promises, at most, for a given state. An island believes the states that its bridge
// brings. So it refuses one whose prize is more than the largest in the bridge's token.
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
