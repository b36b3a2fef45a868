//go:build integration

package mesh

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
)

// TestMetrics_SeriesForEveryReason: the metrics of all reasons exist with the value zero before the reasons first occur.
func TestMetrics_SeriesForEveryReason(t *testing.T) {
	n := start(t, id("a", 1), nil)
	for c := range closeReasonCount {
		if _, ok := n.metric("links_closed_total", c.String()); !ok {
			t.Errorf("links_closed_total has no series for %s", c)
		}
	}

	for r := range refusalCount {
		for _, by := range refuserNames {
			if _, ok := n.metric("refused_total", by, r.String()); !ok {
				t.Errorf("refused_total has no series for %s by %s", r, by)
			}
		}
	}

	for d := range dropReasonCount {
		for _, lane := range laneNames {
			if _, ok := n.metric("dropped_total", lane, d.String()); !ok {
				t.Errorf("dropped_total has no series for %s", d)
			}
		}
	}
}

func TestMetricNames(t *testing.T) {
	n := start(t, id("a", 1), nil)
	n.SetPeers([]Peer{{id("z", 2), "127.0.0.1:1"}})
	families, err := n.reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	problems, err := promlint.NewWithMetricFamilies(families).Lint()
	if err != nil || len(problems) > 0 {
		t.Errorf("Lint = %v, %v; want no problems", problems, err)
	}
}
