package odds

import (
	"cmp"
	"math"
)

// outcome is 0 if home has won, 1 for a draw and 2 if away has won.
func outcome(home, away int) int { return 1 + cmp.Compare(away, home) }

// computeOdds is the model. Each team scores at random at its usual rate, which is a Poisson process. The house keeps 5 %.
func computeOdds(goals [2]int, minute int) (odds [3]int64) {
	const homeRate, awayRate = 1.5, 1.2 // goals in 90 minutes
	left := float64(max(90-minute, 1)) / 90
	var chances [3]float64
	for home, p := range poisson(homeRate * left) {
		for away, q := range poisson(awayRate * left) {
			chances[outcome(goals[0]+home, goals[1]+away)] += p * q
		}
	}

	for i, chance := range chances {
		odds[i] = int64(max(95/max(chance, 0.001), 100))
	}
	return odds
}

// poisson returns the chances of 0 to 9 goals.
func poisson(expected float64) (chances [10]float64) {
	chances[0] = math.Exp(-expected)
	for n := 1; n < len(chances); n++ {
		chances[n] = chances[n-1] * expected / float64(n)
	}
	return chances
}
