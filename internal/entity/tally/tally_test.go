package tally

import (
	"cmp"
	"slices"
	"strconv"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"gamed/internal/part"
	"gamed/internal/testkit/tier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var start = time.Unix(1000, 0)

// here is a partition that the node had before any table in these tests.
var here = Origin{Partition: 7, Term: 1}

func newSet() *Set { return NewSet(NewGate()) }

// collect closes a round and returns its sum, like the first attempt by the table of term 5.
func (s *Set) collect(now time.Time, topic, name string) part.Tally {
	s.gate.Close(now, topic, name, 1, 5, nil)
	return s.Sum(now, topic, name)
}

func TestAdd_RejectedAfterClose(t *testing.T) {
	s := newSet()
	if !s.Add(start, here, "trivia:friday", "1", 2, 3) || !s.Add(start, here, "trivia:friday", "1", 2, 1) {
		t.Fatal("Add to an open round = false, want true")
	}

	for _, slot := range []int{-1, part.TallySlots, 1 << 40} {
		if s.Add(start, here, "trivia:friday", "1", slot, 1) {
			t.Fatalf("Add to invalid slot %d = true, want false", slot)
		}
	}

	sum := s.collect(start, "trivia:friday", "1")
	if sum.Slots[2] != 4 {
		t.Fatalf("sum = %+v, want 4 in slot 2", sum)
	}
	if s.Add(start, here, "trivia:friday", "1", 2, 1) {
		t.Fatal("Add to a closed round = true, want false")
	}
	if !s.Add(start, here, "trivia:friday", "2", 2, 1) || !s.Add(start, here, "trivia:monday", "1", 2, 1) {
		t.Fatal("Add to another round or topic = false, want true")
	}
	if again := s.collect(start, "trivia:friday", "1"); again.Slots != sum.Slots {
		t.Fatalf("second collect = %+v, want %+v", again, sum)
	}
}

func TestClose_BeforeFirstAdd(t *testing.T) {
	s := newSet()
	if sum := s.collect(start, "t", "1"); sum.Slots != [part.TallySlots]int64{} {
		t.Fatalf("sum = %+v, want all zero", sum)
	}
	if s.Add(start, here, "t", "1", 0, 1) {
		t.Fatal("Add to a closed round = true, want false")
	}
	if later := NewSet(s.gate); later.Add(start, here, "t", "1", 0, 1) { // a worker that began after the round was closed
		t.Fatal("Add to a closed round on a new worker = true, want false")
	}
}

func TestRound_Expires(t *testing.T) {
	s := newSet()
	now := start
	for i := range 10000 { // one round each second
		now = now.Add(time.Second)
		if !s.Add(now, here, "t", strconv.Itoa(i), 0, 1) {
			t.Fatal("Add to a new round = false, want true")
		}
	}

	if limit := int((RoundTTL + sweepEvery) / time.Second); len(s.rounds) > limit+1 {
		t.Fatalf("retained rounds = %d, want at most %d", len(s.rounds), limit+1)
	}
	if sum := s.collect(now, "t", strconv.Itoa(10000-int(RoundTTL/time.Second))); sum.Slots[0] != 1 {
		t.Fatal("a round expired before RoundTTL")
	}
}

func TestRound_RetainedWhileInUse(t *testing.T) {
	s := newSet()
	now := start
	for range 100 {
		if !s.Add(now, here, "t", "long", 0, 1) {
			t.Fatal("Add to an open round = false, want true")
		}
		now = now.Add(RoundTTL - time.Second)
		s.Add(now, here, "t", now.String(), 0, 1)
	}

	if sum := s.collect(now, "t", "long"); sum.Slots[0] != 100 {
		t.Fatalf("sum = %d, want 100", sum.Slots[0])
	}
}

// Each of several workers has some of the scores. Their merged ranking gives every player the rank that a sorted list would.
func TestRanking_IsExact(t *testing.T) {
	for _, different := range []int{1, 7, 3 * part.MaxRanked} {
		sets := []*Set{newSet(), newSet(), newSet()}
		scores := []int32{}
		for i := range 40_000 {
			scores = append(scores, int32(i*7919%different))
			sets[i%11%3].SetScore(start, here, "t", "1", part.Scored{Player: strconv.Itoa(i), Score: scores[i]})
		}

		var all part.Tally
		for _, s := range sets {
			all.Merge(s.collect(start, "t", "1"))
		}

		slices.Sort(scores)
		slices.Reverse(scores)
		if len(all.Best) != part.TallyBest || all.Best[99].Score != scores[99] || all.Ranking.Len() != len(scores) {
			t.Fatalf("%d distinct scores: %d best, %d ranked; want the top %d, and all",
				different, len(all.Best), all.Ranking.Len(), part.TallyBest)
		}

		for i, steps := 0, 0; i < len(scores) && steps < part.MaxRanked; i++ {
			if i > 0 && scores[i] == scores[i-1] {
				continue
			}
			steps++
			if all.Ranking.Above(scores[i]) != i {
				t.Fatalf("%d scores: %d are above %d, want %d", different, all.Ranking.Above(scores[i]), scores[i], i)
			}
		}

		if len(all.Ranking) > 8*part.MaxRanked {
			t.Fatalf("ranking size = %d bytes, want at most %d", len(all.Ranking), 8*part.MaxRanked)
		}
	}
}

func TestContribution_IgnoresExcessSlots(t *testing.T) {
	s := newSet()
	many := Contribution{Slots: make([]int64, part.TallySlots+1)}
	many.Slots[part.TallySlots] = 1
	s.Restore(start, "t", "1", many)
	s.Remove(start, "t", "1", many)
	if sum := s.collect(start, "t", "1"); sum.Slots != [part.TallySlots]int64{} {
		t.Fatalf("sum = %+v, want all zero", sum)
	}
}

// Players add, messages are undone, players move between two nodes, and rounds are closed. At any time the sum over both nodes is what was
// accepted.
func TestSum_IsExact(t *testing.T) {
	type player struct {
		node  int
		given map[string][]int64
		score map[string]*part.Scored
	}

	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		nodes := []*Set{newSet(), newSet()}
		closed := []map[string]bool{{}, {}}
		players := map[string]*player{}
		for i := range 5 {
			players["p"+strconv.Itoa(i)] = &player{node: i % 2, given: map[string][]int64{}, score: map[string]*part.Scored{}}
		}

		names := rapid.SampledFrom([]string{"p0", "p1", "p2", "p3", "p4"})
		rounds := rapid.SampledFrom([]string{"1", "2"})
		now := start
		t.Repeat(map[string]func(*rapid.T){
			"message": func(t *rapid.T) {
				name := names.Draw(t, "player")
				p := players[name]
				now = now.Add(time.Second)
				s := nodes[p.node]
				s.Begin()

				type addition struct {
					round string
					slot  int
					n     int64
					score *part.Scored
				}

				var added []addition
				for range rapid.IntRange(0, 3).Draw(t, "adds") {
					a := addition{rounds.Draw(t, "round"), rapid.IntRange(0, 3).Draw(t, "slot"), rapid.Int64Range(1, 5).Draw(t, "n"),
						nil}
					ok := s.Add(now, here, "t", a.round, a.slot, a.n)
					if rapid.Bool().Draw(t, "scores") {
						a.score = &part.Scored{Player: name, Score: rapid.Int32Range(NoScore, 3).Draw(t, "score")}
						ok = s.SetScore(now, here, "t", a.round, *a.score)
					}
					if ok == closed[p.node][a.round] {
						t.Fatalf("round %s with closed = %v: accepted = %v, want the opposite", a.round, closed[p.node][a.round], ok)
					}
					if ok {
						added = append(added, a)
					}
				}

				if rapid.Bool().Draw(t, "panics") {
					s.Undo()
					s.Undo() // a second Undo changes nothing
					return
				}

				for _, a := range added {
					if p.given[a.round] == nil {
						p.given[a.round] = make([]int64, part.TallySlots)
					}
					p.given[a.round][a.slot] += a.n
					p.score[a.round] = cmp.Or(a.score, p.score[a.round])
				}
			},
			"move": func(t *rapid.T) {
				name := names.Draw(t, "player")
				p := players[name]
				for round, slots := range p.given {
					nodes[p.node].Remove(now, "t", round, Contribution{slots, p.score[round]})
					nodes[1-p.node].Restore(now, "t", round, Contribution{slots, p.score[round]})
				}
				p.node = 1 - p.node
			},
			"close": func(t *rapid.T) {
				n := rapid.IntRange(0, 1).Draw(t, "node")
				round := rounds.Draw(t, "round")
				nodes[n].gate.Close(now, "t", round, 1, 5, nil)
				closed[n][round] = true
			},
			"": func(t *rapid.T) {
				for _, round := range []string{"1", "2"} {
					var got, want part.Tally
					for _, s := range nodes {
						got.Merge(s.Sum(now, "t", round))
					}

					for _, p := range players {
						for i, v := range p.given[round] {
							want.Slots[i] += v
						}
						if s := p.score[round]; s != nil && s.Score >= 0 {
							want.Best = append(want.Best, *s)
						}
					}

					want.SetScores(want.Best)
					if got.Slots != want.Slots || !slices.Equal(got.Best, want.Best) || !slices.Equal(got.Ranking, want.Ranking) {
						t.Fatalf("round %s: slots and best = %v %v, want %v %v", round, got.Slots[:4], got.Best, want.Slots[:4], want.Best)
					}
				}
			},
		})
	})
}
