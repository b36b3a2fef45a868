package placement

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"gamed/internal/shard"
	"gamed/internal/testkit/tier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func names(n int) []string {
	s := make([]string, n)
	for i := range s {
		s[i] = fmt.Sprintf("gamed-%d", i+1)
	}
	return s
}

func ownerName(a *Assignment, p int) string { return a.Nodes[a.Holders[p][0]].Name }

func compute(names []string) *Assignment {
	var nodes []Node
	for _, name := range names {
		nodes = append(nodes, Node{Name: name})
	}
	return Compute(nodes, 1)
}

// Some names are prefixes of others (gamed-1, gamed-11). Older hash rings mixed them up.
func TestPlacement_IgnoresNodeOrder(t *testing.T) {
	want := compute(names(12))
	r := rand.New(rand.NewPCG(tier.Seed(t), 2))
	for range 40 {
		shuffled := names(12)
		r.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		got := compute(shuffled)
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("the assignment differs for node order %v", shuffled)
		}
	}
}

// A join moves partitions only to the new node, except for a few that the bounded load pushes on to others.
func TestJoin_MovesPartitionsToNewNode(t *testing.T) {
	for n := 2; n <= 12; n++ {
		before := compute(names(n - 1))
		after := compute(names(n))
		joiner := names(n)[n-1]
		others := 0
		for p := range shard.Partitions {
			if is := ownerName(after, p); is != ownerName(before, p) && is != joiner {
				others++
			}
		}
		if others > shard.Partitions/25 {
			t.Errorf("%d nodes: %d partitions moved between existing nodes, want at most %d", n, others, shard.Partitions/25)
		}
	}
}

// A join may move only a fair share: between 0.9 and 1.25 of the ideal 1/n, on average over all nodes that join.
func TestJoin_MovesFairShare(t *testing.T) {
	for n := 3; n <= 12; n++ {
		moved := 0
		all := names(n)
		for out := range all {
			before := compute(slices.Delete(slices.Clone(all), out, out+1))
			after := compute(all)
			for p := range shard.Partitions {
				if ownerName(before, p) != ownerName(after, p) {
					moved++
				}
			}
		}

		ratio := float64(moved) / float64(shard.Partitions) // n nodes join and move 1/n each: ideally that is all partitions once
		t.Logf("%2d nodes: %.3f of the ideal", n, ratio)
		if ratio < 0.9 || ratio > 1.25 {
			t.Errorf("%d nodes: joins move %.3f of the ideal, want 0.9 to 1.25", n, ratio)
		}
	}
}

func TestPlacement_CopyIsNextOwner(t *testing.T) {
	for _, n := range []int{2, 3, 5, 12} {
		all := names(n)
		a := compute(all)
		for _, gone := range all {
			rest := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return s == gone })
			without := compute(rest)
			for p := range shard.Partitions {
				if ownerName(a, p) != gone {
					continue
				}
				if got, want := a.Nodes[a.Holders[p][1]].Name, ownerName(without, p); got != want {
					t.Fatalf("%d nodes, partition %d of %s: copy = %s, want the next owner %s", n, p, gone, got, want)
				}
			}
		}
	}
}

func TestPlacement_BoundsOwnership(t *testing.T) {
	for n := 1; n <= 12; n++ {
		a := compute(names(n))
		count := make([]int, n)
		for p := range shard.Partitions {
			count[a.Holders[p][0]]++
			if n > 1 && a.Holders[p][0] == a.Holders[p][1] {
				t.Fatalf("partition %d: owner and copy are the same node", p)
			}
		}
		if most := slices.Max(count); float64(most) > 1.05*float64(shard.Partitions)/float64(n)+1 {
			t.Errorf("%d nodes: largest share = %d partitions, want at most 1.05 times the mean", n, most)
		}
		if least := slices.Min(count); float64(least) < 0.6*float64(shard.Partitions)/float64(n) {
			t.Errorf("%d nodes: smallest share = %d partitions, want at least 0.6 times the mean", n, least)
		}
	}
}

func TestPlacement_ZeroOrOneNode(t *testing.T) {
	none := compute(nil)
	one := compute([]string{"a"})
	for p := range shard.Partitions {
		if len(none.Holders[p]) > 0 {
			t.Fatalf("no nodes: holders = %v, want none", none.Holders[p])
		}
		if len(one.Holders[p]) != 1 {
			t.Fatalf("one node: holders = %v, want only the owner", one.Holders[p])
		}
	}
}

// The assignment for three known names must never change, because nodes of different builds have to agree.
func TestPlacement_IsStableAcrossBuilds(t *testing.T) {
	a := compute(names(3))
	var sum [3]int
	for p := range shard.Partitions {
		sum[a.Holders[p][0]]++
	}
	if got := fmt.Sprint(sum, a.Holders[:10]); got != pinned {
		t.Errorf("assignment of gamed-1..3 = %s, want %s", got, pinned)
	}
}

const pinned = "[358 323 340] [[0 1] [2 0] [2 1] [0 1] [1 0] [0 1] [1 2] [2 0] [0 1] [0 1]]"

func BenchmarkCompute(b *testing.B) {
	for _, n := range []int{3, 5, 12, 50} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			all := names(n)
			for b.Loop() {
				compute(all)
			}
		})
	}
}

func TestPlacement_SpreadsCopiesAcrossZones(t *testing.T) {
	for zones := 2; zones <= 3; zones++ {
		var nodes []Node
		for i, name := range names(7) {
			nodes = append(nodes, Node{name, fmt.Sprint("zone-", i%zones)})
		}
		a := Compute(nodes, 2)
		for p, holders := range &a.Holders {
			used := map[string]bool{}
			for _, i := range holders {
				used[a.Nodes[i].Zone] = true
			}
			if len(used) != zones || len(holders) != 3 {
				t.Fatalf("%d zones: partition %d has %d holders in %v, want 3 that cover all zones", zones, p, len(holders), used)
			}
		}
	}
}
