package game

import (
	"fmt"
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
	Round     string    // the name that Collect or Peek got
	Slots     [32]int64 // the sums of [PlayerContext.Tally], by slot
	Best      []Scored  // the highest 100 of [PlayerContext.TallyScore], the highest first; equal scores by player
	Ranking   Ranking   // of all scores
	Uncounted Uncounted // the members that the sum lacks; see [OnPartialTally]
	IsFinal   bool      // it comes from Collect or OpenRound, not from Peek

	Stoppage time.Duration // for which the play clock stood still while the round was open; with branches the longest
}

func newTally(name string, sum *part.Tally, missing part.Uncounted) Tally {
	round, isPeek := part.Peeked(name)
	best := convertEach(sum.Best, func(s part.Scored) Scored { return Scored(s) })
	holes := convertEach(missing.Holes, func(h part.Hole) Hole { return Hole(h) })
	uncounted := Uncounted{Players: missing.Players, Partitions: missing.Partitions, Islands: missing.Islands, Holes: holes}
	return Tally{Round: round, Slots: sum.Slots, Best: best, Ranking: Ranking(sum.Ranking), Uncounted: uncounted, IsFinal: !isPeek,
		Stoppage: sum.Stoppage}
}

// Scored is a player's score in a round, as [PlayerContext.TallyScore] has set it.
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

// Uncounted describes the members that a [Tally] lacks, because their nodes or their island did not answer in time. The zero value lacks
// nobody. Send it to the player parts as it is: each can ask [PlayerContext.WasLeftOut] whether its player is one of them.
type Uncounted struct {
	// Players is the number of members that the sum lacks.
	Players int
	// Partitions has a bit for each partition that had no owner, in a room without branches; nil: there was none.
	Partitions []byte
	// Islands names the clusters that were counted, with spaces between them; "": the room has no branches.
	Islands string `msgpack:",omitempty"`
	// Holes says what the sum lacks of the clusters that were counted, in a room with branches.
	Holes []Hole `msgpack:",omitempty"`
}

// HasHoles reports whether the sum lacks players of a cluster that was counted. A whole island that was not counted is no hole.
func (u Uncounted) HasHoles() bool { return len(u.Partitions)+len(u.Holes) > 0 }

// toRuntime allocates only if there are Holes, which takes a failure.
func (u Uncounted) toRuntime() part.Uncounted {
	holes := convertEach(u.Holes, func(h Hole) part.Hole { return part.Hole(h) })
	return part.Uncounted{Players: u.Players, Partitions: u.Partitions, Islands: u.Islands, Holes: holes}
}

// Hole is what a sum over branches lacks of one cluster.
type Hole struct {
	Island     string // the name of the cluster
	Branches   []int  // the numbers of the branches that are missing as a whole
	Partitions []byte // a bit for each partition that had no owner
}

// Tally adds n to a slot of a round. It returns false if the round is closed, and panics unless slot is 0 to 31.
//
// A round lasts 10 min after its last use. A player's additions are saved for the last 16 rounds, of all topics together.
func (c *PlayerContext) Tally(round string, slot int, n int64) bool {
	return c.raw.Tally(checkRound(round), checkSlot(slot), n)
}

// TallyScore replaces the player's score in a round; a negative one removes it. It returns false if the round is closed, and panics if the
// label has more than 128 bytes.
func (c *PlayerContext) TallyScore(round string, score int32, label string) bool {
	if len(label) > part.MaxTallyLabel {
		panic(fmt.Sprintf("game: the label of a score has %d bytes: want at most %d", len(label), part.MaxTallyLabel))
	}
	return c.raw.Tallies.Score(c.Topic(), checkRound(round), part.Scored{Player: c.Player(), Label: label, Score: score})
}

// WasLeftOut reports whether a tally was closed without this player, because the player's node or island did not answer in time. Do not
// count that round against the player.
func (c *PlayerContext) WasLeftOut(u Uncounted) bool {
	missing := u.toRuntime()
	return c.raw.Tallies.WasLeftOut(missing) || branch.IsLeftOutOfSum(c.raw, missing)
}

// Collect closes a round on all nodes, and gives the sum to [OnTally], even if nodes crash. It first waits for the end of a stoppage, and
// for the calls that the nodes have received; see [RoomContext.OpenRound].
//
// Collect panics if the room has no OnTally.
func (c *RoomContext) Collect(round string) {
	c.requireHandler("OnTally", "")
	c.raw.Collect(checkRound(round))
}

// Peek gives the sum so far to [OnTally], and leaves the round open. It panics if the room has no OnTally.
func (c *RoomContext) Peek(round string) {
	c.requireHandler("OnTally", "")
	c.raw.Collect(part.PeekPrefix + checkRound(round))
}

// OnTally gets the result of [RoomContext.OpenRound], [RoomContext.Collect] and [RoomContext.Peek]. A count waits until all members can be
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

func checkRound(round string) string {
	if _, isPeek := part.Peeked(round); isPeek {
		panic(fmt.Sprintf("game: round %q: choose a name that is valid text", round))
	}
	return round
}

// checkSlot panics, because the runtime's false would look like a closed round.
func checkSlot(slot int) int {
	if slot < 0 || slot >= part.TallySlots {
		panic(fmt.Sprintf("game: slot %d of a tally: want 0 to %d", slot, part.TallySlots-1))
	}
	return slot
}
