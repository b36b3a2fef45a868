package crowd

import (
	"time"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/branch"
	"gamed/internal/part/typed"
)

// Tally is the exact sum of what player parts added to a round.
type Tally struct {
	Round     string    // the name of the round
	Slots     [32]int64 // the sums of [Add], by slot
	Best      []Scored  // the highest 100 of [SetScore], the highest first; equal scores by player
	Ranking   Ranking   // the distribution of all scores
	Uncounted Uncounted // the members missing from the sum; see [Timeout]
	IsFinal   bool      // the round is closed; false after [Round.Peek]

	Stoppage time.Duration // how long the play clock was stopped during the round; with branches, the maximum
}

func newTally(request part.TallyRequest, sum *part.Tally, missing part.Uncounted) Tally {
	var best []Scored
	for _, scored := range sum.Best {
		best = append(best, Scored(scored))
	}

	shards := missingShards{Partitions: missing.Partitions, Holes: missing.Holes}
	uncounted := Uncounted{Players: missing.Players, Islands: missing.Islands, missingShards: shards}
	return Tally{Round: request.Round, Slots: sum.Slots, Best: best, Ranking: Ranking(sum.Ranking), Uncounted: uncounted,
		IsFinal: request.IsFinal(), Stoppage: sum.Stoppage}
}

// Scored is a player's score in a [Round], as [SetScore] has set it.
type Scored struct {
	Player string
	Label  string // such as a nickname; at most 128 bytes
	Score  int32  // 0 or more
}

// Ranking is a histogram of the players' scores in a [Round]. It is a field of [Tally]. It takes 8 bytes for each distinct score, and at
// most 96,000 bytes, so it fits into a [Standing]. The zero value has no players.
type Ranking []byte

// Len returns the number of players with a score.
func (r Ranking) Len() int { return part.Ranking(r).Len() }

// Above returns the number of players with a higher score, so a player's rank is Above(score)+1. It is exact for the highest 12,000
// distinct scores. All lower scores share the last rank.
func (r Ranking) Above(score int32) int { return part.Ranking(r).Above(score) }

// Uncounted describes the members who are missing from a [Tally], because their nodes or their whole cluster (an [Island]) did not reply in
// time. In the zero value nobody is missing. Who they are is opaque: store the value or send it to the player parts, which call
// [Uncounted.Includes].
type Uncounted struct {
	// Players is the number of missing members.
	Players int
	// Islands names the clusters whose players were counted, separated by spaces. It is "" if the room is not split up by [Branched].
	Islands string `msgpack:",omitempty"`

	missingShards
}

// missingShards says where the missing members are. Its fields are exported for the codec, and their keys are stored in games' states.
type missingShards struct {
	Partitions []byte
	Holes      []part.Hole `msgpack:",omitempty"`
}

// Includes reports whether the part's player is missing from the tally. Do not count that round against the player.
func (u Uncounted) Includes(c *game.PlayerContext) bool {
	missing := part.Uncounted{Players: u.Players, Partitions: u.Partitions, Islands: u.Islands, Holes: u.Holes}
	return typed.Raw(c).Tallies.WasLeftOut(missing) || branch.IsLeftOutOfSum(typed.Raw(c), missing)
}

// HasPartialCluster reports whether only some of a cluster's members were counted. In a room that spans several clusters, a cluster that is
// missing as a whole does not make it true.
func (u Uncounted) HasPartialCluster() bool { return len(u.Partitions)+len(u.Holes) > 0 }

// OnTally gets the result of [Round.Open], [Round.Collect] and [Round.Peek]. A tally waits until all members can be counted, unless the
// option [Timeout] limits that wait.
func OnTally[S any](f func(*S, *game.RoomContext, Tally), options ...TallyOption) game.Handler[S, *game.RoomContext] {
	return newHook("OnTally", "", func(l *typed.Hooks[S, *game.RoomContext]) {
		l.OnTally = func(s *S, c *game.RoomContext, request part.TallyRequest, sum *part.Tally, missing part.Uncounted) {
			f(s, c, newTally(request, sum, missing))
		}
		for _, option := range options {
			l.TallyTimeout = option.timeout
		}
	})
}

// TallyOption is an option of [OnTally].
type TallyOption struct{ timeout time.Duration }

// Timeout limits how long the room's tallies and queries wait for players whose replicas are all down, and how long its play clock stays
// stopped for them. After the timeout, those players are reported in [Tally.Uncounted], even if they return before the [Round] closes.
// With 0, the default, there is no limit.
func Timeout(d time.Duration) TallyOption { return TallyOption{timeout: d} }
