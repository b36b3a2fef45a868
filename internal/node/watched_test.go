//go:build integration

package node

import (
	"context"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit"
)

// The other nodes take over the drained node's partitions, nothing acknowledged is lost, and only a restart makes
// the node ready again.
func TestWorker_CrashLoopDrainsNode(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	name := named(t, playerKey, nodes[0], nodes[1])
	d := depositor(t, name, nodes[1])
	d.more(3)

	s := nodes[0].ops
	for range actor.MaxPanics {
		if !s.Live() {
			t.Fatal("Live = false before the drain, want true")
		}
		_ = nodes[0].core.Workers.WithEntity(playerKey(name), func(*shard.Worker, shard.Entity) { runtime.Goexit() })
	}

	testkit.Await(t, "the node to drain itself", func() bool {
		return nodes[0].ownedPartitionCount() == 0 && nodes[1].ownedPartitionCount() == shard.Partitions && !s.Live()
	})
	if ok, why := nodes[0].Ready(); ok {
		t.Errorf("Ready = true (%v) after the drain, want false", why)
	}
	if got := balance(t, name, nodes[1]); got != 3 {
		t.Errorf("balance on the other node = %d, want 3", got)
	}

	all, _ := nodes[1].ops.Supervision(t.Context(), admin.None{})
	if len(all.Nodes) != 2 || all.Nodes[0].Node != nodes[0].name || all.Nodes[0].DeadLetters != actor.MaxPanics {
		t.Errorf("Supervision on the other node = %+v, want 2 nodes, the first with %d dead letters", all, actor.MaxPanics)
	}

	restarts := uint64(0)
	for _, w := range all.Nodes[0].Workers {
		restarts += w.Restarts
	}
	if restarts != actor.MaxPanics {
		t.Errorf("worker restarts = %d, want %d", restarts, actor.MaxPanics)
	}

	letters, err := nodes[1].ops.DeadLetters(t.Context(), admin.DeadLettersQuery{Node: nodes[0].name, Limit: 3})
	if err != nil || letters.Total != actor.MaxPanics || len(letters.DeadLetters) != 3 ||
		!strings.Contains(letters.DeadLetters[0].Stack, "Goexit") {
		t.Errorf("DeadLetters on the other node = %+v, %v, want 3 of %d, with Goexit in the stack", letters, err, actor.MaxPanics)
	}
}

// The supervision tree lists an unresponsive node with an error.
func TestSupervision_ListsUnresponsiveNode(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	cut(true, nodes[:1], nodes[1:])
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	all, _ := nodes[0].ops.Supervision(ctx, admin.None{})
	if len(all.Nodes) != 2 || all.Nodes[0].Error != "" || all.Nodes[1].Error == "" {
		t.Errorf("Supervision = %+v, want 2 nodes, only the second with an error", all)
	}
}

func TestDeadLetters_ResponseIsBounded(t *testing.T) {
	n := startTelling(t, "a", slog.DiscardHandler, nil)
	for range 2000 {
		n.ops.RecordPanic(actor.DeadLetter{At: time.Now(), Key: "player/ann", Cause: strings.Repeat("c", 2<<10),
			Stack: strings.Repeat("s", 20<<10)})
	}

	testkit.Await(t, "the node to report dead letters", func() bool { return n.deadLetters() > 0 })
	page, err := n.ops.DeadLetters(t.Context(), admin.DeadLettersQuery{Node: "a", Limit: 1000})
	if err != nil || page.Total != 2000 || len(page.DeadLetters) < 50 || page.DeadLetters[0].Stack == "" {
		t.Fatalf("DeadLetters = %d of %d, %v, want at least 50 of 2000, with stacks", len(page.DeadLetters), page.Total, err)
	}

	bytes := 0
	for _, l := range page.DeadLetters {
		bytes += len(l.Cause) + len(l.Stack)
	}
	if bytes > 256<<10 {
		t.Errorf("size of the dead letters = %d bytes, want at most 256 KiB", bytes)
	}
}
