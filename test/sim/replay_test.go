package sim

import (
	"slices"
	"testing"

	"gamed/internal/testkit/tier"
)

// A seed that fails as the 50th of a run must replay as the first of another, so no state may carry over between seeds.
func TestSimReplay_SameProcess(t *testing.T) {
	seed := tier.Seed(t)
	traceOf := func(seed uint64) []string { return simulate(t, seed, func(w *world) { w.hurt(5) }).trace }

	first := traceOf(seed)
	if slices.Equal(first, traceOf(seed+1)) {
		t.Error("two seeds gave the same trace")
	}
	compareTraces(t, first, traceOf(seed))
}

func compareTraces(t *testing.T, first, second []string) {
	t.Helper()
	for i := range min(len(first), len(second)) {
		if first[i] != second[i] {
			t.Fatalf("two runs differ in line %d; compare the output of -follow all to find the cause:\n%s\n%s", i+1, first[i], second[i])
		}
	}
	if len(first) != len(second) {
		t.Fatalf("traces of the same seed have %d and %d lines, want equal lengths", len(first), len(second))
	}
}
