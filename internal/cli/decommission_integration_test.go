//go:build integration

package cli

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/shard"
	"gamed/internal/testkit"
)

func (n *testNode) members(t *testing.T) (members []admin.Member) {
	t.Helper()
	testkit.Must(t, json.Unmarshal([]byte(n.ask(t, cmdkit.ExitOK, "members", "-o", "json")), &members))
	return members
}

func TestDrain_Undo(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, t.TempDir(), "")
	for range 2 { // the second drain must start from scratch
		nodes[1].ask(t, cmdkit.ExitOK, "drain", "n0")
		testkit.Await(t, "n0 to be drained", func() bool { return nodes[1].members(t)[0].IsEmpty })
		if said := nodes[1].ask(t, cmdkit.ExitProblem, "check"); !strings.Contains(said, "gamed node drain --undo n0") {
			t.Errorf("gamed check does not suggest gamed node drain --undo n0:\n%s", said)
		}

		nodes[1].ask(t, cmdkit.ExitOK, "undrain", "n0")
		testkit.Await(t, "partitions for n0", func() bool { return nodes[1].countParts(isOwnedByN0) > shard.Partitions/3 })
		nodes[0].awaitHealthy(t)
		ann := nodes[0].login(t, "ann")
		if ann.Node() != "n0" {
			t.Errorf("node of a new player = %s, want n0", ann.Node())
		}
		_ = ann.Close()
	}
}

// One node is decommissioned while it runs, and another after it has crashed.
func TestDecommission_LosesNoData(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 4, t.TempDir(), "")
	first := nodes[0]
	eachTrader(t, first, func(a account) { a.bank("deposit", "", 5) })
	ann := nodes[3].login(t, "ann")

	if said := first.ask(t, cmdkit.ExitOK, "decommission", "n3"); !strings.Contains(said, "n3 can be switched off now") {
		t.Errorf("decommission printed %q, want a report that n3 can be switched off", said)
	}
	testkit.Await(t, "ann to reconnect to another node", func() bool { return ann.Node() != "n3" && ann.Node() != "" })
	first.ask(t, cmdkit.ExitProblem, "undrain", "n3")
	nodes[3].kill()
	first.awaitHealthy(t)

	nodes[2].kill()
	testkit.Await(t, "gamed check to suggest decommissioning n2", func() bool { return first.says("gamed node decommission n2") })
	if said := first.ask(t, cmdkit.ExitOK, "decommission", "n2", "-o", "json"); !strings.Contains(said, `"done":true`) {
		t.Errorf("decommission printed %s, want done to be true", said)
	}
	testkit.Await(t, "gamed check to name both ways out", func() bool { return first.says("Add a node. Or set --copies 1") })
	// The table has dropped both. Gossip lists a killed process until it has found it dead.
	testkit.Await(t, "two members", func() bool { return len(first.members(t)) == 2 })

	first.ask(t, cmdkit.ExitProblem, "decommission", "n2")
	for i := range traders {
		state := first.ask(t, cmdkit.ExitOK, "state", trader(i), "bank:")
		if !regexp.MustCompile(`"balance":\s*5\b`).MatchString(state) {
			t.Errorf("state of %s = %s, want a balance of 5", trader(i), state)
		}
	}
}

// Without a majority no table can mark stopped nodes as missing, and gossip does not list nodes that left gracefully.
func TestCheck_CountsStoppedNodes(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3, t.TempDir(), "")
	testkit.Must(t, nodes[2].Cluster().Leave(t.Context()))
	nodes[2].kill()
	testkit.Await(t, "gamed check to report n2 as stopped", func() bool { return nodes[0].says("node n2 was stopped, and is not back") })

	testkit.Must(t, nodes[1].Cluster().Leave(t.Context()))
	nodes[1].kill()
	testkit.Await(t, "gamed check to report the lost majority", func() bool { return nodes[0].says("Only 1 of 3 nodes left") })
}
