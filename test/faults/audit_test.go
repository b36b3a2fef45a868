//go:build integration

package faults

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestAudit_CompletesOn27Nodes: both holders of a chat die, so nobody knows of its members. Only the audit can tell one who only listens.
func TestAudit_CompletesOn27Nodes(t *testing.T) {
	tier.Require(t, tier.Full)
	const topic, room = "chat:lost", "chat/lost"
	ctx := t.Context()
	w := run(t, -1, cluster.NodesOptions{})
	for i := range 27 {
		testkit.Must(t, w.nodes.Start(ctx, fmt.Sprint("n", i), cluster.StartOptions{}))
	}
	testkit.Must(t, w.nodes.AwaitHealthy(ctx, 4*fullLimit))

	holdersOf := func(key string) []string {
		owner, copyNode, err := w.nodes.Locate(ctx, key)
		testkit.Must(t, err)
		return []string{owner, copyNode}
	}
	doomed := holdersOf(room)
	isDoomed := func(node string) bool { return slices.Contains(doomed, node) }
	join := func(name, gateway string, onPush func(client.Push)) *client.Client {
		c, err := client.Dial(ctx, []string{w.nodes.Process(gateway).Players}, client.Options{Name: name, OnPush: onPush})
		testkit.Must(t, err)
		t.Cleanup(c.Abort)
		_, err = c.Join(ctx, topic)
		testkit.Must(t, err)
		return c
	}

	var listeners, informed atomic.Int64
	for _, gateway := range slices.DeleteFunc(w.nodes.Names(), isDoomed) {
		name := "listener-" + gateway
		if slices.ContainsFunc(holdersOf("player/"+name), isDoomed) { // the failover of its own entity would repair the member
			continue
		}
		listeners.Add(1)
		join(name, gateway, func(p client.Push) {
			if p.Event == "said" {
				informed.Add(1)
			}
		})
	}

	time.Sleep(repairLimit) // the checks that follow a cluster's first tables are over
	for _, node := range doomed {
		testkit.Must(t, w.nodes.Freeze(node))
	}
	for _, node := range doomed {
		_, err := w.nodes.Kill(node)
		testkit.Must(t, err)
		testkit.Must(t, w.nodes.Start(ctx, node, cluster.StartOptions{}))
	}
	testkit.Must(t, w.nodes.AwaitHealthy(ctx, 4*fullLimit))
	time.Sleep(repairLimit)

	_, err := join("speaker", doomed[0], nil).Call(ctx, topic, "say", map[string]any{"text": "back"})
	testkit.Must(t, err)
	testkit.Await(t, fmt.Sprint(listeners.Load(), " listeners get the line"), func() bool { return informed.Load() == listeners.Load() })
}

// repairLimit is the promised time from a healthy cluster until all views of the connections agree.
const repairLimit = 15 * time.Second
