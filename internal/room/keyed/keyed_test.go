package keyed

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
)

func TestSet_MatchesSortedMapWithCopy(t *testing.T) {
	var s Set
	random := rand.New(rand.NewPCG(tier.Seed(t), 2))
	model := map[string]*part.Entry{}
	copied := state.Sections{}
	for round := range 60 {
		next := maps.Clone(model)
		for step := range 500 {
			if round%7 == 5 && step%200 == 100 {
				s.Clear("t")
				clear(next)
			}
			e := part.Entry{Key: strconv.Itoa(random.IntN(3000)), Score: random.Int64N(50) + int64(round), Value: []byte{byte(round)}}
			if random.IntN(50) < round { // the table grows, then it shrinks
				s.Delete("t", e.Key)
				delete(next, e.Key)
			} else {
				s.Put("t", e)
				next[e.Key] = &e
			}
		}

		var c state.Change
		if round%3 == 2 {
			s.Undo()
		} else {
			s.Commit(&c)
			model = next
		}

		var loaded Set
		if err := copied.Apply(c.Append(nil)); err != nil || loaded.Load(copied) != 0 || loaded.Bytes() != s.Bytes() {
			t.Fatalf("round %d: Bytes of the copy = %d, want %d; error: %v", round, loaded.Bytes(), s.Bytes(), err)
		}

		want := slices.SortedFunc(maps.Values(model), compareByRank)
		for _, set := range []*Set{&s, &loaded} {
			n := 0
			set.Each("t", func(e part.Entry) bool {
				if compareByRank(&e, want[n]) != 0 || e.Value[0] != want[n].Value[0] || set.Rank("t", e.Key) != n+1 {
					t.Fatalf("round %d: %v has rank %d; want %v, %d", round, e, set.Rank("t", e.Key), want[n], n+1)
				}
				n++
				return true
			})

			rank, most := 1+random.IntN(n+9), 1+random.IntN(2*pageSize.Value())
			isSame := func(a part.Entry, b *part.Entry) bool { return compareByRank(&a, b) == 0 }
			if !slices.EqualFunc(set.Range("t", rank, most), want[min(rank-1, n):min(rank-1+most, n)], isSame) {
				t.Fatalf("round %d: the %d entries from rank %d on are wrong", round, most, rank)
			}
			if n != len(want) || set.Len("t") != n {
				t.Fatalf("round %d: %d entries, want %d", round, n, len(want))
			}
		}
	}

	s.Each("t", func(e part.Entry) bool { s.Delete("t", e.Key); return true })
	if s.Bytes() != 0 {
		t.Errorf("%d bytes are left after deleting each entry", s.Bytes())
	}
}
