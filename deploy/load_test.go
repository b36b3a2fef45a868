package deploy

import (
	"testing"
	"time"

	"gamed/loadtest/cluster"
	"gamed/loadtest/scenario"
	"gamed/test/testkit"
)

// testLoadWithFaults lets the load tool find the containers, pause one and kill one, while players deposit.
func (s *stack) testLoadWithFaults(t *testing.T) {
	c, err := cluster.FindCompose(t.Context(), s.project)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	faults, err := cluster.ParseFaults("0s:stop n3 300ms; 1s:kill n2")
	if err == nil {
		faults.Nodes, err = c, faults.Check(c.Names())
	}
	if err != nil {
		t.Fatal(err)
	}
	r, err := scenario.PlayBank(t.Context(), scenario.Site{Addrs: c.Addrs, Players: 40, Duration: 2 * time.Second, Faults: faults}, 0)
	if testkit.Exact(t, r, err); r.Resume == nil {
		t.Error("no player had to resume")
	}
}
