package report

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"gamed/loadtest/check"
	"gamed/loadtest/report/measure"
)

// Limits decide whether a load test passes, besides the promises.
type Limits struct {
	P99    time.Duration // of the calls; 0: any
	Errors float64       // in percent of the calls; below 0: any
	Lost   int64         // how many things may be lost
}

// SetErrors reads the limit for errors, such as 0.1%.
func (l *Limits) SetErrors(text string) (err error) {
	if l.Errors, err = strconv.ParseFloat(strings.TrimSuffix(text, "%"), 64); err != nil || !(l.Errors >= 0 && l.Errors <= 100) {
		return fmt.Errorf("%q: want a percentage such as 0.1%%", text)
	}
	return nil
}

// CheckLimits compares the report with the limits. What is exceeded makes the report not OK.
func (r *Report) CheckLimits(l Limits) {
	r.Exceeded = nil
	exceeded := func(format string, args ...any) { r.Exceeded = append(r.Exceeded, fmt.Sprintf(format, args...)) }
	if p99 := time.Duration(r.Answer.P99 * float64(time.Millisecond)); l.P99 > 0 && p99 > l.P99 {
		exceeded("99 of 100 calls took up to %s, the limit is %v", measure.FormatMillis(r.Answer.P99), l.P99)
	}
	if failed := 100 * float64(r.Errors) / float64(max(r.Calls, 1)); l.Errors >= 0 && failed > l.Errors {
		exceeded("%.3f%% of the calls failed, the limit is %v%%", failed, l.Errors)
	}

	tolerated := l.Lost > 0 && r.Lost <= l.Lost
	for _, v := range r.Violations {
		tolerated = tolerated && v.Kind.Class() == check.Lost
	}
	r.OK = len(r.Exceeded) == 0 && (len(r.Violations) == 0 || tolerated)
}
