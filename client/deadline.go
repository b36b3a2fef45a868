package client

import "time"

// A process cannot ask whether it was suspended. So a deadline is checked at short intervals, and a long gap between two checks is taken
// for a suspension.
const deadlineCheckInterval, minSuspension = 250 * time.Millisecond, time.Second

// deadline is the end of a wait in a process that may be suspended. The client's mutex guards it.
type deadline struct {
	at        time.Time
	original  time.Time // at, before any suspension
	checkedAt time.Time
	wokeAt    time.Time // when the last gap ended
	base      time.Time // at, before the current series of gaps
}

func newDeadline(now time.Time, timeout time.Duration) deadline {
	return deadline{at: now.Add(timeout), original: now.Add(timeout), checkedAt: now}
}

// skipSuspension postpones the deadline by the time for which the process has not run. It is for a wait whose request has been sent: the
// session may have the reply. Gaps with less than minSuspension between them form a series, of which only the longest counts. Otherwise a
// process that seldom runs would wait many times its timeout.
func (d *deadline) skipSuspension(now time.Time) {
	if gap := now.Sub(d.checkedAt); gap > minSuspension {
		if d.checkedAt.Sub(d.wokeAt) >= minSuspension {
			d.base = d.at
		}
		d.at = laterTime(d.at, d.base.Add(gap-deadlineCheckInterval))
		d.wokeAt = now
	}
	d.checkedAt = now
}

func (d *deadline) forgetSuspensions() {
	d.at = d.original
	d.base = d.original
}

// hasPassedOnAnyClock also asks the wall clock, because the monotonic one may stand still while a device sleeps. It is for a call that the
// server cannot have executed. Otherwise yesterday's call would run today.
func (d *deadline) hasPassedOnAnyClock(now time.Time) bool {
	return !now.Before(d.at) || now.Round(0).Sub(d.at.Round(0)) > minSuspension
}

func (d *deadline) untilNextCheck(now time.Time) time.Duration {
	return min(d.at.Sub(now), deadlineCheckInterval)
}
