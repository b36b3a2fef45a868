//go:build integration

package player

import (
	"testing"
	"time"
)

// BenchmarkTypedCall fails unless a call of the typed API takes at most 30 % longer than one of the raw API. Other programs disturb
// the clock, so the fastest of many short rounds count, and it ends as soon as they are close enough.
func BenchmarkTypedCall(b *testing.B) {
	raw := depositor(b, rawGame)
	typed := depositor(b, typedGame)

	fastest := func(r *reader, before time.Duration) time.Duration {
		begun := time.Now()
		for range 500 {
			r.next()
		}
		return min(before, time.Since(begun))
	}

	rawTime := time.Hour
	typedTime := time.Hour
	for round := range 2000 {
		rawTime, typedTime = fastest(raw, rawTime), fastest(typed, typedTime)
		if round >= 20 && typedTime <= rawTime*13/10 {
			b.ReportMetric(typedTime.Seconds()/rawTime.Seconds(), "typed/raw")
			return
		}
	}
	b.Errorf("500 typed calls take %v, raw ones %v, want a ratio of at most 1.3", typedTime, rawTime)
}
