package crowd

import (
	"time"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/typed"
)

// NetworkAllowance is how long a round stays open beyond the time shown to its players. It covers the network round trip: the push to the
// device, and the answer back.
const NetworkAllowance = 300 * time.Millisecond

// CountedTime returns the time that counts for an answer. took is the response time that the client reports. arrival is the time from
// [RoundStatus.OpenedAt] until a node received the answer. The client is trusted within an allowance: the [NetworkAllowance] plus extra,
// which is the round's [Tally.Stoppage] and any delay that the game grants. A cheating client therefore gains at most the allowance.
func CountedTime(took, arrival, extra time.Duration) time.Duration {
	return max(took, arrival-NetworkAllowance-extra, 0)
}

// Stoppage reports that a server outage has stopped the room's play clock, or that the clock has resumed.
type Stoppage struct {
	IsOver   bool
	Duration time.Duration // time since all nodes were last known to be healthy
}

// Displaced counts the members of a room whom server outages have disconnected.
type Displaced struct {
	Returning int // the play clock waits for them now
	GivenUp   int // it has stopped waiting for them; a total over the room's life
}

// CountDisplaced returns the room's counts. They include all branches, whose counts are about a second old.
func CountDisplaced(c *game.RoomContext) Displaced { return Displaced(typed.Raw(c).Clock.Displaced()) }

// OnStoppage runs when a server outage has stopped the play clock for a second or makes it wait for players, and again when the clock
// resumes. Use it to tell the players why they are waiting. It never runs for lag, which only adds time. A room with this hook also
// monitors its nodes for ten minutes after each change, so that it detects an outage before it opens a round.
func OnStoppage[S any](f func(*S, *game.RoomContext, Stoppage)) game.Handler[S, *game.RoomContext] {
	return newHook("OnStoppage", "", func(l *typed.Hooks[S, *game.RoomContext]) {
		l.OnStoppage = func(s *S, c *game.RoomContext, stoppage part.Stoppage) { f(s, c, Stoppage(stoppage)) }
	})
}
