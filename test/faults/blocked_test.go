//go:build integration

package faults

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestBlockedHandler_StallsOnlyItsWorker blocks a handler on node b, which has two workers. Everything else must continue:
//
//   - the players of b's other worker are served,
//   - a show gets its results in time,
//   - a new node gets its share of the partitions at once,
//   - the list of players works,
//   - b stops within its drain timeout.
func TestBlockedHandler_StallsOnlyItsWorker(t *testing.T) {
	queue(t)
	const drain = 10 * time.Second
	w := monitorGameOnLoopback(t, 3, "--workers", "2", "--drain-timeout", drain.String())

	// on returns a player's name that a node owns, on the first or the second worker.
	on := func(prefix, owner string, worker uint16) string {
		return w.named(prefix, owner, "", func(name string) string {
			if key := playerKey(name); shard.PartitionOf(key)%2 == worker {
				return key
			}
			return ""
		})
	}

	bad := w.watcher(on("bad", "b", 0), "a")
	free := w.watcher(on("free", "b", 1), "a")
	go func() { _, _ = bad.Call(t.Context(), "watcher:", "block", part.NewMap().Int("ms", 90_000)) }() // fails when b exits

	testkit.Await(t, "b's worker is stuck", func() bool {
		var tree admin.Supervision
		err := w.get(t.Context(), "b", "/api/v1/supervision?node=b", &tree)
		return err == nil && strings.Contains(fmt.Sprintf("%+v", tree), "stuck")
	})

	serves := func(p *watcher) {
		t.Helper()
		at := time.Now()
		p.call("bank:", "deposit", part.NewMap().Int("amount", 1))
		tier.CheckTime(t, "a deposit beside the blocked worker", time.Since(at), 2*time.Second)
	}

	serves(free)
	friday := w.named("friday", "a", "", func(name string) string { return "trivia/" + name })
	q := w.quiz(friday, "a", size(2*time.Second, 5*time.Second), on("ann", "a", 1), on("bob", "b", 1), on("cat", "c", 0))
	q.ask()
	q.answer()
	q.result()

	if err := w.nodes.Start(t.Context(), "d", cluster.StartOptions{}); err != nil {
		t.Fatal(err)
	}

	if _, err := w.nodes.Await(t.Context(), testkit.Deadline(10*time.Second), func(s []cluster.NodeView) error {
		if slices.Contains(s[0].Owner, "d") {
			return nil
		}
		return fmt.Errorf("d owns nothing")
	}, "a"); err != nil {
		t.Fatal(err)
	}
	serves(free)

	// one player that moved to d from each node; the blocked worker of b cannot release its players yet
	for i, from := range []string{"a", "b", "c"} {
		serves(w.watcher(on(fmt.Sprint("moved", i), "d", 1), from))
	}

	w.note("d has joined and its players are served")
	var page struct{ Players []struct{ Player string } }
	if err := w.get(t.Context(), "b", "/api/v1/players", &page); err != nil || len(page.Players) == 0 {
		t.Errorf("GET /api/v1/players = %d players, %v, want at least one player", len(page.Players), err)
	}

	_, took, err := w.nodes.Terminate("b", time.Minute)
	w.note("b exited after %v", took)
	if err != nil {
		t.Errorf("Terminate(b) failed after %v: %v", took, err)
	}

	tier.CheckTime(t, "the drain", took, drain)
	serves(free)
}

// monitorGameOnLoopback is startMonitorGame on loopback, without network namespaces.
func monitorGameOnLoopback(t *testing.T, count int, args ...string) *world {
	t.Helper()
	w := run(t, count, cluster.NodesOptions{Binary: itself(t), Args: args})
	return w
}
