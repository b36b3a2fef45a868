package command

import (
	"io"
	"strings"
	"testing"

	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
)

func TestCompare(t *testing.T) {
	var b strings.Builder
	before := &report.Report{Scenario: "bank", Players: 100, Answer: measure.Latency{P99: 20}}
	after := &report.Report{Scenario: "bank", Players: 100, Answer: measure.Latency{P99: 30}, Lost: 2}
	if err := printComparison(&b, before, after); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{"p99    20 ms    30 ms    +50%", "lost        0        2     new"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("%q is missing in\n%s", want, b.String())
		}
	}
}

func TestCompare_ReadsReportOfPredecessor(t *testing.T) {
	old, err := readReport("testdata/report-0.4.0.json")
	if err != nil {
		t.Fatal(err)
	}

	var b strings.Builder
	if err := printComparison(&b, old, &report.Report{Scenario: "bank", Unchecked: 3}); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{"verdict PASSED FAILED", "players 3 0", "unchecked 0 3"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in\n%s", want, b.String())
		}
	}
}

func TestProgress(t *testing.T) {
	var b strings.Builder
	p := &progressPrinter{out: &b, isEnabled: true, seconds: 124}
	p.printSecond(measure.Second{At: 61, Players: 300, Codes: map[string]int64{"ok": 90, "busy": 8, "too_late": 2},
		Nodes:  map[string]int64{"a": 75, "b": 25},
		Faults: []string{"kill c"}, Took: measure.Bins{{2000, 90}}})

	for _, want := range []string{"calls/s", "1:01  50%", "1:01 ----- kill c",
		"300       100    2.0 ms    2.0 ms   a 75% b 25%              busy 8\n"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("%q is missing in\n%s", want, b.String())
		}
	}
	(&progressPrinter{out: io.Discard}).printSecond(measure.Second{}) // not on a terminal
}
