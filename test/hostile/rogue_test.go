//go:build integration

package hostile

import (
	"encoding/json"
	"os/exec"
	"slices"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestRogueNodes starts nodes that do not belong to the cluster. Each is missing something:
//
//   - it has no gossip key, or an old one,
//   - it has the key, but no certificate of the cluster's CA,
//   - it has the key and a certificate, but the name of another cluster.
//
// None may ever be linked to the honest nodes or appear in their table. The metrics must count each.
func TestRogueNodes(t *testing.T) {
	t.Parallel()
	v := newVault(t, "a", "b", "r1")
	foreign := newVault(t, "r2", "r3")
	a := start(t, v.cluster("a")...)
	b := start(t, append(v.cluster("b"), "--join", a.Gossip)...)
	pair := []*node{a, b}
	nodes := func(n *node) float64 { return n.metric("gamed_cluster_table_nodes") }
	testkit.Await(t, "a cluster of two", func() bool { return nodes(a) == 2 && nodes(b) == 2 })
	links := a.metric("gamed_mesh_links_opened_total")

	const gossip, mesh = "gamed_cluster_gossip_refused_total", `gamed_mesh_refused_total{by="us",reason="certificate"}`
	withKey := func(name string, more ...string) []string {
		return append([]string{"--node", name, "--gossip-key-file", v.file("gossip.key")}, more...)
	}
	var rogues []*node
	out := func() {
		t.Helper()
		for _, n := range pair {
			if got := nodes(n); got != 2 || n.owns("r1") || n.owns("r2") || n.owns("r3") {
				t.Fatalf("%s: the table has %v nodes, want only a and b", n.Node, got)
			}
		}
	}

	for _, rogue := range []struct {
		what    string
		args    []string
		counted string // the metric in which the honest nodes count it
	}{
		{"no key", []string{"--node", "r1"}, gossip + `{reason="key"}`},
		{"certificates, no key", v.cluster("r1")[:8], gossip + `{reason="key"}`},
		{"certificates, old key", append(v.cluster("r1")[:8], "--gossip-key-file", foreign.file("gossip.key")), gossip + `{reason="key"}`},
		{"key, no certificates", withKey("r1"), mesh},
		{"key, certificate of another CA", withKey("r2", foreign.cluster("r2")[2:8]...), mesh},
		{"key, certificate of another CA, trusting ours",
			withKey("r3", append(foreign.cluster("r3")[4:8], "--mesh-ca", v.file("ca.pem"))...), mesh},
		{"another cluster", append(v.cluster("r1"), "--cluster", "other"), gossip + `{reason="cluster"}`},
	} {
		before := a.metric(rogue.counted) + b.metric(rogue.counted)
		rogues = append(rogues, launch(t, exec.Command(testkit.Gamed(t)), append(rogue.args, "--join", a.Gossip+","+b.Gossip)...))
		testkit.Await(t, rogue.what+" is counted", func() bool { return a.metric(rogue.counted)+b.metric(rogue.counted) > before })
		out()
	}

	looks := 5
	if tier.IsFull() {
		looks = 50
	}
	for range looks { // watch for a while after they have started to serve alone: nothing may happen
		out()
		time.Sleep(100 * time.Millisecond)
	}

	for i, r := range rogues {
		if r.owns("a") || r.owns("b") {
			t.Errorf("rogue %d has a table with honest nodes", i)
		}
	}

	if got := a.metric("gamed_mesh_links_opened_total"); got != links {
		t.Errorf("links opened after the rogue nodes started = %v, want 0", got-links)
	}
	a.calm(t)
}

// owns reports whether a node with that name owns a partition or has its copy in n's table.
func (n *node) owns(name string) bool {
	n.t.Helper()
	b, err := n.get("/api/v1/table")
	var table struct {
		Partitions []struct {
			Owner           string
			Copies, Filling []string
		}
	}

	if err == nil {
		err = json.Unmarshal(b, &table)
	}
	if err != nil || len(table.Partitions) == 0 {
		n.t.Fatalf("GET /api/v1/table: error = %v, want a table with partitions", err)
	}

	for _, p := range table.Partitions {
		if p.Owner == name || slices.Contains(p.Copies, name) || slices.Contains(p.Filling, name) {
			return true
		}
	}
	return false
}
