//go:build integration

package faults

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestZone_FallsSilent runs six nodes in three zones. No zone may have all holders of a partition, or a majority of the voters. So when the
// leader's zone stops responding, every player is served within 5 s.
func TestZone_FallsSilent(t *testing.T) {
	queue(t)
	s := &stored{world: run(t, -1, cluster.NodesOptions{})}
	zoneOf := map[string]string{}
	for i, name := range cluster.HostNames(6) {
		zoneOf[name] = fmt.Sprint("zone-", i/2)
		s.must(s.nodes.Start(t.Context(), name, cluster.StartOptions{Args: []string{"--zone", zoneOf[name]}}))
	}

	_, err := s.nodes.Await(t.Context(), testkit.Deadline(fullLimit), func(sights []cluster.NodeView) error {
		if err := cluster.CheckHealthy(sights); err != nil {
			return err
		}
		return spreadOverZones(sights[0], zoneOf)
	}, s.nodes.Names()...)

	s.must(err)
	var members []struct{ Node, Zone string }
	s.must(s.get(t.Context(), "a", "/api/v1/members", &members))

	for _, m := range members {
		if m.Zone != zoneOf[m.Node] {
			t.Errorf("zone of member %s = %q, want %q", m.Node, m.Zone, zoneOf[m.Node])
		}
	}
	s.must(s.wake())

	leader, _ := s.leader()
	for name, zone := range zoneOf {
		if zone == zoneOf[leader] {
			s.must(s.nodes.Freeze(name))
		}
	}

	began := time.Now()
	s.must(s.wake())
	tier.CheckTime(t, "the last player is served", time.Since(began), 5*time.Second)
}

func spreadOverZones(s cluster.NodeView, zoneOf map[string]string) error {
	for p, owner := range s.Owner {
		if zoneOf[owner] == zoneOf[s.Copy[p]] {
			return fmt.Errorf("partition %d is on %s and %s, in one zone", p, owner, s.Copy[p])
		}
	}

	votes := map[string]int{}
	for _, voter := range s.Voters {
		votes[zoneOf[voter]]++
	}
	if len(votes) < 3 || 2*slices.Max(slices.Collect(maps.Values(votes))) > len(s.Voters) {
		return fmt.Errorf("Voters = %v, want them in 3 zones with no majority in one", s.Voters)
	}
	return nil
}
