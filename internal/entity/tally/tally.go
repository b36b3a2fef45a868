// Package tally counts exactly what many players add to a topic's round, for example the answers to a quiz question.
//
//	set.Add(now, place, "trivia:friday", "q1", 2, 1, "ann")   // Ann chose answer 2; false when the round is closed
//	gate.Close(now, "trivia:friday", "q1", attempt, term, away) // nothing more counts on this node
//	sum := set.Sum(now, "trivia:friday", "q1")
//
// The promise: Sum has every Add that returned true, less what was undone or removed, and nothing else. After the [Gate] has closed a
// round, no Add of the node's partitions returns true. The promise holds for rounds that were used within the last ten minutes.
//
// A [Set] has the sums of one worker and belongs to its goroutine. All workers of a node share the Gate. The package has no clock and no
// goroutine.
package tally

import (
	"slices"
	"sync"
	"time"

	"gamed/internal/entity/part"
)

// Set holds the counters of one worker's partitions.
type Set struct {
	gate   *Gate
	keys   sync.Mutex // held while a round is added or removed, for Has
	rounds map[id]*round
	undo   []change
	swept  time.Time // when old rounds were last removed
}

type id struct{ topic, round string }

type round struct {
	sum   part.Tally
	used  time.Time
	added time.Time // time of the last Add. Unlike used, it does not change when a player moves
}

type change struct {
	round  *round
	slot   int
	amount int64
	named  bool
}

// keep is how long a round is remembered after its last use. No collector asks again after so long. Old rounds are removed at most once in
// sweepEvery.
const (
	keep       = 10 * time.Minute
	sweepEvery = keep / 20
)

// NewSet makes the empty set of a worker. gate is that of the worker's node.
func NewSet(gate *Gate) *Set { return &Set{gate: gate, rounds: map[id]*round{}} }

// Begin marks the point that Undo returns to.
func (s *Set) Begin() { s.undo = s.undo[:0] }

// Undo reverts what was added since Begin. Restore and Remove must not be called in between.
func (s *Set) Undo() {
	for _, c := range s.undo {
		c.round.sum.Slots[c.slot] -= c.amount
		if c.named {
			c.round.sum.Names = c.round.sum.Names[:len(c.round.sum.Names)-1]
		}
	}
	s.undo = s.undo[:0]
}

// Add adds n to a slot of a round. It also marks the player by name, unless the name is empty, is marked already, or part.TallyNames are
// marked. It returns false if the round is closed for the player's partition, or the slot is out of range. Then nothing was added.
func (s *Set) Add(now time.Time, from Place, topic, name string, slot int, n int64, player string) bool {
	if slot < 0 || slot >= part.TallySlots || !s.gate.Takes(topic, name, from) {
		return false
	}
	r := s.round(now, topic, name)
	r.added = now
	c := change{round: r, slot: slot, amount: n}
	r.sum.Slots[slot] += n
	c.named = player != "" && r.mark(player)
	s.undo = append(s.undo, c)
	return true
}

func (r *round) mark(player string) bool {
	if len(r.sum.Names) >= part.TallyNames || slices.Contains(r.sum.Names, player) {
		return false
	}
	r.sum.Names = append(r.sum.Names, player)
	return true
}

// Restore adds what a player had added to a round on the node that owned the player before. It does so even if the round is closed.
func (s *Set) Restore(now time.Time, topic, name string, slots []int64, player string, named bool) {
	r := s.round(now, topic, name)
	for i, n := range slots[:min(len(slots), part.TallySlots)] {
		r.sum.Slots[i] += n
	}
	if named {
		r.mark(player)
	}
}

// Remove subtracts what a player added, because another node owns the player now.
func (s *Set) Remove(now time.Time, topic, name string, slots []int64, player string) {
	r := s.round(now, topic, name)
	for i, n := range slots[:min(len(slots), part.TallySlots)] {
		r.sum.Slots[i] -= n
	}
	if i := slices.Index(r.sum.Names, player); i >= 0 {
		r.sum.Names = slices.Delete(r.sum.Names, i, i+1)
	}
}

// Sum returns a copy of a round's sum. After the round was closed, the sum changes only when players move to this node or away.
// The name may have part.PeekPrefix. The Gate takes such a name for another round, so the real one stays open.
func (s *Set) Sum(now time.Time, topic, name string) part.Tally {
	name, _ = part.Peeked(name)
	r := s.rounds[id{topic, name}]
	if r == nil {
		return part.Tally{}
	}
	r.used = now
	sum := r.sum
	sum.Names = slices.Clone(sum.Names)
	return sum
}

// IsOver reports whether no collector will ask for a round any more. It judges for a player that has been idle for the given time.
func (s *Set) IsOver(now time.Time, topic, name string, idle time.Duration) bool {
	r := s.rounds[id{topic, name}]
	return r == nil || idle > keep && now.Sub(r.added) > keep
}

// Has reports whether anything was added to a round. Any goroutine may call it, even while the worker is blocked.
func (s *Set) Has(topic, name string) bool {
	name, _ = part.Peeked(name)
	s.keys.Lock()
	defer s.keys.Unlock()
	return s.rounds[id{topic, name}] != nil
}

func (s *Set) round(now time.Time, topic, name string) *round {
	k := id{topic, name}
	r := s.rounds[k]
	if r == nil {
		s.expire(now)
		r = &round{}
		s.keys.Lock()
		s.rounds[k] = r
		s.keys.Unlock()
	}
	r.used = now
	return r
}

func (s *Set) expire(now time.Time) {
	if now.Sub(s.swept) < sweepEvery {
		return
	}
	s.swept = now
	s.keys.Lock()
	defer s.keys.Unlock()
	for k, r := range s.rounds {
		if now.Sub(r.used) > keep {
			delete(s.rounds, k)
		}
	}
}

// Merge adds b to a, with as many of b's names as a has room for.
func Merge(a *part.Tally, b part.Tally) {
	for i, n := range b.Slots {
		a.Slots[i] += n
	}
	room := max(0, part.TallyNames-len(a.Names))
	a.Names = append(a.Names, b.Names[:min(room, len(b.Names))]...)
}
