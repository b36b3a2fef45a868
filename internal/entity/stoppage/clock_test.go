package stoppage

import (
	"testing"
	"time"

	"gamed/internal/base/timing"
)

var question = Key{Name: "q", IsRound: true}

// rig is the test harness: a Clock with a countdown, and nodes that reply after a delay that the test chooses.
type rig struct {
	Clock
	t     *testing.T
	began time.Time
	now   time.Time
	found Findings
}

func newRig(t *testing.T, length time.Duration) *rig {
	r := &rig{t: t, began: time.Unix(1_000_000, 0)}
	r.now = r.began
	r.Start(r.now, question, length)
	return r
}

// probe sends the next probe when it is due, and replies after delay. It reports whether a countdown has expired.
func (r *rig) probe(delay time.Duration) (hasExpired bool) {
	r.t.Helper()
	at, ok := r.NextProbe()
	if !ok {
		r.t.Fatal("no probe is scheduled")
	}
	if at.After(r.now) {
		r.now = at
	}

	r.BeginProbe(r.now)
	r.now = r.now.Add(delay)
	r.found.ReadUntil = r.now
	return len(r.Confirm(r.now, &r.found, FineInterval)) > 0
}

// playFor replies to all probes immediately, for d. The countdown must not expire meanwhile.
func (r *rig) playFor(d time.Duration) {
	r.t.Helper()
	for end := r.now.Add(d); r.now.Before(end); {
		if r.probe(0) {
			r.t.Fatalf("the countdown expired early, after %v", r.now.Sub(r.began))
		}
	}
}

// expectExpiry replies to each probe after delay, and checks when the countdown expires.
func (r *rig) expectExpiry(delay, earliest, latest time.Duration) {
	r.t.Helper()
	for !r.probe(delay) {
		if r.now.Sub(r.began) > latest {
			r.t.Fatalf("the countdown has not expired after %v: %+v", latest, r.Read(r.now, r.Find(question)))
		}
	}
	if took := r.now.Sub(r.began); took < earliest || took > latest {
		r.t.Errorf("the countdown has expired after %v, want %v to %v", took, earliest, latest)
	}
}

func TestClock_AddsNoTimeWithoutFault(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Millisecond, Tolerance} {
		const length = 10*time.Second + 30*time.Millisecond
		r := newRig(t, length)
		r.expectExpiry(delay, length, length+2*delay)
		if got := r.Find(question).Stoppage; got != 0 {
			t.Errorf("reply delay %v: Stoppage = %v, want 0", delay, got)
		}
	}
}

func TestClock_WaitsForPlayers(t *testing.T) {
	t.Run("until they are back", func(t *testing.T) {
		r := newRig(t, time.Second)
		r.AwaitPlayers(r.now)
		r.playFor(5 * time.Second)
		r.PlayersAreBack(r.now)
		want := 6*time.Second + returnGrace
		r.expectExpiry(0, want-FineInterval, want)
	})

	t.Run("not for ever", func(t *testing.T) {
		r := newRig(t, time.Second)
		r.AwaitPlayers(r.now)
		r.expectExpiry(0, time.Second+timing.ReturnTimeout, time.Second+timing.ReturnTimeout+FineInterval)
	})

	t.Run("from the end of a slow failover, and steady lag counts once", func(t *testing.T) {
		const lag = 2 * time.Second
		r := newRig(t, time.Second)
		r.AwaitPlayers(r.now)
		r.probe(lag)
		for r.IsAwaitingPlayers() && r.now.Sub(r.began) < time.Minute {
			r.probe(lag)
		}

		// The wait ends with the first probe that leaves after the timeout.
		earliest := lag + timing.ReturnTimeout + lag + lag
		if waited := r.now.Sub(r.began); waited < earliest || waited > earliest+lag {
			t.Errorf("the clock waited for %v, want %v to %v", waited, earliest, earliest+lag)
		}
	})

	// The resumes of a crowd make the nodes slow after the failover, and wait in the same queues as a probe.
	t.Run("and one slow probe does not use their time up", func(t *testing.T) {
		const lag = 2 * timing.ReturnTimeout
		r := newRig(t, time.Second)
		r.AwaitPlayers(r.now)
		r.probe(0)
		r.probe(lag)
		want := time.Second + lag + timing.ReturnTimeout
		r.expectExpiry(0, want, want+FineInterval)
	})

	t.Run("and a stall does not use their time up", func(t *testing.T) {
		r := newRig(t, time.Second)
		r.AwaitPlayers(r.now)
		r.outage(time.Minute)
		want := time.Second + time.Minute + timing.ReturnTimeout
		r.expectExpiry(0, want, want+FineInterval)
	})
}

func TestClock_StopsWhenBlocked(t *testing.T) {
	r := newRig(t, time.Second)
	r.SetBlocked(r.now, true)
	r.playFor(time.Minute)
	r.SetBlocked(r.now, false)
	want := time.Second + time.Minute + returnGrace
	r.expectExpiry(0, want-FineInterval, want)
}

func TestCountdown_WaitsForTimelyCalls(t *testing.T) {
	t.Run("but not for later ones", func(t *testing.T) {
		r := newRig(t, time.Second)
		r.found.OldestOpenCall = r.began
		r.playFor(3 * time.Second)
		r.found.OldestOpenCall = r.began.Add(2 * time.Second)
		r.expectExpiry(0, 3*time.Second, 3*time.Second+settleInterval)
	})

	t.Run("but not for ever", func(t *testing.T) {
		r := newRig(t, time.Second)
		r.found.OldestOpenCall = r.began
		r.expectExpiry(0, time.Second+timing.InputTimeout, time.Second+timing.InputTimeout+settleInterval)
	})
}

// The nodes may have replied to a probe from before the countdown's start without having received the countdown's calls.
func TestCountdown_IgnoresEarlierProbe(t *testing.T) {
	r := newRig(t, 0)
	r.BeginProbe(r.now)
	r.now = r.now.Add(time.Millisecond)
	r.Start(r.now, question, 0)
	if expired := r.Confirm(r.now, &r.found, FineInterval); len(expired) > 0 {
		t.Fatal("a probe from before Start expired the countdown")
	}
	r.expectExpiry(0, time.Millisecond, time.Millisecond)
}

func TestShorten_NeverAddsTime(t *testing.T) {
	r := newRig(t, 10*time.Second)
	r.playFor(time.Second)
	r.Shorten(r.now, question, 3*time.Second)
	r.Shorten(r.now, question, 5*time.Second)
	r.expectExpiry(0, 3*time.Second, 3*time.Second)
}

func TestClock_ExcusesPartitionsOnlyWhileRunning(t *testing.T) {
	r := newRig(t, 10*time.Second)
	r.SetBlocked(r.now, true)
	r.found.Ownerless.Add(1)
	r.playFor(time.Second)

	r.SetBlocked(r.now, false)
	r.found = Findings{}
	r.found.Ownerless.Add(2)
	r.playFor(time.Second)
	r.found = Findings{}
	r.playFor(time.Second)

	if excused := r.Find(question).Excused; excused.Has(1) || !excused.Has(2) {
		t.Errorf("Excused.Has(1) = %v, Has(2) = %v; want false and true", excused.Has(1), excused.Has(2))
	}
}

func TestClock_TimeSinceSaveIsStoppage(t *testing.T) {
	r := newRig(t, 10*time.Second)
	r.found.Ownerless.Add(7)
	r.playFor(4 * time.Second)
	saved := r.Record()

	r.now = r.now.Add(2 * time.Second)
	r.found = Findings{}
	if err := r.Restore(r.now, &saved); err != nil {
		t.Fatal(err)
	}

	r.expectExpiry(0, 12*time.Second, 12*time.Second)
	if cd := r.Find(question); cd.Stoppage != 2*time.Second || !cd.Excused.Has(7) {
		t.Errorf("Stoppage = %v, Excused.Has(7) = %v; want 2s and true", cd.Stoppage, cd.Excused.Has(7))
	}
}

// After a restart of all nodes the cluster's clock may be behind the saved one.
func TestClock_RestoredNeverWaitsForFuture(t *testing.T) {
	r := newRig(t, 10*time.Second)
	r.playFor(4 * time.Second)
	saved := r.Record()

	r.began = r.began.Add(-time.Hour)
	r.now = r.began
	if err := r.Restore(r.now, &saved); err != nil {
		t.Fatal(err)
	}
	r.expectExpiry(0, 6*time.Second, 6*time.Second)
}

func TestClock_IdleSendsNoProbes(t *testing.T) {
	r := newRig(t, 0)
	r.probe(0)
	r.StopWatching()
	if _, ok := r.NextProbe(); !ok {
		t.Error("NextProbe = false while a countdown exists, want true")
	}

	r.Remove(question)
	r.StopWatching()
	if _, ok := r.NextProbe(); ok || !r.StoppedSince().IsZero() {
		t.Errorf("idle clock: NextProbe = %v, StoppedSince = %v; want false and zero", ok, r.StoppedSince())
	}
}

// outage completes a probe after d, with the reply of a node that has stalled.
func (r *rig) outage(d time.Duration) {
	r.BeginProbe(r.now)
	r.now = r.now.Add(d)
	r.RecordOutage(r.now)
	r.Confirm(r.now, &r.found, FineInterval)
}

func (r *rig) expectStoppage(want time.Duration) {
	r.t.Helper()
	if got := r.Read(r.now, r.Find(question)).Stoppage; got != want {
		r.t.Errorf("stoppage = %v, want %v", got, want)
	}
}

func TestClock_LagCountsOnceInEachDirection(t *testing.T) {
	for _, lag := range []time.Duration{300 * time.Millisecond, 2 * timing.LongStall} {
		r := newRig(t, time.Minute)
		r.expectExpiry(lag, time.Minute+2*lag, time.Minute+4*lag)
		r.expectStoppage(2 * lag)
	}
}

func TestClock_ShortPausesDoNotAddUp(t *testing.T) {
	r := newRig(t, time.Minute)
	for _, pause := range []time.Duration{time.Second, 2 * time.Second, time.Second} {
		r.playFor(time.Second)
		r.probe(pause)
		if !r.StoppedSince().IsZero() {
			t.Errorf("a probe delay of %v stopped the clock, want it running", pause)
		}
	}
	r.expectStoppage(2*time.Second + FineInterval)
}

func TestClock_OutagesAddUp(t *testing.T) {
	r := newRig(t, time.Minute)
	for range 3 {
		r.outage(4 * time.Second)
		r.playFor(5 * time.Second)
	}
	r.expectStoppage(3 * (4*time.Second + timing.RetryGrace))
}

func TestClock_LagSurvivesFailover(t *testing.T) {
	r := newRig(t, time.Minute)
	for range 3 {
		r.probe(time.Second)
		r.probe(time.Second)
		if err := r.Restore(r.now, new(r.Record())); err != nil {
			t.Fatal(err)
		}
		r.probe(0)
	}
	r.expectStoppage(2*time.Second + FineInterval)
}

func TestClock_OutageCancelsClosingTime(t *testing.T) {
	r := newRig(t, time.Second)
	r.expectExpiry(0, time.Second, time.Second)
	r.outage(time.Second)
	if cd := r.Find(question); cd.IsExpired() || cd.ClosingTimeMS() != 0 || len(r.ClosingTimes()) == 0 {
		t.Errorf("after an outage: %+v, want a cancellation for the nodes", cd)
	}
	r.expectExpiry(0, 2*time.Second, 2*time.Second+FineInterval)
}

// A branch gets its question from the lead at any moment, so on busy nodes an earlier probe is usually still in flight.
func TestCountdown_OpeningLagLastsUntilFirstProbeIsBack(t *testing.T) {
	const lag = 2 * time.Second
	startBehindProbe := func(t *testing.T, key Key) *rig {
		r := newRig(t, 0)
		r.Remove(question)
		r.BeginProbe(r.now)
		r.now = r.now.Add(time.Second)
		r.Start(r.now, key, time.Minute)
		return r
	}
	expectStoppage := func(r *rig, want time.Duration) {
		r.t.Helper()
		if got := r.Countdowns()[0].Stoppage; got != want {
			r.t.Errorf("Stoppage = %v, want %v", got, want)
		}
	}

	t.Run("a round replaces the earlier probe", func(t *testing.T) {
		r := startBehindProbe(t, question)
		r.probe(lag)
		expectStoppage(r, lag)
	})

	t.Run("a timer waits for it", func(t *testing.T) {
		r := startBehindProbe(t, Key{Name: "turn"})
		if _, isScheduled := r.NextProbe(); isScheduled {
			t.Fatal("the timer has replaced the open probe")
		}
		r.now = r.now.Add(lag)
		r.Confirm(r.now, &r.found, FineInterval)
		r.probe(lag)
		expectStoppage(r, 2*lag)
	})

	t.Run("and a move does not repeat it", func(t *testing.T) {
		r := newRig(t, time.Minute)
		r.probe(lag)
		r.probe(lag)
		if err := r.Restore(r.now, new(r.Record())); err != nil {
			t.Fatal(err)
		}
		r.probe(0)
		r.probe(lag / 2)
		expectStoppage(r, 2*lag)
	})
}

func TestClock_WaitsWhilePlayersReturn(t *testing.T) {
	for perSecond, want := range map[int]time.Duration{4: timing.ReturnTimeout, 6: timing.MaxReturnTime} {
		r := newRig(t, time.Hour)
		r.AwaitPlayers(r.now)
		for awaited := 1000; r.IsAwaitingPlayers() && awaited > 0; awaited-- {
			r.PlayerReturned(r.now, awaited-1)
			if awaited%perSecond == 0 {
				r.playFor(time.Second)
			}
		}
		if waited := r.now.Sub(r.began); waited < want || waited > want+time.Second {
			t.Errorf("with %d of 1000 players returning each second, the clock waited for %v, want %v", perSecond, waited, want)
		}
	}
}
