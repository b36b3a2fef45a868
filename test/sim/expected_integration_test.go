//go:build integration

package sim

import (
	"testing"

	"gamed/internal/knob"
)

// TestSimExpectedFailures keeps the list honest. A change of the code gives a seed another history, so it also tries the seeds that follow.
func TestSimExpectedFailures(t *testing.T) {
	const maxSeeds = 150
	for _, known := range expectedFailures {
		seed := known.seed
		for ; !simulate(t, seed, known.play).reached[known.name]; seed++ {
			if seed == known.seed+maxSeeds {
				t.Fatalf("%q has not occurred in %d seeds from %d: if it is fixed, remove its entry", known.name, maxSeeds, known.seed)
			}
		}
		t.Logf("seed %d: %s", seed, known.name)
	}
}

func (known expectedFailure) play(w *world) {
	for _, b := range knob.All() {
		if b.Name == known.bound {
			w.setBound(b, b.Min)
		}
	}
	if known.isSlow {
		w.playOnSlowNodes()
	} else {
		w.playSwarm()
	}
}
