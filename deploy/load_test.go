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

// testLoadProfile makes few calls. On a busy machine a call can take a second, and a player's next one would then count as unsent.
func (s *stack) testLoadProfile(t *testing.T) {
	if out := s.compose("run", "--rm", "-T", "load", "--players=20", "--stages=3s:3"); !strings.Contains(out, "exact") {
		t.Errorf("the load test printed:\n%s\nwant an exact result", out)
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
