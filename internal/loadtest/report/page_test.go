package report

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report/measure"
	"gamed/internal/testkit/tier"
)

// example returns the report of twenty seconds with a fault in the middle.
func example() *Report {
	var t measure.Timeline
	r := rand.New(rand.NewPCG(1, 2))
	for at := range 20 {
		s := measure.Second{At: at, Players: 500, Codes: map[string]int64{"ok": 1000}, Nodes: map[string]int64{"a": 600, "b": 400}}
		h := measure.NewHistogram()
		for range 1000 {
			h.Add(time.Duration(r.ExpFloat64() * float64(5*time.Millisecond)))
		}
		s.Took = h.Take()
		if at == 10 {
			s.Faults = []string{"kill b"}
			s.Codes["busy"] = 30
		}
		t.Add(s)
	}

	report := &Report{Version: Version, Scenario: "bank", Players: 500, Nodes: 2}
	report.AddMeasurements(&t, []measure.Bins{{{150_000, 40}, {90_000, 100}}})
	report.Violations = []check.Violation{{Kind: check.MoneyLost, Count: 1, Examples: []string{"</script><b>ann</b> has 5"}}}
	return report
}

// TestPageNeedsNothingElse: the file must work without a network, and texts from the cluster must not become a part of the page.
func TestPageNeedsNothingElse(t *testing.T) {
	name := filepath.Join(t.TempDir(), "report.html")
	if err := example().WritePageFile(name); err != nil {
		t.Fatal(err)
	}

	b, _ := os.ReadFile(name) // an empty page lacks the licence
	if found := regexp.MustCompile(`(?i)<(link|img|iframe)|<script [^>]*src|@import|url\(`).FindString(string(b)); found != "" {
		t.Errorf("the page loads something: %s", found)
	}
	if strings.Contains(string(b), "</script><b>") || !strings.Contains(string(b), "Copyright (c)") {
		t.Error("a text of the cluster is part of the page, or the licence of the charts is missing")
	}
}

// TestPageDraws opens the page in a browser.
func TestPageDraws(t *testing.T) {
	tier.RequireProgram(t, "chromium", "chromium")
	file := filepath.Join(t.TempDir(), "report.html")
	if err := example().WritePageFile(file); err != nil {
		t.Fatal(err)
	}

	out, err := exec.CommandContext(t.Context(), "chromium", "--headless", "--no-sandbox", "--disable-gpu",
		"--disable-background-networking", "--disable-component-update", "--disable-extensions", "--no-first-run",
		"--virtual-time-budget=2000", "--dump-dom", "file://"+file).Output()
	if err != nil {
		t.Fatal(err)
	}

	_, dom, _ := strings.Cut(string(out), "<body>")
	dom, _, _ = strings.Cut(dom, "<script") // the scripts stand at the end
	if n := strings.Count(dom, "<canvas"); n != 6 {
		t.Errorf("%d charts, want 6", n)
	}

	for _, want := range []string{"BROKEN", "<dd>20,030</dd>", "<td>kill b</td><td>0:10</td><td>40</td>",
		"&lt;b&gt;ann", "<td>busy</td><td>30</td>"} {
		if !strings.Contains(dom, want) {
			t.Errorf("%q is missing in %s", want, dom)
		}
	}
}
