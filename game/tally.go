package game

import (
	"time"

	"gamed/internal/branch"
	"gamed/internal/part"
)

// This file has the messages between a room and the player parts of all its members. The room sends or gets one for each node.

// Notify sends a notice to the [OnNotice] of all members' player parts. After a crash a part may miss a notice, but has the newest
// before Collect or Peek counts. So send the whole state, not a step.
func (e Event[T]) Notify(c *RoomContext, v T) { c.raw.Notify(string(e), e.encodeForPart(v)) }

// OnNotice gets a notice of the room.
func OnNotice[S, T any](event Event[T], f func(*S, *PlayerContext, T)) Handler[S, *PlayerContext] {
	decode := mustDecoder[T](string(event))
	return Handler[S, *PlayerContext]{handlerID{"OnNotice", string(event)}, func(l *handlers[S, *PlayerContext]) {
		l.notices[string(event)] = func(s *S, c *PlayerContext, p Payload) { f(s, c, decode(p)) }
	}}
}

// Follow lets the part of a player who is no longer a member go on hearing the room's notices, and so be in its tallies. A score then
// belongs to the game, not to a session. The server asks f after [OnLeave], and after each notice. The part also needs a timer, usually
// that of [Context.ExpireAfter]: it stays in memory while it follows.
func Follow[S any](f func(S) bool) Handler[S, *PlayerContext] {
	return Handler[S, *PlayerContext]{handlerID{kind: "Follow"}, func(l *handlers[S, *PlayerContext]) { l.isFollowing = f }}
}

// SaveLater lets the change of an OnNotice wait for the next one, unless the handler does anything else. A crash or move may undo it.
func (c *PlayerContext) SaveLater() { c.raw.Outcome().IsLazy = true }

// notice is an encoded result of Brief.
type notice struct {
	Event string
	Value Payload
}

// Brief makes the room's present notice, which the server sends for CatchUp and when a crash interrupts Collect. So a part may get a
// notice twice, or after a newer one. A part that has started from the store gets it before its client's next call. A branch sends it in
// place of each notice of the same event.
func Brief[S, T any](event Event[T], f func(S, *RoomContext) T) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{handlerID{kind: "Brief"}, func(l *handlers[S, *RoomContext]) {
		l.briefEvent = string(event)
		l.makeBrief = func(s *S, c *RoomContext) notice { return notice{string(event), event.encodeForPart(f(*s, c))} }
	}}
}

// CatchUp asks for the room's [Brief], at most once a second, and reports whether it did. If it did, return from the handler at once: the
// server drops its answer, and runs a client's call again after the notice. The room must have a Brief.
func (c *PlayerContext) CatchUp() bool { return c.raw.CatchUp() }

// Share gives all members' player parts a value to read with [Shared]. It replaces the previous one, and clients do not get it. The value
// has the limits of [RoomContext.Broadcast].
func (c *RoomContext) Share(v any) { c.raw.Share(v) }

// Shared returns the value of Share; do not change it. It is a cache: a millisecond old, up to 10 s after a fault. ok is false for
// non-members, and until it has arrived.
//
// Shared panics if the value cannot be read as a T.
func Shared[T any](c *PlayerContext) (v T, ok bool) {
	s := c.raw.Membership.Shared(c.Topic())
	if s == nil {
		return v, false
	}

	if cached := s.Decoded.Load(); cached != nil {
		if v, ok = (*cached).(T); ok {
			return v, true
		}
	}

	fresh := mustDecoder[T]("the shared value of " + c.Topic())(Payload(s.Payload))
	s.Decoded.Store(new(any(fresh)))
	return fresh, true
}

// Tally is the exact sum of what player parts added to a round.
type Tally struct {
	Round     string    // the name of the round
	Slots     [32]int64 // the sums of [PlayerRound.Add], by slot
	Best      []Scored  // the highest 100 of [PlayerRound.SetScore], the highest first; equal scores by player
	Ranking   Ranking   // of all scores
	Uncounted Uncounted // the members that the sum lacks; see [OnPartialTally]
	IsFinal   bool      // the round is closed; false after [Round.Peek]

	Stoppage time.Duration // for which the play clock stood still while the round was open; with branches the longest
}

func newTally(name string, sum *part.Tally, missing part.Uncounted) Tally {
	round, isPeek := part.Peeked(name)
	best := convertEach(sum.Best, func(s part.Scored) Scored { return Scored(s) })
	shards := missingShards{Partitions: missing.Partitions, Holes: missing.Holes}
	uncounted := Uncounted{Players: missing.Players, Islands: missing.Islands, missingShards: shards}
	return Tally{Round: round, Slots: sum.Slots, Best: best, Ranking: Ranking(sum.Ranking), Uncounted: uncounted, IsFinal: !isPeek,
		Stoppage: sum.Stoppage}
}

// Scored is a player's score in a round, as [PlayerRound.SetScore] has set it.
type Scored struct {
	Player string
	Label  string // such as a nickname; at most 128 bytes
	Score  int32  // 0 or more
}

// Ranking says how many players have which score in a round. It is a field of [Tally]. It takes 8 bytes for each different score, and
// at most 96,000 bytes, so it fits into the value of [RoomContext.Share]. The zero value has no players.
type Ranking []byte

// Len returns the number of players with a score.
func (r Ranking) Len() int { return part.Ranking(r).Len() }

// Above returns the number of players with a higher score, so a player's rank is Above(score)+1. It is exact for the highest 12,000
// different scores. All lower scores share the last rank.
func (r Ranking) Above(score int32) int { return part.Ranking(r).Above(score) }

// Uncounted describes the members who are missing from a [Tally], because their nodes or their island did not reply in time. In the zero
// value nobody is missing. Who they are is opaque: store the value or send it to the player parts, which call [Uncounted.Includes].
type Uncounted struct {
	// Players is the number of missing members.
	Players int
	// Islands names the clusters that were counted, separated by spaces. It is "" if the room has no branches.
	Islands string `msgpack:",omitempty"`

	missingShards
}

// missingShards says where the missing members are. Its fields are exported for the codec, and their keys are stored in games' states.
type missingShards struct {
	Partitions []byte
	Holes      []part.Hole `msgpack:",omitempty"`
}

// Includes reports whether the part's player is missing from the tally. Do not count that round against the player.
func (u Uncounted) Includes(c *PlayerContext) bool {
	missing := part.Uncounted{Players: u.Players, Partitions: u.Partitions, Islands: u.Islands, Holes: u.Holes}
	return c.raw.Tallies.WasLeftOut(missing) || branch.IsLeftOutOfSum(c.raw, missing)
}

// HasPartialCluster reports whether a cluster was counted only in part. An island that is missing as a whole does not make it true.
func (u Uncounted) HasPartialCluster() bool { return len(u.Partitions)+len(u.Holes) > 0 }

// OnTally gets the result of [Round.Open], [Round.Collect] and [Round.Peek]. A count waits until all members can be
// counted; [OnPartialTally] limits that wait.
func OnTally[S any](f func(*S, *RoomContext, Tally)) Handler[S, *RoomContext] {
	return OnPartialTally(0, f)
}

// OnPartialTally is OnTally that waits only so long for players whose owner and copies are all down. So does the play clock. They are then
// in [Tally.Uncounted], also if they are back before the round closes.
func OnPartialTally[S any](wait time.Duration, f func(*S, *RoomContext, Tally)) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{handlerID{kind: "OnTally"}, func(l *handlers[S, *RoomContext]) {
		l.onTally = f
		l.tallyTimeout = wait
	}}
}
