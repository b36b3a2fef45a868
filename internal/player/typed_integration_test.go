//go:build integration

package player

import (
	"testing"
	"time"

	"gamed/internal/testkit/tier"
)

// TestTypedCall_CostsLittle: a call of the typed API takes at most 30 % longer than one of the raw API. Other programs disturb the clock,
// so the fastest of many short rounds count, and the test ends as soon as they are close enough.
func TestTypedCall_CostsLittle(t *testing.T) {
	tier.Require(t, tier.Full)
	raw := depositor(t, rawGame)
	typed := depositor(t, typedGame)

	fastest := func(r *reader, before time.Duration) time.Duration {
		begun := time.Now()
		for range 500 {
			r.next()
		}
		return min(before, time.Since(begun))
	}

	a := time.Hour
	b := time.Hour
	for round := range 2000 {
		a, b = fastest(raw, a), fastest(typed, b)
		if round >= 20 && b <= a*13/10 {
			t.Logf("typed %v, raw %v for 500 calls", b, a)
			return
		}
	}
	t.Errorf("500 typed calls take %v, raw ones %v, want a ratio of at most 1.3", b, a)
}
