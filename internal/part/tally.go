package part

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"
)

// Limits of a tally.
const (
	TallySlots    = 32
	TallyBest     = 100
	MaxTallyLabel = 128    // bytes
	MaxRanked     = 12_000 // different scores. A Ranking and the best then fit into one shared value
)

// Tally is the sum of everything that player parts counted in one round.
type Tally struct {
	Slots   [TallySlots]int64
	Best    []Scored // the first TallyBest, by CompareScored
	Ranking Ranking
}

// Scored is a player's score in a round.
type Scored struct {
	Player, Label string
	Score         int32
}

// CompareScored orders by score, the highest first, and equal scores by player.
func CompareScored(a, b Scored) int {
	if a.Score != b.Score {
		return cmp.Compare(b.Score, a.Score)
	}
	return cmp.Compare(a.Player, b.Player)
}

// Uncounted are the members that a sum lacks.
type Uncounted struct {
	Players    int
	Partitions []byte // in a room without branches: a bit for each partition that had no owner; nil: none

	// Islands names the clusters that were counted, with spaces between them; "": the room has no branches. A list of the others could
	// not name an island that the room does not know yet.
	Islands string `msgpack:",omitempty"`
	Holes   []Hole `msgpack:",omitempty"`
}

// HasHoles reports whether the sum lacks players of a cluster that was counted.
func (u Uncounted) HasHoles() bool { return len(u.Partitions)+len(u.Holes) > 0 }

// Hole is what a sum over branches lacks of one cluster.
type Hole struct {
	Island     string
	Branches   []int
	Partitions []byte
}

// Ranking says how many players have which score. It is a list of steps, the highest score first. A step is a score and the number of
// players who have at least that score, 4 bytes each, big-endian. Beyond MaxRanked steps, the last step has all the lower scores.
type Ranking []byte

const stepSize = 8

func (r Ranking) stepCount() int { return len(r) / stepSize }

func (r Ranking) scoreAtStep(step int) int32 {
	return int32(binary.BigEndian.Uint32(r[step*stepSize:]))
}

// playersInFirstSteps returns the number of players in the first steps.
func (r Ranking) playersInFirstSteps(steps int) int {
	if steps == 0 {
		return 0
	}
	return int(binary.BigEndian.Uint32(r[steps*stepSize-4:]))
}

// appendStep adds a score that is not above the last one.
func (r Ranking) appendStep(score int32, playersAtOrAbove int) Ranking {
	if n := r.stepCount(); n == MaxRanked || n > 0 && r.scoreAtStep(n-1) == score {
		r = r[:len(r)-stepSize]
	}
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(r, uint32(score)), uint32(playersAtOrAbove))
}

// Len is the number of players with a score.
func (r Ranking) Len() int { return r.playersInFirstSteps(r.stepCount()) }

// Above is the number of players with a higher score.
func (r Ranking) Above(score int32) int {
	return r.playersInFirstSteps(sort.Search(r.stepCount(), func(i int) bool { return r.scoreAtStep(i) <= score }))
}

// SetScores fills Best and Ranking. It sorts the list, and does not keep it.
func (t *Tally) SetScores(all []Scored) {
	slices.SortFunc(all, CompareScored)
	t.Best = slices.Clone(all[:min(len(all), TallyBest)])
	t.Ranking = nil
	for i, s := range all {
		t.Ranking = t.Ranking.appendStep(s.Score, i+1)
	}
}

// Merge adds the sum of other players. It changes no slice of either sum.
func (t *Tally) Merge(o Tally) {
	for i, n := range o.Slots {
		t.Slots[i] += n
	}

	t.Best = slices.Concat(t.Best, o.Best)
	slices.SortFunc(t.Best, CompareScored)
	t.Best = t.Best[:min(len(t.Best), TallyBest)]

	a := t.Ranking
	b := o.Ranking
	t.Ranking = nil

	for i, j := 0, 0; i < a.stepCount() || j < b.stepCount(); {
		var score int32
		if j == b.stepCount() || i < a.stepCount() && a.scoreAtStep(i) >= b.scoreAtStep(j) {
			score = a.scoreAtStep(i)
			i++
		} else {
			score = b.scoreAtStep(j)
			j++
		}
		t.Ranking = t.Ranking.appendStep(score, a.playersInFirstSteps(i)+b.playersInFirstSteps(j))
	}
}
