package report

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report/measure"
)

func TestReport(t *testing.T) {
	r := &Report{Scenario: "show", Players: 5, Nodes: 3}
	r.Codes = map[string]int64{"ok": 8, "busy": 1}
	r.Calls = 9
	r.Errors = 1
	r.AddViolations(check.Violation{Kind: check.MoneyExtra, Count: 1, Examples: []string{"ann has 100, due are 50"}})
	r.AddViolations(check.Violation{Kind: check.CountLost, Count: 1})

	if r.OK || r.Lost != 1 || r.Doubled != 1 || r.Wrong != 0 {
		t.Errorf("OK, Lost, Doubled, Wrong = %v, %d, %d, %d, want false, 1, 1, 0", r.OK, r.Lost, r.Doubled, r.Wrong)
	}

	var text, js strings.Builder
	if err := r.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	if err := r.WriteJSON(&js); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{"FAILED: 1 result lost, 1 result duplicated.", "money_extra: 1", "ann has 100, due are 50",
		"1 busy: failed calls"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("%q is missing in\n%s", want, text.String())
		}
	}

	var back struct {
		OK         bool
		Violations []struct {
			Kind  string
			Count int
		}
	}

	if err := json.Unmarshal([]byte(js.String()), &back); err != nil || back.OK || len(back.Violations) != 2 ||
		back.Violations[0].Kind != "count_lost" {
		t.Errorf("Unmarshal = %v, report = %+v, want a failure with 2 violations, count_lost first:\n%s", err, back, js.String())
	}
}

func TestReport_UnfairnessFailsShow(t *testing.T) {
	r := &Report{Scenario: "show", Excused: 3, NotJudged: map[string]int64{"lives": 4, "points": 1},
		Stoppages: []check.Stoppage{{Question: 1, Longer: 300}, {Question: 2, Stopped: 6200, Longer: 6500}}}
	r.AddViolations(check.Violation{Kind: check.WrongedLife, Count: 2})
	r.CheckLimits(Limits{Errors: -1, Lost: 100})

	var text strings.Builder
	if err := errors.Join(r.WriteText(&text), r.WriteJSON(&text)); err != nil || r.OK {
		t.Fatalf("OK = %v, write error = %v, want false and nil", r.OK, err)
	}

	for _, want := range []string{"FAILED: 2 players unfairly lost a life, points or a prize. Not checked: ",
		"lives in 4 cases, because the load generator ran late",
		"4 checks of players' lives", "excused    3 players",
		"0.0, 6.2 s; the questions took 0.3, 6.5 s longer", `"wronged": 2`, `"stoppage_ms": 6200`} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("%q is missing in\n%s", want, text.String())
		}
	}
}

func TestReport_WarnsOfUnsentCalls(t *testing.T) {
	var chosen Limits
	if err := chosen.SetErrors("5%"); err != nil {
		t.Fatal(err)
	}

	const notJudged, slowCluster = "speed was not measured", "The cluster was too slow"
	for name, c := range map[string]struct {
		lateMS  float64
		refused int64
		limits  Limits
		ok      bool
		verdict string
	}{
		"a slow cluster":                          {lateMS: 2, verdict: slowCluster},
		"a slow cluster, any errors":              {lateMS: 2, limits: Limits{Errors: -1}, ok: true, verdict: slowCluster},
		"a late generator":                        {lateMS: 80, ok: true, verdict: notJudged},
		"a late generator excuses no failed call": {lateMS: 80, refused: 1, verdict: notJudged},
		"a late generator and --max-errors":       {lateMS: 80, limits: chosen, verdict: notJudged},
		"a late generator and --max-p99":          {lateMS: 80, limits: Limits{P99: time.Hour}, verdict: notJudged},
	} {
		r := &Report{Calls: 100, Errors: 20 + c.refused, Codes: map[string]int64{"ok": 80 - c.refused, "busy": c.refused, "unsent": 20}}
		r.Late.P99 = c.lateMS
		r.LateCalls = 10
		r.CheckLimits(c.limits)
		if r.OK != c.ok || !strings.Contains(r.Verdict(), c.verdict) {
			t.Errorf("%s: OK = %v, Verdict = %q, want %v and %q", name, r.OK, r.Verdict(), c.ok, c.verdict)
		}

		var text strings.Builder
		file := filepath.Join(t.TempDir(), "report.html")
		err := errors.Join(r.WriteText(&text), r.WritePageFile(file))
		page, readErr := os.ReadFile(file)
		if err != nil || readErr != nil {
			t.Fatal(err, readErr)
		}
		for _, out := range []string{text.String(), string(page)} {
			if !strings.Contains(out, "20 of 100 calls were never sent") || strings.Contains(out, `<header class="held"`) {
				t.Errorf("%s: report does not warn of unsent calls: %.600s", name, out)
			}
		}
	}
}

func TestLimits(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Report, *Limits)
		ok     bool
	}{
		"all is well": {func(*Report, *Limits) {}, true},
		"too slow":    {func(_ *Report, l *Limits) { l.P99 = 19 * time.Millisecond }, false},
		"fast enough": {func(_ *Report, l *Limits) { l.P99 = 20 * time.Millisecond }, true},
		"slow setup": {func(r *Report, l *Limits) {
			r.AllCalls.P99 = 30
			l.P99 = 20 * time.Millisecond
		}, false},
		"only the setup has calls": {func(r *Report, l *Limits) {
			r.AllCalls, r.Answer = r.Answer, measure.Latency{}
			l.P99 = time.Hour
		}, false},
		"too many errors": {func(_ *Report, l *Limits) { l.Errors = 0.09 }, false},
		"few errors":      {func(_ *Report, l *Limits) { l.Errors = 0.1 }, true},
		"lost":            {func(r *Report, _ *Limits) { r.AddViolations(check.Violation{Kind: check.MoneyLost, Count: 2}) }, false},
		"tolerated": {func(r *Report, l *Limits) {
			r.AddViolations(check.Violation{Kind: check.MoneyLost, Count: 2})
			l.Lost = 2
		}, true},
		"lost more": {func(r *Report, l *Limits) {
			r.AddViolations(check.Violation{Kind: check.MoneyLost, Count: 3})
			l.Lost = 2
		}, false},
		"wrong beside it": {func(r *Report, l *Limits) {
			r.AddViolations(check.Violation{Kind: check.MoneyLost, Count: 1}, check.Violation{Kind: check.ReplyWrong, Count: 1})
			l.Lost = 2
		}, false},
		"a node has ended": {func(r *Report, l *Limits) {
			r.AddViolations(check.Violation{Kind: check.NodeDied, Count: 1})
			l.Lost = 2
		}, false},
	} {
		r := &Report{Calls: 1000, Errors: 1}
		l := Limits{Errors: -1}
		r.Answer = measure.Latency{Count: 1000, P99: 20}
		c.change(r, &l)
		r.CheckLimits(l)
		if r.OK != c.ok {
			t.Errorf("%s: OK = %v (%s), want %v", name, r.OK, r.Verdict(), c.ok)
		}
	}
}

func TestReport_PauseExcusesOnlyItsOwnCalls(t *testing.T) {
	for unsent, want := range map[int64]string{200: GeneratorTooSlow, 2000: ClusterTooSlow} {
		r := &Report{Calls: 5000, Errors: unsent, Codes: map[string]int64{"unsent": unsent}, Timeline: []Row{{At: 9, Calls: 100, Late: 3000}}}
		r.CheckLimits(Limits{})
		if r.TooSlow != want || r.OK != (want == GeneratorTooSlow) || !strings.Contains(r.ExplainPause(), "second 9") {
			t.Errorf("%d unsent calls: TooSlow = %q, OK = %v, pause = %q, want %q", unsent, r.TooSlow, r.OK, r.ExplainPause(), want)
		}
	}
}

func TestReport_SlightLatenessExcusesNoSlowCluster(t *testing.T) {
	for name, r := range map[string]*Report{
		"one late wake-up": {LateCalls: 1, Codes: map[string]int64{"unsent": 20}},
		"calls time out":   {LateCalls: 50, Codes: map[string]int64{"unsent": 20, check.Unknown: 20}},
	} {
		r.Calls = 100
		r.Errors = 20 + r.Codes[check.Unknown]
		r.Late.P99 = 18
		r.CheckLimits(Limits{})
		if r.OK || r.TooSlow != ClusterTooSlow {
			t.Errorf("%s: Verdict = %q, want a failure because of the cluster", name, r.Verdict())
		}
	}
}

func TestReport_CountsNodesBehindProxy(t *testing.T) {
	r := &Report{Nodes: 1}
	r.AddMeasurements(&measure.Timeline{Seconds: []measure.Second{{Nodes: map[string]int64{"a": 1, "b": 1}}}}, nil, nil)
	if r.Nodes != 2 {
		t.Errorf("Nodes = %d, want 2", r.Nodes)
	}
}

func TestReport_NamesFaultByItsScheduledTime(t *testing.T) {
	var r Report
	timeline := measure.Timeline{Seconds: []measure.Second{{At: 10, Faults: []string{"kill n2"}}}}
	r.AddMeasurements(&timeline, nil, []time.Duration{5 * time.Second})
	var text strings.Builder
	r.WriteText(&text)
	if want := "kill n2 at 5 s (second 10 of the run)"; !strings.Contains(text.String(), want) {
		t.Errorf("report = %s, want %q", &text, want)
	}
}
