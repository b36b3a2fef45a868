package actor

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
)

func TestCalls_AreBounded(t *testing.T) {
	var c Calls[int]
	for i := range MaxCalls.Value() {
		if _, ok := c.Add(i, time.Unix(1, 0)); !ok {
			t.Fatalf("Add of call %d = false, want true", i)
		}
	}
	if _, ok := c.Add(0, time.Unix(1, 0)); ok {
		t.Fatal("Add beyond MaxCalls = true, want false")
	}
}

// A late reply to a call of the entity's previous incarnation must not match a new call.
func TestCalls_RefsDifferAcrossIncarnations(t *testing.T) {
	refs := map[uint64]bool{}
	for range 100 {
		var life Calls[int]
		for range 3 {
			ref, _ := life.Add(0, time.Unix(1, 0))
			if ref == 0 || refs[ref] {
				t.Fatalf("ref = %d, want a unique, non-zero ref", ref)
			}
			refs[ref] = true
		}
	}
}

func TestCallsModel(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		var c Calls[int]
		type open struct {
			ref  uint64
			what int
			at   time.Time
		}

		var model []open
		now := time.Unix(1000, 0)
		n := 0
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				n++
				at := now.Add(time.Duration(rapid.IntRange(-2, 10).Draw(t, "in")) * time.Second)
				ref, ok := c.Add(n, at)
				if !ok {
					t.Fatal("Add = false, want true")
				}
				model = append(model, open{ref, n, at})
			},
			"take": func(t *rapid.T) {
				if len(model) == 0 {
					t.Skip()
				}
				i := rapid.IntRange(0, len(model)-1).Draw(t, "which")
				value, ok := c.Take(model[i].ref)
				if !ok || value != model[i].what {
					t.Fatalf("Take = %v, %v; want %v, true", value, ok, model[i].what)
				}
				if _, again := c.Take(model[i].ref); again {
					t.Fatal("second Take = true, want false")
				}
				model = slices.Delete(model, i, i+1)
			},
			"expire": func(t *rapid.T) {
				now = now.Add(time.Duration(rapid.IntRange(0, 3).Draw(t, "later")) * time.Second)
				var want []uint64
				for _, o := range model {
					if !o.at.After(now) {
						want = append(want, o.ref)
					}
				}

				got := c.Expired(now)
				if !slices.Equal(got, want) { // in the order in which they were made
					t.Fatalf("Expired = %v, want %v", got, want)
				}

				at, some := c.Next()
				if some != (len(model) > 0) {
					t.Fatalf("Next: ok = %v with %d pending calls, want the opposite", some, len(model))
				}
				if some && !at.After(now) && !at.Equal(slices.MinFunc(model, func(a, b open) int { return a.at.Compare(b.at) }).at) {
					t.Fatalf("Next = %v after Expired, want a future time or the earliest deadline", at)
				}
			},
			"": func(t *rapid.T) {
				if c.Len() != len(model) {
					t.Fatalf("Len = %d, want %d", c.Len(), len(model))
				}
				at, _ := c.Next()
				for _, o := range model {
					if at.After(o.at) {
						t.Fatalf("Next = %v, want no later than the deadline %v", at, o.at)
					}
				}
				seen := 0
				c.Each(func(int) { seen++ })
				if seen != len(model) {
					t.Fatalf("Each visited %d calls, want %d", seen, len(model))
				}
			},
		})
	})
}
