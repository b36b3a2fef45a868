package retry

import (
	"math"
	"slices"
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
	if timer.IsDue(now) || timer.IsWaiting(now) {
		t.Error("a stopped timer is due or waiting, want neither")
	}

	for _, delay := range []time.Duration{7, 5, 9} {
		timer.SetIfEarlier(now.Add(delay))
	}
	if timer.IsDue(now.Add(4)) || !timer.IsDue(now.Add(5)) {
		t.Errorf("the timer is not due from exactly 5ns: its deadline is in %v", timer.Deadline().Sub(now))
	}
}

type wakeUps []int64

func (w *wakeUps) WakeAt(at time.Time) { *w = append(*w, at.UnixNano()) }

func TestTimer_SchedulesWithBackoff(t *testing.T) {
	var timer Timer
	var got wakeUps
	fail := func() { timer.BackOff(time.Unix(0, 0), Backoff{Min: 1, Max: 100}) }
	for _, step := range []func(){fail, fail, fail, timer.ResetAttempts, fail, fail, timer.Stop, fail} {
		step()
		timer.Schedule(&got)
	}

	if want := (wakeUps{1, 2, 4, 4, 1, 2, 1}); !slices.Equal(got, want) {
		t.Errorf("wake-ups at %v, want %v", got, want)
	}
}
