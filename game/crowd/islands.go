package crowd

import (
	"time"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/typed"
)

// Island is one of the clusters whose players take part in a [Branched] room. A bridge connects each island to the hub; see
// docs/guides/islands.md.
type Island struct {
	Name      string        // the cluster's name
	Players   int           // number of room members on the island
	Delay     time.Duration // round-trip time of the last request for the island's share of a tally
	Seen      time.Time     // time of the last contact from the island's bridge
	IsCounted bool          // tallies include it; see [SetCounted]
}

// IsConnected reports whether the island's bridge has made contact in the 3 s before now. A healthy bridge does so every second.
func (i Island) IsConnected(now time.Time) bool { return part.Island(i).IsConnected(now) }

// Islands returns the room's own cluster, followed by the clusters that a bridge connects to it. It returns nil in a room without branches.
// Only the lead knows the other clusters.
func Islands(c *game.RoomContext) (islands []Island) {
	if audience := typed.Audience(c); audience != nil {
		for _, island := range audience.Islands(c.Now()) {
			islands = append(islands, Island(island))
		}
	}
	return islands
}

// IsIsland reports whether the server runs with --island, as one of several clusters that play the same show. Each cluster has its own
// players, so a name may then refer to a player who exists only in another cluster.
func IsIsland(c game.AnyContext) bool { return typed.Raw(c).Cluster.IsIsland() }

// SetCounted excludes an island from tallies, or includes it again in those that begin later. It returns false if there is no such island.
// An island that has merely timed out is included again automatically when it recovers. A reachable island never times out.
//
// With the name of the room's own cluster, it applies only to the branches there whose sums are overdue.
func SetCounted(c *game.RoomContext, island string, isCounted bool) bool {
	audience := typed.Audience(c)
	if audience == nil || !audience.SetIslandCounted(island, isCounted) {
		return false
	}
	typed.Raw(c).Changed()
	return true
}

// AskIsland is [game.Context.Ask] for a part in the named island. [game.OnReply] gets unavailable if another island does not reply
// within 5 s.
func AskIsland(c *game.RoomContext, island string, to game.Address, event game.AnyName, v any) {
	c.Ask(to, event, v)
	lastEffect(c).Island = island
}

// Lag returns how far [game.Context.Now] is behind the clock that clients see. In a branch, Now is set back by the delay with which the
// last [Standing] arrived there. Elsewhere Lag is 0.
func Lag(c *game.RoomContext) time.Duration {
	audience := typed.Audience(c)
	if audience == nil {
		return 0
	}
	return audience.Lag()
}

// ClockOffset returns what to add to a time that the lead has recorded, to compare it with the times of this cluster's player parts. It is
// too large by the bridge's latency. Unlike [Lag], it does not grow while the island is cut off. It is 0 except on an island.
func ClockOffset(c *game.RoomContext) time.Duration {
	audience := typed.Audience(c)
	if audience == nil {
		return 0
	}
	return audience.ClockOffset()
}
