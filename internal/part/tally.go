package part

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"
	"time"
)

// Size limits of a Tally.
const (
	TallySlots    = 32
	TallyBest     = 100
	MaxTallyLabel = 128    // bytes
	MaxRanked     = 12_000 // distinct scores. With this limit, a Ranking and Tally.Best fit into one mirrored value
)

// Tally is the sum of everything that player parts counted in one round.
type Tally struct {
	Slots   [TallySlots]int64
	Best    []Scored // the first TallyBest, by CompareScored
	Ranking Ranking

	Stoppage time.Duration `msgpack:",omitempty"` // how long the play clock was stopped during the round; the maximum of all branches

	Failed int  `msgpack:",omitempty"` // queries only: the parts whose handler failed
	Page   Page // scans only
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

// Uncounted describes the members who are missing from a sum.
type Uncounted struct {
	Players    int
	Partitions []byte // in a room without branches: a bit for each partition that had no owner; nil: none

	// Islands names the clusters that were counted, with spaces between them. It is "" unless the show has branches. It does not list the
	// missing clusters instead, because the room may not know all of them yet.
	Islands string `msgpack:",omitempty"`
	Holes   []Hole `msgpack:",omitempty"`
}

// Hole describes the branches and partitions of one cluster that are missing from the sum of a tally.
type Hole struct {
	Island     string
	Branches   []int
	Partitions []byte
}

// Ranking is a cumulative histogram of scores. It is a list of entries, the highest score first. An entry is a score and the number of
// players who have at least that score, 4 bytes each, big-endian. Beyond MaxRanked entries, the last one has all the lower scores.
type Ranking []byte

const scoreEntrySize = 8

func (r Ranking) distinctScoreCount() int { return len(r) / scoreEntrySize }

func (r Ranking) distinctScoreAt(index int) int32 {
	return int32(binary.BigEndian.Uint32(r[index*scoreEntrySize:]))
}

// playersWithTopScores returns the number of players who have one of the highest distinctScores scores.
func (r Ranking) playersWithTopScores(distinctScores int) int {
	if distinctScores == 0 {
		return 0
	}
	return int(binary.BigEndian.Uint32(r[distinctScores*scoreEntrySize-4:]))
}

// appendDistinctScore adds a score that is not above the last one.
func (r Ranking) appendDistinctScore(score int32, playersAtOrAbove int) Ranking {
	if n := r.distinctScoreCount(); n == MaxRanked || n > 0 && r.distinctScoreAt(n-1) == score {
		r = r[:len(r)-scoreEntrySize]
	}
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(r, uint32(score)), uint32(playersAtOrAbove))
}

// Len is the number of players with a score.
func (r Ranking) Len() int { return r.playersWithTopScores(r.distinctScoreCount()) }

// Above is the number of players with a higher score.
func (r Ranking) Above(score int32) int {
	return r.playersWithTopScores(sort.Search(r.distinctScoreCount(), func(i int) bool { return r.distinctScoreAt(i) <= score }))
}

// SetScores fills Best and Ranking. It sorts the list, and does not retain it.
func (t *Tally) SetScores(all []Scored) {
	slices.SortFunc(all, CompareScored)
	t.Best = slices.Clone(all[:min(len(all), TallyBest)])
	t.Ranking = nil
	for i, s := range all {
		t.Ranking = t.Ranking.appendDistinctScore(s.Score, i+1)
	}
}

// Merge adds the sum of other players. It changes no slice of either sum.
func (t *Tally) Merge(o Tally) {
	for i, n := range o.Slots {
		t.Slots[i] += n
	}

	t.Failed += o.Failed
	t.Page = t.Page.merged(o.Page)
	t.Stoppage = max(t.Stoppage, o.Stoppage)
	t.Best = slices.Concat(t.Best, o.Best)
	slices.SortFunc(t.Best, CompareScored)
	t.Best = t.Best[:min(len(t.Best), TallyBest)]

	a := t.Ranking
	b := o.Ranking
	t.Ranking = nil

	for i, j := 0, 0; i < a.distinctScoreCount() || j < b.distinctScoreCount(); {
		var score int32
		if j == b.distinctScoreCount() || i < a.distinctScoreCount() && a.distinctScoreAt(i) >= b.distinctScoreAt(j) {
			score = a.distinctScoreAt(i)
			i++
		} else {
			score = b.distinctScoreAt(j)
			j++
		}
		t.Ranking = t.Ranking.appendDistinctScore(score, a.playersWithTopScores(i)+b.playersWithTopScores(j))
	}
}
