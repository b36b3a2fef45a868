package report

import (
	"strings"
	"testing"
	"time"

	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report/measure"
)

func TestVerdict_ClaimsOnlyWhatWasChecked(t *testing.T) {
	violation := func(kind check.Kind) func(*Report, *Limits) {
		return func(r *Report, l *Limits) {
			r.AddViolations(check.Violation{Kind: kind, Count: 3})
			l.Lost = 100
		}
	}
	noCalls := func(r *Report) {
		r.Calls = 0
		r.Answer = measure.Latency{}
	}

	for want, change := range map[string]func(*Report, *Limits){
		"PASSED: the results are exact. Nothing was lost, duplicated or wrong.":       func(*Report, *Limits) {},
		"PASSED: all limits held. The scenario has reported no check of its results.": func(r *Report, _ *Limits) { r.Checks = nil },

		"PASSED within --max-lost: 3 results lost.": violation(check.MoneyLost),
		"FAILED: 3 balances could not be read.":     violation(check.BalanceUnread),
		"FAILED: 3 calls with an unknown outcome.":  violation(check.CallUnanswered),
		"FAILED: 3 calls rejected.":                 violation(check.CallRefused),
		"FAILED: slow recovery (3 cases).":          violation(check.SlowRecovery),

		`PASSED for what was checked. Not checked: "sums" in 2 of 12 cases.`:        func(r *Report, _ *Limits) { r.Checks[0].Unknown = 2 },
		"PASSED for what was checked. Not checked: the final results of 4 players.": func(r *Report, _ *Limits) { r.Unfinished = 4 },
		"PASSED for what was checked. Not checked: points in 5 cases, because the load generator ran late.": func(r *Report, _ *Limits) {
			r.NotJudged = map[string]int64{"points": 5}
		},
		`FAILED: the check "sums" has no samples, because it was always skipped.`: func(r *Report, _ *Limits) {
			r.Checks[0] = Check{Name: "sums", Unknown: 2}
		},

		"wrong. 2% of the calls failed, which --max-errors allows.": func(r *Report, l *Limits) {
			r.Errors = 2
			l.Errors = 5
		},
		`wrong. No call was made after "kill n2" at 30 s.`: func(r *Report, _ *Limits) { r.Faults = []Outage{{At: 30, Fault: "kill n2"}} },
		"wrong. No call was made during the stages.":       func(r *Report, _ *Limits) { noCalls(r) },
		"wrong. No call of the stages succeeded.":          func(r *Report, _ *Limits) { r.Codes = map[string]int64{"too_late": 100} },
		"because 7 players left the loop early.":           func(r *Report, _ *Limits) { r.LeftEarly = 7 },
		"FAILED: the p99 latency is 500 ms for the calls that succeeded": func(r *Report, l *Limits) {
			r.Succeeded = measure.Latency{Count: 1, P99: 500}
			l.P99 = 50 * time.Millisecond
		},
		`FAILED: 3 results lost; the check "sums" has no samples`: func(r *Report, l *Limits) {
			violation(check.MoneyLost)(r, l)
			r.Checks[0] = Check{Name: "sums", Unknown: 2}
		},
		"Not checked: the pushes that a resume could not replay, in 2 cases.": func(r *Report, _ *Limits) { r.Unreplayed = 2 },
		"FAILED: --max-p99 has no samples": func(r *Report, l *Limits) {
			noCalls(r)
			l.P99 = time.Hour
		},
		"FAILED: there are no samples: the stages asked for turns": func(r *Report, _ *Limits) {
			noCalls(r)
			r.Checks = nil
		},
		"FAILED: there are no samples, because no player logged in.": func(r *Report, _ *Limits) { *r = Report{} },
	} {
		r := &Report{Calls: 100, Answer: measure.Latency{Count: 100}, HasTurns: true, Checks: []Check{{Name: "sums", Passed: 10}}}
		r.Codes = map[string]int64{"ok": 100}
		r.SetEvents([]measure.Event{{Kind: measure.Login, Count: 10}})
		var limits Limits
		change(r, &limits)
		r.CheckLimits(limits)
		if got := r.Verdict(); !strings.Contains(got, want) || r.OK == strings.HasPrefix(want, "FAILED") {
			t.Errorf("OK = %v, Verdict = %q, want %q", r.OK, got, want)
		}
	}
}

func TestVerdict_InterruptedShowIsNotOK(t *testing.T) {
	r := &Report{Scenario: "show", Interrupted: true}
	r.CheckLimits(Limits{})
	if r.OK || r.Outcome() != "INTERRUPTED" {
		t.Errorf("OK = %v, Verdict = %q, want false and INTERRUPTED", r.OK, r.Verdict())
	}
}
