//go:build integration

package hostile

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/game"
	"gamed/internal/admin"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// startSmallCluster starts secured nodes with all games and data directories. The kernel kills each at its memory limit in mibs.
func startSmallCluster(t *testing.T, v *vault, mibs ...int) (nodes []*node) {
	t.Helper()
	return startSmallClusterIn(t, v, t.TempDir(), mibs...)
}

// startSmallClusterIn is startSmallCluster with the data directories below dir. They may have data.
func startSmallClusterIn(t *testing.T, v *vault, dir string, mibs ...int) (nodes []*node) {
	t.Helper()
	for i, mib := range mibs {
		name := fmt.Sprint("n", i)
		args := []string{"--node", name, "--expect", fmt.Sprint(len(mibs)), "--data-dir", filepath.Join(dir, name)}
		if i > 0 {
			args = append(args, "--join", nodes[0].Gossip)
		}
		nodes = append(nodes, startSmallNode(t, v, mib, args...))
	}

	testkit.Await(t, "the cluster has its copies", func() bool {
		table, err := admin.GetTable.Call(t.Context(), nodes[0].Client(""), admin.None{})
		return err == nil && table.Full && len(table.Partitions[0].Copies) == len(mibs)-1
	})
	for i, n := range nodes {
		testkit.Await(t, "the node is ready", func() bool { _, err := n.get("/readyz"); return err == nil })
		if limit := n.metric("gamed_node_memory_limit_bytes"); limit != float64(mibs[i]<<20) {
			t.Fatalf("gamed_node_memory_limit_bytes = %v, want %d MiB", limit, mibs[i])
		}
	}
	return nodes
}

func startSmallNode(t *testing.T, v *vault, mib int, args ...string) *node {
	t.Helper()
	args = append(args, "--auth", "jwt", "--auth-key-file", v.file("check.json"),
		"--tls-cert", v.file("players.pem"), "--tls-key", v.file("players.key"))
	n := launch(t, inControlGroup(t, hoardCommand(), mib), args...)
	n.forgiven = true // a busy machine makes the store slow
	return n
}

// dialHonest may be called from any goroutine.
func dialHonest(t *testing.T, n *node, token string, onPush func(client.Push)) (*client.Client, error) {
	c, err := client.Dial(t.Context(), []string{n.Players}, client.Options{Token: token, OnPush: onPush,
		TLS: &tls.Config{InsecureSkipVerify: true}, DialTimeout: patience, ConnectTimeout: 5 * time.Second})
	if err == nil {
		t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

// playFairShow lets fans log in and play an elimination. All know the correct answers, so all must win and be paid.
func playFairShow(t *testing.T, v *vault, nodes []*node, fans, questions int) {
	t.Helper()
	const show, share = "trivia:friday", 100
	ctx := t.Context()
	began := time.Now()
	host, err := dialHonest(t, nodes[0], v.mintToken("host", "host"), nil)
	testkit.Must(t, err)
	question := map[string]any{"text": "Which?", "choices": []string{"this", "that"}, "answer": 0, "seconds": 5}
	_, err = host.Call(ctx, show, "open", game.Encode(map[string]any{"questions": slices.Repeat([]any{question}, questions),
		"prize": share * fans, "pause": 1}))
	testkit.Must(t, err)

	var answers sync.WaitGroup
	defer answers.Wait()

	var informed atomic.Int64
	audience := make([]atomic.Pointer[client.Client], fans)
	var joins errgroup.Group
	for i := range audience {
		token := v.mintToken(fmt.Sprint("fan-", i), "")
		onPush := func(p client.Push) {
			switch p.Event {
			case "question":
				answer := part.NewMap().Int("q", new(p.Payload.Fields()).Int("q")).Int("choice", 0)
				answers.Go(func() {
					if _, err := audience[i].Load().Call(ctx, show, "answer", answer); err != nil {
						t.Errorf("fan %d: Call(answer): %v", i, err)
					}
				})
			case "winners":
				informed.Add(1)
			}
		}
		joins.Go(func() error {
			fan, err := dialHonest(t, nodes[i%len(nodes)], token, onPush)
			if err == nil {
				audience[i].Store(fan)
				_, err = fan.Join(ctx, show)
			}
			return err
		})
	}
	testkit.Must(t, joins.Wait())
	t.Logf("all have joined after %v", time.Since(began))

	_, err = host.Call(ctx, show, "start", nil)
	testkit.Must(t, err)
	isOver := func() bool { return informed.Load() >= int64(fans) }
	hasEnded := func(n *node) bool { return !n.IsAlive() }
	testkit.Within(2*patience, func() bool { return isOver() || slices.ContainsFunc(nodes, hasEnded) })
	if !isOver() {
		status, err := host.Call(ctx, show, "status", nil)
		t.Fatalf("winners pushes = %d, want %d; status = %q, %v", informed.Load(), fans, status, err)
	}
	t.Logf("the show has ended after %v", time.Since(began))

	for i := range audience {
		fan := audience[i].Load()
		testkit.Await(t, fmt.Sprint("fan ", i, " has the prize"), func() bool {
			reply, err := fan.Call(ctx, "bank:", "balance", nil)
			return err == nil && new(reply.Fields()).Int("balance") == share
		})
		if connects := fan.Stats().Connects; connects != 1 {
			t.Errorf("fan %d: Connects = %d, want 1", i, connects)
		}
	}
}

// hasMetBudget reports whether a node has rejected something to save memory, or was killed.
func hasMetBudget(nodes []*node) bool {
	return slices.ContainsFunc(nodes, func(n *node) bool { return !n.IsAlive() || n.metric("gamed_node_memory_refusals_total") > 0 })
}

func logMemory(t *testing.T, nodes []*node) {
	for _, n := range nodes {
		if n.IsAlive() {
			m := n.metrics()
			t.Logf("%s: at most %d MiB resident; now %.0f MiB used, level %v; %v refusals, %v evictions", n.Node, n.memory(),
				m["gamed_node_memory_used_bytes"]/(1<<20), m["gamed_node_memory_level"], m["gamed_node_memory_refusals_total"],
				m["gamed_node_memory_evictions_total"])
		}
	}
}

// TestHostilePlayers_CrashNoNode: hostile players come from one address, have valid tokens, and fill the memory in all ways at once.
// The kernel must kill no node, and others must log in and play a fair show meanwhile. The full tier also tries each attack alone.
func TestHostilePlayers_CrashNoNode(t *testing.T) {
	run := func(t *testing.T, kinds []abuse, mibs ...int) {
		v := newVault(t, "unused")
		nodes := startSmallCluster(t, v, mibs...)
		m := &mob{nodes: nodes, perSecond: tier.Pick(6, 6, 18) / len(nodes)} // the nodes share this machine's processors
		players := tier.Pick(400, 400, 1000)
		m.attack(t, v, players, kinds)
		defer logMemory(t, nodes)

		if len(kinds) > 1 {
			testkit.Await(t, "the attack exhausts a node's memory budget", func() bool { return hasMetBudget(nodes) })
		} else { // some single attacks are stopped by other limits
			testkit.Within(15*time.Second, func() bool { return hasMetBudget(nodes) })
		}
		playFairShow(t, v, nodes, 20, tier.Pick(2, 2, 5))
		_, err := dialHonest(t, nodes[0], v.mintToken("latecomer", ""), nil)
		testkit.Must(t, err)
		t.Logf("the mob of %d has logged in %d times", players, m.logins.Load())
	}

	t.Run("one node", func(t *testing.T) { run(t, abuses, 256) })
	t.Run("a small node has the copies of large ones", func(t *testing.T) { run(t, abuses, 512, 256, 512) })
	t.Run("three nodes", func(t *testing.T) {
		tier.Require(t, tier.Full)
		run(t, abuses, 256, 256, 256)
	})
	for i, kind := range abuses {
		t.Run(kind.name, func(t *testing.T) {
			tier.Require(t, tier.Full)
			run(t, abuses[i:i+1], 256)
		})
	}
}

// TestIdlePlayers_EvictedForFailover: players with large states come and go, until their states are more than any node can hold. Then a
// node is killed, and an empty one replaces it. No other node may be killed, and every state must be there.
func TestIdlePlayers_EvictedForFailover(t *testing.T) {
	const stateBytes, mib = 100_000, 192
	players := mib << 20 / stateBytes
	v := newVault(t, "unused")
	nodes := startSmallCluster(t, v, mib, mib, mib)
	defer func() { logMemory(t, nodes) }()

	growAll := func(at []*node, by, want int64) {
		var next atomic.Int64
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for i := int(next.Add(1)); i <= players && !t.Failed(); i = int(next.Add(1)) {
					if got, err := growOnce(t, at[i%len(at)], v.mintToken(fmt.Sprint("p", i), ""), by); err != nil || got != want {
						t.Errorf("player %d has %d bytes, want %d: %v", i, got, want, err)
					}
				}
			})
		}
		wg.Wait()
	}

	growAll(nodes, stateBytes, stateBytes)
	nodes[2].mayEnd = true
	nodes[2].Kill()
	nodes[2] = startSmallNode(t, v, mib, "--node", "fresh", "--data-dir", t.TempDir(), "--join", nodes[0].Gossip)
	growAll(nodes[:2], 0, stateBytes)
	testkit.Await(t, "the new node has caught up", func() bool {
		table, err := admin.GetTable.Call(t.Context(), nodes[0].Client(""), admin.None{})
		return err == nil && strings.Contains(fmt.Sprint(table.Partitions), "fresh") &&
			nodes[2].metric("gamed_ownership_partitions_taken_total") > 100
	})
}

// growOnce logs a player in, lets it grow, and sends BYE. All players have one address. Whenever they fill the memory faster than the
// nodes evict, it is rejected for more than 30 s, which is longer than a client waits by default.
func growOnce(t *testing.T, n *node, token string, by int64) (size int64, err error) {
	const timeout = 3 * patience
	c, err := client.Dial(t.Context(), []string{n.Players}, client.Options{Token: token, DialTimeout: timeout, CallTimeout: timeout})
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()

	reply, err := c.Call(t.Context(), "hoard:", "grow", part.NewMap().Int("bytes", by))
	if err == nil {
		err = reply.Decode(&size)
	}
	return size, err
}
