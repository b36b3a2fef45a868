package faults

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The sizes of the windows of findGrowth, in samples. Small windows find a fast leak early, and large ones find a slow leak. Without an
// upper bound, the data that a node must keep would fail any soak that is long enough.
const (
	minGrowthWindow = 4
	maxGrowthWindow = 36
	growthWindows   = 4
)

// findGrowth looks for a leak in the latest samples. It divides them into four equal windows, and returns their minimums if each exceeds
// the one before by more than tolerance. Otherwise it returns nil. A spike raises no minimum, and a single step raises only one.
func findGrowth(samples []float64, tolerance float64) []float64 {
	for width := minGrowthWindow; width <= min(maxGrowthWindow, len(samples)/growthWindows); width++ {
		var minimums []float64
		for window := range slices.Chunk(samples[len(samples)-growthWindows*width:], width) {
			lowest := slices.Min(window)
			if len(minimums) > 0 && lowest <= minimums[len(minimums)-1]+tolerance {
				break
			}
			minimums = append(minimums, lowest)
		}

		if len(minimums) == growthWindows {
			return minimums
		}
	}
	return nil
}

// TestFindGrowth checks after each sample, as the soak does. An hour has 180 samples.
func TestFindGrowth(t *testing.T) {
	const tolerance = 10
	noise := rand.New(rand.NewPCG(1, 1))
	for _, c := range []struct {
		name    string
		value   func(i int) int
		foundBy int // the number of samples that must be enough; 0: there is no leak
	}{
		{name: "flat", value: func(int) int { return 100 }},
		{name: "noisy", value: func(int) int { return noise.IntN(40) }},
		{name: "growing spikes", value: func(i int) int { return i % 3 * i * 100 }},
		{name: "fast sawtooth", value: func(i int) int { return i % 10 * 100 }},
		{name: "slow sawtooth", value: func(i int) int { return i % 60 / 2 }},
		{name: "warm-up and plateau", value: func(i int) int { return min(i, 8) * 100 }},
		{name: "two steps", value: func(i int) int { return min(i/30, 2) * 1000 }},
		{name: "retained data", value: func(i int) int { return i / 4 }},
		{name: "fast leak", value: func(i int) int { return 3 * i }, foundBy: 16},
		{name: "slow leak in noise", value: func(i int) int { return i/2 + noise.IntN(40) }, foundBy: 180},
		{name: "slow leak under a sawtooth", value: func(i int) int { return i/2 + i%10*100 }, foundBy: 180},
		{name: "late leak", value: func(i int) int { return max(i-150, 0) * 3 }, foundBy: 166},
	} {
		t.Run(c.name, func(t *testing.T) {
			var samples, found []float64
			for found == nil && len(samples) < 1000 {
				samples = append(samples, float64(c.value(len(samples))))
				found = findGrowth(samples, tolerance)
			}

			if c.foundBy == 0 && found != nil {
				t.Errorf("findGrowth = %v after %d samples, want nil", found, len(samples))
			}
			if c.foundBy > 0 && len(samples) > c.foundBy {
				t.Errorf("findGrowth = nil after %d samples, want a leak", c.foundBy)
			}
		})
	}
}
