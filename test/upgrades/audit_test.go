//go:build integration

package upgrades

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestPredecessor_AuditHarmsNobody: one node has been rolled back. Vandals join, leave and drop their sockets
// without a pause, so the sums of their rooms keep differing. The store fails, and shows are played. The audit must close no honest
// member's socket, and must not count as stuck.
func TestPredecessor_AuditHarmsNobody(t *testing.T) {
	tier.Require(t, tier.Full)
	const rooms, outage, stuckAfter = 6, 35 * time.Second, time.Minute // the outage outlasts ten audits, after which any difference is checked
	old, next := buildReleases(t)
	database := storetest.StartPostgres(t)
	c := startCluster(t, next, "--store="+database.URL(t))
	time.Sleep(7 * time.Second) // each node has sent a report
	c.restart(c.nodeOf(next), old)
	rolledBackAt := time.Now()

	ctx, stopVandals := context.WithCancel(t.Context())
	var vandals sync.WaitGroup
	defer vandals.Wait()
	defer stopVandals()

	var listeners []*client.Client
	var heard atomic.Int64
	for i := range rooms * len(c.addrs) {
		topic, addr := fmt.Sprint("chat:", i%rooms), c.addrs[i/rooms]
		listener, err := client.Dial(t.Context(), []string{addr}, client.Options{Name: fmt.Sprint("listener", i), OnPush: func(p client.Push) {
			if p.Event == "said" {
				heard.Add(1)
			}
		}})
		testkit.Must(t, err)
		defer listener.Abort()
		_, err = listener.Join(t.Context(), topic)
		testkit.Must(t, err)
		listeners = append(listeners, listener)
		vandals.Go(func() { vandalize(ctx, addr, fmt.Sprint("vandal", i), topic) })
	}

	show := scenario.ShowOptions{Kind: trivia.Elimination, Questions: 3, Seconds: 3}
	c.duringShow(show, func() {
		database.Pause(t)
		time.Sleep(outage)
		database.Resume(t)
	})
	for time.Since(rolledBackAt) < stuckAfter+15*time.Second {
		c.duringShow(show, func() {})
	}

	for room := range rooms {
		_, err := listeners[room].Call(t.Context(), fmt.Sprint("chat:", room), "say", map[string]any{"text": "still here?"})
		testkit.Must(t, err)
	}
	testkit.Await(t, "each listener gets its room's line", func() bool { return heard.Load() == int64(len(listeners)) })
	for i, listener := range listeners {
		if got := listener.Stats().Connects; got != 1 {
			t.Errorf("listener %d: Connects = %d, want 1", i, got)
		}
	}
	for _, node := range c.Alive() {
		age, err := c.SumMetric(t.Context(), node, "gamed_node_pending_work_age_seconds", `kind="audit"`)
		testkit.Must(t, err)
		if age > stuckAfter.Seconds()/2 {
			t.Errorf("node %s has waited %v s for an audit", node, age)
		}
	}
}

// vandalize joins and leaves a room until ctx is done, and drops its socket now and then. It ignores all errors.
func vandalize(ctx context.Context, addr, name, topic string) {
	c, err := client.Dial(ctx, []string{addr}, client.Options{Name: name})
	if err != nil {
		return
	}
	defer c.Abort()

	for step := 0; wait.Sleep(ctx, 70*time.Millisecond); step++ {
		_, _ = c.Call(ctx, topic, []string{"join", "leave"}[step%2], nil)
		if step%7 == 0 {
			c.Reconnect()
		}
	}
}
