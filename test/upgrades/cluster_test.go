//go:build integration

package upgrades

import (
	"fmt"
	"slices"
	"testing"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

// mixedCluster is three nodes, each of which may run either release.
type mixedCluster struct {
	*cluster.Nodes
	t        *testing.T
	addrs    []string            // the player ports
	flags    map[string][]string // each node's addresses, which it keeps across restarts as in production
	releases map[string]release  // what each node runs
}

func startCluster(t *testing.T, r release, storeFlag string) *mixedCluster {
	c := &mixedCluster{t: t, flags: map[string][]string{}, releases: map[string]release{}}
	c.Nodes = testkit.StartNodes(t, cluster.NodesOptions{
		Binary: r.binary,
		Count:  -1,
		Args:   []string{"--expect=3", "--idle=1s", storeFlag}, // absent players are evicted, so the other release loads them from the store
		LogDir: tier.ArtifactDir(t),
	})

	for _, node := range cluster.HostNames(3) {
		for _, flag := range []string{"--listen", "--mesh", "--gossip"} {
			c.flags[node] = append(c.flags[node], fmt.Sprintf("%s=127.0.0.1:%d", flag, port.Free(t)))
		}
		c.start(node, r)
		c.addrs = append(c.addrs, c.Process(node).Players)
	}
	c.awaitHealthy()
	return c
}

func (c *mixedCluster) start(node string, r release) {
	c.t.Logf("node %s starts with the %s release", node, r.name)
	testkit.Must(c.t, c.Start(c.t.Context(), node, cluster.StartOptions{Binary: r.binary, Args: c.flags[node]}))
	c.releases[node] = r
}

// awaitHealthy also checks that no node has closed a link for a frame that it could not read. Links reconnect, which could hide that.
func (c *mixedCluster) awaitHealthy() {
	testkit.Must(c.t, c.AwaitHealthy(c.t.Context(), testkit.Timeout))
	for _, node := range c.Alive() {
		closed, err := c.SumMetric(c.t.Context(), node, "gamed_mesh_links_closed_total", `reason="bad_frame"`)
		testkit.Must(c.t, err)
		if closed > 0 {
			c.t.Fatalf("node %s (%s release) has closed %v links for a bad frame, want 0", node, c.releases[node].name, closed)
		}
	}
}

// restart stops a node gracefully, and starts it with a release.
func (c *mixedCluster) restart(node string, r release) {
	c.awaitHealthy()
	if code, _, err := c.Terminate(node, 2*testkit.Timeout); err != nil || code != 0 {
		c.t.Fatalf("stop node %s: exit code %d, error %v", node, code, err)
	}
	c.start(node, r)
	c.awaitHealthy()
}

// crash kills a node, and starts it with a release after the others have taken over its partitions.
func (c *mixedCluster) crash(node string, r release) {
	c.awaitHealthy()
	_, err := c.Kill(node)
	testkit.Must(c.t, err)
	_, err = c.Await(c.t.Context(), testkit.Timeout, cluster.CheckSameTable, c.Alive()...)
	testkit.Must(c.t, err)
	c.start(node, r)
	c.awaitHealthy()
}

// nodeOf returns the first node that runs a release.
func (c *mixedCluster) nodeOf(r release) string {
	names := c.Names()
	return names[slices.IndexFunc(names, func(node string) bool { return c.releases[node] == r })]
}

// electLeaderOf returns Raft's leader, which runs the given release. It restarts a leader of the other release to force an election.
func (c *mixedCluster) electLeaderOf(r release) (leader string) {
	testkit.Await(c.t, "a leader of the "+r.name+" release", func() bool {
		leader = c.FetchViews(c.t.Context(), c.nodeOf(r))[0].Leader
		if leader != "" && c.releases[leader] != r {
			c.restart(leader, c.releases[leader])
		}
		return c.releases[leader] == r
	})
	return leader
}
