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
func (e Event[T]) Notify(c *RoomContext, v T) { c.raw.Notify(string(e), e.encodeOwn(v)) }

// OnNotice gets a notice of the room.
func OnNotice[S, T any](event Event[T], f func(*S, *PlayerContext, T)) Handler[S, *PlayerContext] {
	decode := ownReader[T](string(event))
	return Handler[S, *PlayerContext]{hook{"OnNotice", string(event)}, func(l *handlers[S, *PlayerContext]) {
		l.notices[string(event)] = func(s *S, c *PlayerContext, p Payload) { f(s, c, decode(p)) }
	}}
}

// SaveLater lets the change of an OnNotice wait for the next one, unless the handler does anything else. A crash or move may undo it.
func (c *PlayerContext) SaveLater() { c.raw.Outcome().IsLazy = true }

// notice is an encoded result of Brief.
type notice struct {
	Event string
	Value Payload
}

// Brief makes the room's present notice, which the server sends for CatchUp and when a crash interrupts Collect. So a part may get a
// notice twice, or after a newer one.
func Brief[S, T any](event Event[T], f func(S, *RoomContext) T) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{hook{kind: "Brief"}, func(l *handlers[S, *RoomContext]) {
		l.brief = func(s *S, c *RoomContext) notice { return notice{string(event), event.encodeOwn(f(*s, c))} }
	}}
}

// CatchUp asks for the room's [Brief], at most once a second, and reports whether it did. Return then: a client's call runs again after
// the notice.
func (c *PlayerContext) CatchUp() bool { return c.raw.CatchUp() }

// Share gives all members' player parts a value of at most 128 KiB to read with [Shared].
func (c *RoomContext) Share(v any) { c.raw.Share(v) }

// Shared returns the value of Share; do not change it. It is a cache: a millisecond old, up to 10 s after a fault. ok is false for
// non-members, and until it has arrived.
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

	fresh := ownReader[T]("the shared value of " + c.Topic())(s.Payload)
	s.Decoded.Store(new(any(fresh)))
	return fresh, true
}

// Tally is the exact sum of what player parts added to a round.
type Tally struct {
	Round     string
	Slots     [32]int64
	Best      []Scored // the highest 100 of TallyScore; equal ones by player
	Ranking   Ranking
	Uncounted Uncounted // see OnPartialTally
	IsFinal   bool      // from Collect, not from Peek
}

type (
	// Scored is {Player, Label string; Score int32}.
	Scored = part.Scored
	// Ranking has Len(), the players with a score, and Above(score). That is exact for the highest 12,000 different scores.
	Ranking = part.Ranking
	// Uncounted has Players, the number of members that a sum lacks, and Islands, the names of those that it has.
	Uncounted = part.Uncounted
)

// Tally adds n to a slot (0 to 31) of a round. It returns false if the round is closed. Rounds last 10 min after their last use.
func (c *PlayerContext) Tally(round string, slot int, n int64) bool {
	return c.raw.Tally(checkRound(round), checkSlot(slot), n)
}

// TallyScore replaces the player's score in a round; a negative one removes it. The label has at most 128 bytes.
func (c *PlayerContext) TallyScore(round string, score int32, label string) bool {
	if len(label) > part.MaxTallyLabel {
		panic(fmt.Sprintf("game: the label of a score has %d bytes: want at most %d", len(label), part.MaxTallyLabel))
	}
	return c.raw.Tallies.Score(c.Topic(), checkRound(round), Scored{Player: c.Player(), Label: label, Score: score})
}

// IsAmong reports whether a sum lacks this player.
func (c *PlayerContext) IsAmong(u Uncounted) bool {
	return c.raw.Tallies.IsAmong(u) || branch.IsLeftOutOfSum(c.raw, u)
}

// Collect closes a round on all nodes, and gives the sum to [OnTally], even if nodes crash.
func (c *RoomContext) Collect(round string) {
	c.need("OnTally", "")
	c.raw.Collect(checkRound(round))
}

// Peek is Collect that leaves the round open.
func (c *RoomContext) Peek(round string) {
	c.need("OnTally", "")
	c.raw.Collect(part.PeekPrefix + checkRound(round))
}

// OnTally gets the result of Collect and Peek.
func OnTally[S any](f func(*S, *RoomContext, Tally)) Handler[S, *RoomContext] {
	return OnPartialTally(0, f)
}

// OnPartialTally is OnTally that waits only so long for players whose owner and copies are all down.
func OnPartialTally[S any](wait time.Duration, f func(*S, *RoomContext, Tally)) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{hook{kind: "OnTally"}, func(l *handlers[S, *RoomContext]) {
		l.tally = f
		l.patience = wait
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
