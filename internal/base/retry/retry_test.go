package retry

import (
	"math"
	"testing"
	"time"
)

func TestBackoff_GrowsUpToMax(t *testing.T) {
	for backoff, delays := range map[Backoff][]time.Duration{
		{Min: 1, Max: 5}:                   {1, 2, 4, 5, 5},
		{Min: 1, Max: 20, Factor: 4}:       {1, 4, 16, 20},
		{Min: 9, Max: 5}:                   {5, 5},
		{Min: 1 << 62, Max: math.MaxInt64}: {1 << 62, math.MaxInt64},
	} {
		for attempt, want := range delays {
			if got := backoff.Delay(attempt); got != want {
				t.Errorf("%+v: Delay(%d) = %v, want %v", backoff, attempt, got, want)
			}
		}
		if got := backoff.Delay(math.MaxInt); got != backoff.Max {
			t.Errorf("%+v: Delay(MaxInt) = %v, want Max", backoff, got)
		}
	}
}

func TestTimer_IsDueFromItsDeadline(t *testing.T) {
	now := time.Unix(1, 0)
	var timer Timer
	if timer.IsDue(now) {
		t.Error("a stopped timer is due")
	}

	for _, delay := range []time.Duration{7, 5, 9} {
		timer.SetIfEarlier(now.Add(delay))
	}
	if timer.IsDue(now.Add(4)) || !timer.IsDue(now.Add(5)) {
		t.Errorf("the timer is not due from exactly 5ns: its deadline is in %v", timer.Deadline().Sub(now))
	}
}
