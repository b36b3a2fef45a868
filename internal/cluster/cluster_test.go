//go:build integration

package cluster

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/testkit"
)

func TestStart_ThreeNodesAtOnce(t *testing.T) {
	nodes := startN(t, 3, nil)
	testkit.Await(t, "all 3 nodes have the same table", func() bool { return agreed(nodes...) })
	checkPlaced(t, nodes...)
	for _, n := range nodes {
		testkit.Await(t, "three members", func() bool { return len(n.Members()) == 3 })
	}

	testkit.Await(t, "gamed-2 has a link to gamed-3", func() bool { return nodes[1].Link(nodes[2].Self()) != 0 })
	if err := nodes[1].Send(nodes[2].Self(), &envelope.Envelope{Kind: envelope.Cast, Payload: []byte("hi")}); err != nil {
		t.Fatal(err)
	}

	testkit.Await(t, "the message arrives", func() bool {
		nodes[2].mu.Lock()
		defer nodes[2].mu.Unlock()
		return len(nodes[2].got) == 1 && nodes[2].got[0] == "gamed-2 hi"
	})

	testkit.Await(t, "all peers are alive and have a round-trip time", func() bool {
		for _, m := range nodes[0].Members() {
			if m.Node != nodes[0].Self() && (m.RTT == 0 || m.State != "alive" || m.Addr == "" || m.Version != "v1") {
				return false
			}
		}
		return true
	})
}

// With --expect 5, no node forms the cluster until all five have started.
func TestStart_WaitsForExpectedNodes(t *testing.T) {
	ports := []string{"127.0.0.1:0"}
	first := start(t, "gamed-5", func(o *Options) { o.Expect = 5; o.Join = ports[:0] })
	nodes := []*node{first}
	for _, i := range []int{3, 1, 4} {
		nodes = append(nodes, start(t, fmt.Sprintf("gamed-%d", i), func(o *Options) { o.Expect = 5; joining(first)(o) }))
	}

	testkit.Await(t, "four members", func() bool { return len(first.Members()) == 4 })
	for _, n := range nodes {
		testkit.Await(t, "the node reports that the cluster is forming", func() bool {
			_, why := n.Ready()
			return len(why) == 1 && strings.HasPrefix(why[0], "forming")
		})
		if n.Table().Term != 0 {
			t.Errorf("%s: term = %d with 4 of 5 expected nodes, want 0", n.Self().Name, n.Table().Term)
		}
	}

	nodes = append(nodes, start(t, "gamed-2", func(o *Options) { o.Expect = 5; joining(first)(o) }))
	testkit.Await(t, "all 5 nodes have the same table", func() bool { return agreed(nodes...) })
	if !first.Table().Settled {
		t.Error("Settled = false for the first table, want true")
	}
	checkPlaced(t, nodes...)
}

func placedOn(t *shard.Table, n int) bool {
	owners := map[shard.NodeID]bool{}
	for p := range uint16(shard.Partitions) {
		o, _ := t.OwnerOf(p)
		owners[o] = true
	}
	return len(owners) == n
}

func TestDrainAndLeave(t *testing.T) {
	nodes := startN(t, 3, nil)
	testkit.Await(t, "the tables converge", func() bool { return agreed(nodes...) && placedOn(nodes[0].Table(), 3) })
	nodes[0].SetDraining(true)
	testkit.Await(t, "the draining node owns no partitions", func() bool { return agreed(nodes...) && placedOn(nodes[1].Table(), 2) })
	testkit.Await(t, "gamed-1 is listed as draining", func() bool { return nodes[2].stateOf("gamed-1") == "draining" })
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()

	if err := nodes[0].Leave(ctx); err != nil {
		t.Error(err)
	}

	testkit.Await(t, "the node that left is removed from the table", func() bool { return agreed(nodes[1:]...) })
	testkit.Await(t, "the node that left is not alive", func() bool { return nodes[1].stateOf("gamed-1") != "alive" })
}

func (n *node) stateOf(name string) string {
	for _, m := range n.Members() {
		if m.Node.Name == name {
			return m.State
		}
	}
	return ""
}

func TestJoin_MergesSingleNodeClusters(t *testing.T) {
	t.Parallel()
	a := start(t, "gamed-1", nil)
	testkit.Await(t, "the node without --join is ready", func() bool { return agreed(a) })
	const addr = "127.0.0.1:1"
	b := start(t, "gamed-2", func(o *Options) {
		o.Join = []string{addr}
		o.Expect = 1
	})
	lost := start(t, "gamed-4", func(o *Options) { o.Join = []string{addr} })
	testkit.Await(t, "the node with --expect 1 is ready", func() bool { return agreed(b) })

	if d := time.Since(b.began); d < 2900*time.Millisecond {
		t.Errorf("node with unreachable seeds became ready after %v, want at least 3 s", d)
	}

	testkit.Await(t, "the node without --expect logs that it has not joined", lost.lost)
	if !strings.Contains(lost.logs.String(), addr+" (nobody listens there)") || !strings.Contains(lost.logs.String(), "--expect 1") {
		t.Errorf("log = %s, want the unreachable address and a hint about --expect 1", lost.logs.String())
	}

	c := start(t, "gamed-3", func(o *Options) { o.Join = []string{a.GossipAddr().String(), b.GossipAddr().String()} })
	testkit.Await(t, "one cluster", func() bool { return agreed(a, b, c) })
}

func TestJoin_RejectsOtherClusterOrConfig(t *testing.T) {
	t.Parallel()
	a := start(t, "gamed-1", nil)
	other := start(t, "gamed-2", func(o *Options) { joining(a)(o); o.Cluster = "other" })
	config := start(t, "gamed-3", func(o *Options) { joining(a)(o); o.Policy = Available; o.Expect = 2 })
	testkit.Await(t, "both sides log the rejection", func() bool {
		return strings.Contains(a.logs.String(), "configuration hash") && strings.Contains(config.logs.String(), "configuration hash") &&
			strings.Contains(a.logs.String(), "unacceptable label") && strings.Contains(other.logs.String(), "compare --cluster")
	})
	testkit.Await(t, "the node of another cluster logs that it has not joined", other.lost)
	testkit.Await(t, "gamed-1 is alone in its table", func() bool { return agreed(a) })

	if len(a.Members()) != 1 {
		t.Errorf("Members = %v, want only gamed-1", a.Members())
	}
	if ok, _ := config.Ready(); ok {
		t.Error("Ready = true for a node with another configuration, want false")
	}
}
