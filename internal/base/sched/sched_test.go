package sched

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"gamed/internal/testkit/tier"
)

// seeded is a Scheduler for a single goroutine.
type seeded struct{ random *rand.Rand }

func (seeded) Work()              {}
func (seeded) Ticket() func()     { return func() {} }
func (s seeded) Rand() *rand.Rand { return s.random }

func checkFollowsSeed[T comparable](t *testing.T, choose func() []T) {
	t.Helper()
	defer Install(nil)
	with := func(seed uint64) []T {
		Install(seeded{random: rand.New(rand.NewPCG(seed, 0))})
		return choose()
	}

	if first, again, other := with(1), with(1), with(2); !slices.Equal(first, again) || slices.Equal(first, other) {
		t.Errorf("seeds 1, 1 and 2 chose %v, %v and %v; want only the first two to be equal", first, again, other)
	}
}

func TestRange_FollowsSeed(t *testing.T) {
	type key struct {
		name   string
		number int
	}
	entries := map[key]int{}
	for i := range 30 {
		entries[key{name: "ab"[i%2:], number: i}] = i
	}
	checkFollowsSeed(t, func() []int { return slices.Collect(Values(entries)) })
}

func TestRange_SkipsDeletedEntries(t *testing.T) {
	Install(seeded{random: runtimeRand})
	defer Install(nil)

	entries := map[int]bool{1: true, 2: true}
	for key := range Range(entries) {
		if !entries[key] {
			t.Errorf("Range yielded the deleted key %d", key)
		}
		clear(entries)
	}
}

func TestRange_DoesNotAllocate(t *testing.T) {
	entries := map[string]int{"a": 1, "b": 2}
	allocations := testing.AllocsPerRun(10, func() {
		sum := 0
		for _, value := range Range(entries) {
			sum += value
		}
		entries["a"] = sum
	})
	if allocations != 0 {
		t.Errorf("%v allocations, want 0", allocations)
	}
}

func TestSelect_FollowsSeed(t *testing.T) {
	closed := make(chan struct{})
	close(closed)
	checkFollowsSeed(t, func() (cases []Case) {
		for range 30 {
			cases = append(cases, Await(closed, closed, nil))
		}
		return cases
	})
}

// lateTimer is a Scheduler under which a timer that is due fires only between two turns.
type lateTimer struct {
	seeded
	fire func()
}

func (s lateTimer) Ticket() func() { return s.fire }

func TestSelect_IgnoresWhenDueTimerFires(t *testing.T) {
	defer Install(nil)
	closed := make(chan struct{})
	close(closed)
	choose := func(seed uint64, firesAtOnce bool) Case {
		timeout := make(chan time.Time)
		fire := sync.OnceFunc(func() { close(timeout) })
		if firesAtOnce {
			fire()
		}
		Install(lateTimer{random: rand.New(rand.NewPCG(seed, 0)), fire: fire})
		return Await(nil, closed, timeout)
	}

	for seed := range tier.Seeds(t, 30, 0) {
		if early, late := choose(seed, true), choose(seed, false); early != late {
			t.Errorf("seed %d chose case %d if the timer fired at once, and otherwise case %d", seed, early, late)
		}
	}
}
