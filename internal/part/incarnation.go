package part

import "strconv"

// Incarnation is a generation number that distinguishes successive rooms with the same topic. A room gets it from the clock with its first
// state or member, and loses it when it closes. 0 means that there is no room. Only games with player parts have incarnations.
type Incarnation uint64

// LegacyIncarnation is the incarnation of rooms and player parts that were stored without one.
const LegacyIncarnation Incarnation = 1

// Qualify appends the incarnation to the name of a tally's round. Nodes and players know the round under the resulting name.
func (i Incarnation) Qualify(round string) string {
	if i <= LegacyIncarnation {
		return round
	}
	var digits [13]byte
	return round + "@" + string(strconv.AppendUint(digits[:0], uint64(i), 36))
}

// Lifetime says what happens to a game's player parts when their room closes.
type Lifetime uint8

// The lifetimes. Package game documents them.
const (
	EndWithRoom Lifetime = iota + 1
	OutliveRoom
)

// EndsWithRoom reports whether the player parts of a topic are closed after its room.
func (g *Game) EndsWithRoom(id string) bool { return g.PlayerParts == EndWithRoom && id != "" }
