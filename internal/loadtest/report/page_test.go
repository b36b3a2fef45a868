package report

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report/measure"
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
	report.AddMeasurements(&t, []measure.Bins{{{150_000, 40}, {90_000, 100}}}, nil)
	report.Violations = []check.Violation{{Kind: check.MoneyLost, Count: 1, Examples: []string{"</script><b>ann</b> has 5"}}}
	return report
}

// The page must work offline, and must escape strings from the cluster.
func TestPage_IsSelfContained(t *testing.T) {
	name := filepath.Join(t.TempDir(), "report.html")
	if err := example().WritePageFile(name); err != nil {
		t.Fatal(err)
	}

	b, _ := os.ReadFile(name) // a read error fails the licence check below
	if found := regexp.MustCompile(`(?i)<(link|img|iframe)|<script [^>]*src|@import|url\(`).FindString(string(b)); found != "" {
		t.Errorf("page loads an external resource: %s", found)
	}
	if strings.Contains(string(b), "</script><b>") || !strings.Contains(string(b), "Copyright (c)") {
		t.Error("page has an unescaped string from the cluster, or is missing the chart library's licence")
	}
}
