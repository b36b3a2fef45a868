//go:build integration && unix

package deploy

import (
	"strings"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// allowUnsent keeps the machine's speed out of a load test's verdict. On a busy one a call can take seconds, and its player's next calls
// are then never sent, which counts as failed. expectNoFailedCall judges the calls that were sent.
const allowUnsent = "--max-errors=100%"

func expectNoFailedCall(t *testing.T, report string) {
	t.Helper()
	if !strings.Contains(report, "verdict    PASSED") || strings.Contains(report, "count towards --max-errors") {
		t.Errorf("the load test printed:\n%s\nwant it to pass without a failed call", report)
	}
}

func (s *stack) testLoadProfile(t *testing.T) {
	report := s.compose("run", "--rm", "-T", "load", "--players=20", "--stages=3s:3", allowUnsent)
	expectNoFailedCall(t, report)
	if !strings.Contains(report, "exact") {
		t.Errorf("the load test printed:\n%s\nwant an exact result", report)
	}
}

// testLoadWithFaults lets the load tool find the containers, kill one and pause one, while players deposit.
func (s *stack) testLoadWithFaults(t *testing.T) {
	c, err := cluster.FindCompose(t.Context(), s.project)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	// The kill comes first. On a busy machine the pause may last seconds, and then n2 would die as the only holder of its partitions.
	faults, err := cluster.ParseFaults("500ms:kill n2; 1500ms:stop n3 300ms")
	if err == nil {
		faults.Nodes, err = c, faults.ResolveNodeNames(c.Names())
	}
	if err != nil {
		t.Fatal(err)
	}

	site := scenario.Site{Seed: tier.Seed(t), Addrs: c.Addrs, Players: 40, Duration: 2 * time.Second, Faults: faults}
	r, err := scenario.PlayBank(t.Context(), site, 0)
	testkit.Exact(t, r, err)
	if r.Resume == nil {
		t.Error("no player resumed, want the faults to cause at least one resume")
	}
}
