//go:build integration

package node

import (
	"context"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit"
)

// TestWorker_CrashLoopDrainsNode: the other nodes take over what it had, nothing acknowledged is lost, and only a restart makes
// the node ready again.
func TestWorker_CrashLoopDrainsNode(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	name := named(t, playerKey, nodes[0], nodes[1])
	d := depositor(t, name, nodes[1])
	d.more(3)

	s := nodes[0].ops
	for range actor.MaxPanics {
		if !s.Live() {
			t.Fatal("not live before it was drained")
		}
		_ = nodes[0].core.Workers.WithEntity(playerKey(name), func(*shard.Worker, shard.Entity) { runtime.Goexit() })
	}

	testkit.Await(t, "the node drains itself", func() bool {
		return nodes[0].ownedPartitionCount() == 0 && nodes[1].ownedPartitionCount() == shard.Partitions && !s.Live()
	})
	if ok, why := nodes[0].Ready(); ok {
		t.Errorf("ready: %v", why)
	}
	if got := balance(t, name, nodes[1]); got != 3 {
		t.Errorf("balance %d at the other node", got)
	}

	all := nodes[1].ops.Supervision(t.Context())
	if len(all.Nodes) != 2 || all.Nodes[0].Node != nodes[0].name || all.Nodes[0].DeadLetters != actor.MaxPanics {
		t.Errorf("seen from the other node: %+v", all)
	}

	restarts := uint64(0)
	for _, w := range all.Nodes[0].Workers {
		restarts += w.Restarts
	}
	if restarts != actor.MaxPanics {
		t.Errorf("%d restarts", restarts)
	}

	letters, err := nodes[1].ops.DeadLetters(t.Context(), nodes[0].name, 3)
	if err != nil || letters.Total != actor.MaxPanics || len(letters.DeadLetters) != 3 ||
		!strings.Contains(letters.DeadLetters[0].Stack, "Goexit") {
		t.Errorf("dead letters, asked of the other node: %v %+v", err, letters)
	}
}

// TestBlockedWorkersTakeTheNodeOutOfReadiness: when the workers continue, the node becomes ready again.
func TestBlockedWorkersTakeTheNodeOutOfReadiness(t *testing.T) {
	n := start(t, "a", nil)
	testkit.Await(t, "ready", func() bool { ok, _ := n.Ready(); return ok })
	d := shard.Delay{Worker: "1", Level: actor.Blocked, Was: actor.Stuck, Key: "player/ann", For: 10 * time.Second}
	n.ops.HandleDelay(d)

	if ok, why := n.Ready(); ok || len(why) != 1 || why[0] != "worker 1 has been blocked by player/ann for 10s" {
		t.Errorf("%v %q", ok, why)
	}

	d.Level = actor.Fine
	d.Was = actor.Blocked
	n.ops.HandleDelay(d)
	if ok, why := n.Ready(); !ok {
		t.Errorf("not ready again: %q", why)
	}
}

// If a node does not answer, the tree of supervision shows it with an error.
func TestSupervision_ListsUnresponsiveNode(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	cut(true, nodes[:1], nodes[1:])
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	all := nodes[0].ops.Supervision(ctx)
	if len(all.Nodes) != 2 || all.Nodes[0].Error != "" || all.Nodes[1].Error == "" {
		t.Errorf("%+v", all)
	}
}

func TestDeadLettersAnswerIsBounded(t *testing.T) {
	n := startTelling(t, "a", slog.DiscardHandler, nil)
	for range 2000 {
		n.ops.RecordPanic(actor.DeadLetter{At: time.Now(), Key: "player/ann", Cause: strings.Repeat("c", 2<<10),
			Stack: strings.Repeat("s", 20<<10)})
	}

	testkit.Await(t, "the node to answer", func() bool { return n.deadLetters() > 0 })
	page, err := n.ops.DeadLetters(t.Context(), "a", 1000)
	if err != nil || page.Total != 2000 || len(page.DeadLetters) < 50 || page.DeadLetters[0].Stack == "" {
		t.Fatalf("%v: %d of %d", err, len(page.DeadLetters), page.Total)
	}

	bytes := 0
	for _, l := range page.DeadLetters {
		bytes += len(l.Cause) + len(l.Stack)
	}
	if bytes > 256<<10 {
		t.Errorf("%d bytes", bytes)
	}
}
