// Package tally computes exact sums of what many players add to a topic's round, for example the answers to a quiz question.
//
//	set.Add(now, origin, "trivia:friday", "q1", 2, 1)               // Ann chose answer 2; false when the round is closed
//	gate.Close(now, "trivia:friday", "q1", attempt, term, incoming) // nothing more counts on this node
//	sum := set.Sum(now, "trivia:friday", "q1")
//
// Sum is guaranteed to include every Add that returned true, less what was undone or removed, and nothing else. After the [Gate] has closed
// a round, no Add of the node's partitions returns true. This holds for rounds that were used within the last ten minutes.
//
// A [Set] has the sums of one worker and belongs to its goroutine. All workers of a node share the Gate. The package has no clock and no
// goroutine.
package tally

import (
	"maps"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/part"
)

// Set holds the counters and scores that the players of one worker have added, for each topic and round.
type Set struct {
	gate     *Gate
	roundsMu sync.Mutex // held while a round is added or removed, for Has
	rounds   map[roundKey]*round
	undo     []undoRecord
	sweptAt  time.Time // when old rounds were last removed
}

type roundKey struct{ topic, round string }

type round struct {
	mostScores int // the size to which the map scores has grown
	sum        part.Tally
	scores     map[string]part.Scored // by player
	isStale    bool                   // sum lacks the last changes of scores
	usedAt     time.Time
	addedAt    time.Time // time of the last Add. Unlike usedAt, it does not change when a player moves
}

// undoRecord is what Undo needs: an amount that was added to a counter, or the score that a player had before.
type undoRecord struct {
	round  *round
	slot   int
	amount int64
	before part.Scored
}

// Contribution is everything that one player has added to a round.
type Contribution struct {
	Slots []int64      // up to the last slot that was used
	Score *part.Scored // nil: none
}

// NoScore is the score that removes a player from the ranking.
const NoScore = -1

// RoundTTL is how long the counters of a round are retained after their last use. No room retries collecting them that late. Expired rounds
// are removed at most once in sweepEvery.
const (
	RoundTTL   = 10 * time.Minute
	sweepEvery = RoundTTL / 20
)

// NewSet creates the empty set of a worker. gate is that of the worker's node.
func NewSet(gate *Gate) *Set { return &Set{gate: gate, rounds: map[roundKey]*round{}} }

// Gate returns the gate of the worker's node.
func (s *Set) Gate() *Gate { return s.gate }

// Begin marks the point that Undo rolls back to.
func (s *Set) Begin() { s.undo = s.undo[:0] }

// Undo reverts what was added since Begin. Restore and Remove must not be called in between.
func (s *Set) Undo() {
	for _, c := range slices.Backward(s.undo) {
		c.round.sum.Slots[c.slot] -= c.amount
		if c.before.Player != "" {
			c.round.setScore(c.before)
		}
	}
	s.undo = s.undo[:0]
}

// Add adds n to the counter number slot of the named round. It returns false, and adds nothing, if the Gate has closed the round for the
// player's partition, or slot is out of range.
func (s *Set) Add(now time.Time, from Origin, topic, name string, slot int, n int64) bool {
	if slot < 0 || slot >= part.TallySlots || !s.gate.Accepts(topic, name, from) {
		return false
	}
	r := s.ensureRound(now, topic, name)
	r.addedAt = now
	r.sum.Slots[slot] += n
	s.undo = append(s.undo, undoRecord{round: r, slot: slot, amount: n})
	return true
}

// SetScore replaces a player's score in the named round. It returns false if the Gate has closed the round for the player's partition.
func (s *Set) SetScore(now time.Time, from Origin, topic, name string, score part.Scored) bool {
	if !s.gate.Accepts(topic, name, from) {
		return false
	}
	r := s.ensureRound(now, topic, name)
	r.addedAt = now
	s.undo = append(s.undo, undoRecord{round: r, before: r.setScore(score)})
	return true
}

func (r *round) setScore(s part.Scored) (before part.Scored) {
	before, ok := r.scores[s.Player]
	if !ok {
		before = part.Scored{Player: s.Player, Score: NoScore}
	}
	if r.scores == nil {
		r.scores = map[string]part.Scored{}
	}

	r.scores[s.Player] = s
	r.isStale = true
	if s.Score < 0 {
		delete(r.scores, s.Player)
	}

	r.mostScores = max(r.mostScores, len(r.scores))
	if len(r.scores) < r.mostScores/8 { // a map never shrinks, and the round outlives the players of a finished show
		r.scores = maps.Collect(sched.Range(r.scores))
		r.mostScores = len(r.scores)
	}
	return before
}

// Restore adds what a player had added to a round on the node that owned the player before. It does so even if the round is closed.
func (s *Set) Restore(now time.Time, topic, name string, c Contribution) {
	r := s.ensureRound(now, topic, name)
	for i, n := range c.Slots[:min(len(c.Slots), part.TallySlots)] {
		r.sum.Slots[i] += n
	}
	if c.Score != nil {
		r.setScore(*c.Score)
	}
}

// Remove subtracts what a player added, because another node owns the player now.
func (s *Set) Remove(now time.Time, topic, name string, c Contribution) {
	r := s.ensureRound(now, topic, name)
	for i, n := range c.Slots[:min(len(c.Slots), part.TallySlots)] {
		r.sum.Slots[i] -= n
	}
	if c.Score != nil {
		r.setScore(part.Scored{Player: c.Score.Player, Score: NoScore})
	}
}

// Sum returns this worker's counters and scores for the named round; do not change the result's slices. After the Gate has closed the
// round, they change only when players move here or away.
func (s *Set) Sum(now time.Time, topic, name string) part.Tally {
	r := s.rounds[roundKey{topic, name}]
	if r == nil {
		return part.Tally{}
	}

	r.usedAt = now
	if r.isStale {
		r.sum.SetScores(slices.AppendSeq(make([]part.Scored, 0, len(r.scores)), sched.Values(r.scores)))
		r.isStale = false
	}
	return r.sum
}

// IsOver reports whether the sum of a round will never be collected again, so that a player may forget its contribution. idle is how long
// that player has been idle.
func (s *Set) IsOver(now time.Time, topic, name string, idle time.Duration) bool {
	r := s.rounds[roundKey{topic, name}]
	return r == nil || idle > RoundTTL && now.Sub(r.addedAt) > RoundTTL
}

// Has reports whether any player of this worker has added to the named round. Any goroutine may call it, even while the worker is blocked.
func (s *Set) Has(topic, name string) bool {
	s.roundsMu.Lock()
	defer s.roundsMu.Unlock()
	return s.rounds[roundKey{topic, name}] != nil
}

func (s *Set) ensureRound(now time.Time, topic, roundName string) *round {
	k := roundKey{topic, roundName}
	r := s.rounds[k]
	if r == nil {
		s.expireIdleRounds(now)
		r = &round{}
		s.roundsMu.Lock()
		s.rounds[k] = r
		s.roundsMu.Unlock()
	}

	r.usedAt = now
	return r
}

func (s *Set) expireIdleRounds(now time.Time) {
	if now.Sub(s.sweptAt) < sweepEvery {
		return
	}
	s.sweptAt = now
	s.roundsMu.Lock()
	defer s.roundsMu.Unlock()
	maps.DeleteFunc(s.rounds, func(_ roundKey, r *round) bool { return now.Sub(r.usedAt) > RoundTTL })
}
