package smallmap

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
)

func TestMap_BehavesLikeBuiltInMap(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		var got Map[int, int]
		want := map[int]int{}
		keys := rapid.IntRange(0, 3)

		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				key, value := keys.Draw(t, "key"), rapid.Int().Draw(t, "value")
				got.Put(key, value)
				want[key] = value
			},
			"delete": func(t *rapid.T) {
				key := keys.Draw(t, "key")
				got.Delete(key)
				delete(want, key)
			},
			"": func(t *rapid.T) {
				key := keys.Draw(t, "key")
				if got.Get(key) != want[key] || got.Len() != len(want) {
					t.Fatalf("Get(%d) = %d, Len = %d; want those of %v", key, got.Get(key), got.Len(), want)
				}
				if all := maps.Collect(got.All()); !maps.Equal(all, want) || len(slices.Collect(got.Keys())) != len(want) {
					t.Fatalf("All = %v, Keys = %v; want each entry of %v once", all, slices.Collect(got.Keys()), want)
				}
			},
		})
	})
}

func TestMap_OneEntryAllocatesNothing(t *testing.T) {
	var m Map[string, int]
	if allocs := testing.AllocsPerRun(10, func() { m = Map[string, int]{}; m.Put("a", 1) }); allocs != 0 {
		t.Errorf("Put of the first entry allocates %v times, want 0", allocs)
	}
}
