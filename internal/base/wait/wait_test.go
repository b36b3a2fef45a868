package wait

import (
	"testing"
	"time"

	"gamed/internal/testkit/tier"
)

func TestAlignToTick_EndsOnTickAndNeverLengthens(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		for range 100 {
			time.Sleep(7 * time.Millisecond)
			for _, d := range []time.Duration{Tick, 250 * time.Millisecond, time.Minute + 1} {
				got := AlignToTick(d)
				if end := time.Now().Add(got); got <= max(d-2*Tick, 0) || got > d || !end.Equal(end.Truncate(Tick)) {
					t.Fatalf("AlignToTick(%v) = %v, which ends at %v; want one of the last two ticks", d, got, end)
				}
			}
		}
	})
}
