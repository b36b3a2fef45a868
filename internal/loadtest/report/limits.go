package report

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report/measure"
)

// Limits are the thresholds that a load test must meet, in addition to the guarantees.
type Limits struct {
	P99    time.Duration // call latency; 0: no limit
	Errors float64       // in percent of the calls; below 0: any
	Lost   int64         // how many violations of the class check.Lost are allowed

	isErrorsChosen bool // the user has set Errors
}

// The values of Report.TooSlow.
const (
	GeneratorTooSlow = "generator" // it woke up late for its calls, so its machine was busy
	ClusterTooSlow   = "cluster"   // the generator was on time, and waited for replies
)

// minLateCalls is how often the generator must be late to take the blame. Players who wait for a slow cluster hardly ever sleep, so a
// single late wake-up can be the 99th percentile.
const minLateCalls = 5

// SetErrors reads the limit for errors, such as 0.1%.
func (l *Limits) SetErrors(text string) (err error) {
	if l.Errors, err = strconv.ParseFloat(strings.TrimSuffix(text, "%"), 64); err != nil || !(l.Errors >= 0 && l.Errors <= 100) {
		return fmt.Errorf("%q: want a percentage such as 0.1%%", text)
	}
	l.isErrorsChosen = true
	return nil
}

// CheckLimits compares the report with the limits. If one is exceeded, the report is not OK.
//
// Calls that were due but never sent count as failed calls. If the generator itself was late, they say nothing about the cluster, and the
// verdict says that the speed is not judged. But a limit that the user has set can only be met by a run at full load.
func (r *Report) CheckLimits(l Limits) {
	r.Exceeded = nil
	r.TooSlow = r.findWhoWasTooSlow()
	excused := int64(0)
	if hasOwnLimit := l.P99 > 0 || l.isErrorsChosen; r.TooSlow == GeneratorTooSlow && !hasOwnLimit {
		excused = r.Codes[measure.Unsent]
	}

	tolerated := l.Lost > 0 && r.Lost <= l.Lost
	for _, v := range r.Violations {
		tolerated = tolerated && v.Kind.Class() == check.Lost
	}
	keepsPromises := len(r.Violations) == 0 || tolerated

	r.checkLatency(l.P99)
	if keepsPromises { // otherwise the violations explain why samples are missing
		r.checkSamples()
	}
	if failed := r.failedPercent(excused); l.Errors >= 0 && failed > l.Errors {
		r.addExceeded("%.3f%% of the calls failed, the limit is %v%%", failed, l.Errors)
	}
	r.OK = len(r.Exceeded) == 0 && !r.isInterruptedShow() && keepsPromises
}

func (r *Report) addExceeded(format string, args ...any) {
	r.Exceeded = append(r.Exceeded, fmt.Sprintf(format, args...))
}

// checkLatency applies the limit to the calls of the stages, to those of them that succeeded, and to all calls. So neither a fast setup nor
// fast rejections can hide slow calls, and a slow setup is judged too.
func (r *Report) checkLatency(limit time.Duration) {
	if limit == 0 {
		return
	}
	samples := r.Answer.Count
	if r.Scenario == "verify" { // it has no stages
		samples = r.AllCalls.Count
	}
	if samples == 0 {
		r.addExceeded("--max-p99 has no samples, because no call was made during the stages")
		return
	}

	worst := max(r.Answer.P99, r.Succeeded.P99, r.AllCalls.P99)
	var calls string
	switch worst {
	case r.Answer.P99:
	case r.Succeeded.P99:
		calls = " for the calls that succeeded"
	default:
		calls = " with the calls before and after the stages"
	}
	if worst > float64(limit)/float64(time.Millisecond) {
		r.addExceeded("the p99 latency is %s%s, the limit is %v", measure.FormatMillis(worst), calls, limit)
	}
}

// checkSamples fails a run that has tested nothing, such as one whose players wait for a push that never comes.
func (r *Report) checkSamples() {
	for _, c := range r.Checks {
		if c.Passed+c.Failed == 0 {
			r.addExceeded("the check %q has no samples, because it was always skipped", c.Name)
		}
	}

	hasTimings := slices.ContainsFunc(r.Events, func(e Event) bool { return e.Kind == measure.Timing })
	switch {
	case r.Calls > 0, r.Interrupted, len(r.Exceeded) > 0:
	case len(r.Events) == 0:
		r.addExceeded("there are no samples, because no player logged in")
	case r.HasTurns && len(r.Checks) == 0 && !hasTimings:
		r.addExceeded("there are no samples: the stages asked for turns, but no call was made in them, and nothing was checked. " +
			"For players who only listen, use a rate of 0, as in --stages 20s:0")
	}
}

func (r *Report) findWhoWasTooSlow() string {
	switch {
	case r.Codes[measure.Unsent] == 0:
		return ""
	case r.Codes[measure.Unsent] <= r.countCallsDueInPauses():
		return GeneratorTooSlow
	case r.Codes[check.Unknown] > 0: // some milliseconds of lateness do not make a call time out
	case r.Late.P99 > maxLatenessMS && r.LateCalls >= minLateCalls:
		return GeneratorTooSlow
	}
	return ClusterTooSlow
}

func (row Row) hasPause() bool { return row.Late >= float64(measure.MinPause.Milliseconds()) }

// countCallsDueInPauses estimates how many calls the generator's pauses can have held up. One pause hardly shows in a percentile, but it
// must not excuse a cluster that is too slow all the time either.
func (r *Report) countCallsDueInPauses() int64 {
	var pausedMS, peakRate int64
	for _, row := range r.Timeline {
		peakRate = max(peakRate, row.Calls-row.Errors)
		if row.hasPause() {
			pausedMS += int64(row.Late)
		}
	}
	return peakRate * pausedMS / 1000
}

// ExplainPause describes the longest time for which the generator stood still. It returns "" if it never did.
func (r *Report) ExplainPause() string {
	var longest Row
	for _, row := range r.Timeline {
		if row.Late > longest.Late {
			longest = row
		}
	}
	if !longest.hasPause() {
		return ""
	}
	return fmt.Sprintf("the generator itself stood still for %s, around second %d. The latencies include that, but the faults' waits do not",
		measure.FormatMillis(longest.Late), longest.At)
}

// ExplainUnsentTurns says why the simulated players have not sent all calls that were due, and what to do. It returns "" if they have. Call
// CheckLimits first.
func (r *Report) ExplainUnsentTurns() string {
	unsent := fmt.Sprintf("%s of %s calls were never sent", formatCount(r.Codes[measure.Unsent]), formatCount(r.Calls))
	switch r.TooSlow {
	case GeneratorTooSlow:
		return unsent + ", and the generator's machine was busy. Use an idle one, more machines (--agents), or lower --players or --stages"
	case ClusterTooSlow:
		return unsent + ": their players were still waiting for earlier replies. Give the nodes more cores, or lower --players or --stages"
	}
	return ""
}

// failedPercent returns the share of the calls that failed: of those in the stages or of all, whichever is greater. Only the former
// includes the calls that were never sent, and only the latter includes logins and the calls before and after the stages. excused is the
// number of unsent calls to leave out.
func (r *Report) failedPercent(excused int64) float64 {
	var failed, all int64
	for _, e := range r.Events {
		if e.Kind != measure.Push && e.Kind != measure.Timing {
			failed += e.Failed
			all += e.Count
		}
	}
	return 100 * max(float64(r.Errors-excused)/float64(max(r.Calls-excused, 1)), float64(failed)/float64(max(all, 1)))
}
