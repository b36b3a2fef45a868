//go:build integration

package node

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// end waits until a node has exited.
func (r *running) end(t *testing.T) {
	t.Helper()
	select {
	case <-r.done: // ignores the error: nodes that stop together may miss each other's leave messages
	case <-time.After(testkit.Timeout):
		t.Fatalf("node %s did not exit", r.name)
	}
}

// The database hangs and later recovers. Durable commands are rejected, or their outcome is unknown at first; in the end each counts
// once. Everything else continues.
func TestStore_GameContinuesDuringOutage(t *testing.T) {
	t.Parallel()
	db := storetest.StartPostgres(t)
	url := db.URL(t)
	n := start(t, "n1", func(c *config.Config) {
		c.Store = url
		c.Idle = time.Second
		c.Heartbeat = 10 * time.Minute // Ann answers no PING while the others take their turns
	})
	testkit.Await(t, "a table", func() bool { return n.router.Table().Term > 0 })
	dan := dial(t, "dan", n)
	dan.deposit(7)
	_ = dan.Close()
	ann := rawDial(t, n, wire.Hello{Name: "ann"})
	bob := rawDial(t, n, wire.Hello{Name: "bob"})

	deposit := func(ref uint64) (protocol.Code, int64) {
		r, _ := ann.call(ref, "bank:", "deposit", part.NewMap().Int("amount", 5).Payload())
		f := part.Payload(r.Payload).Fields()
		return r.Status, f.IntOr("balance", -1)
	}

	testkit.Await(t, "the first deposit", func() bool { _, balance := deposit(1); return balance == 5 })
	if got := db.SQL(t, url, "SELECT count(DISTINCT key) FROM gamed_sections WHERE key = 'player/ann'"); got != "1" {
		t.Errorf("records in the database after an acknowledged deposit = %s, want 1", got)
	}
	bob.call(1, "echo:", "echo", nil)

	db.Pause(t)
	began := time.Now()
	if code, _ := deposit(2); code != protocol.CodeUnavailable {
		t.Errorf("status of a deposit in doubt = %s after %v, want unavailable", code, time.Since(began))
	}

	tier.CheckTime(t, "the answer to a deposit in doubt", time.Since(began), 8*time.Second)
	if code, _ := deposit(2); code != protocol.CodeUnavailable {
		t.Errorf("status of the retried deposit = %s, want unavailable until it is persisted", code)
	}

	began = time.Now()
	if code, _ := deposit(3); code != protocol.CodeUnavailable {
		t.Errorf("status of a new deposit during the outage = %s after %v, want unavailable", code, time.Since(began))
	}

	tier.CheckTime(t, "the answer to a deposit while the database hangs", time.Since(began), time.Second)
	for ref := range uint64(100) {
		if r, _ := bob.call(ref+2, "echo:", "echo", nil); r.Status != protocol.CodeOK {
			t.Fatalf("echo status = %s, want ok", r.Status)
		}
	}

	tier.CheckTime(t, "100 echoes while the database hangs", time.Since(began), 2*time.Second)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()

	if c, err := client.Dial(ctx, []string{n.Addrs().Players}, client.Options{Name: "cyd"}); err == nil {
		_ = c.Close()
		t.Error("Dial succeeded although the player's state cannot be loaded, want an error")
	}

	testkit.Await(t, "the node to be degraded", n.core.IsDegraded)
	if len(n.degradedWhy()) == 0 {
		t.Error("the degraded node reports no reason")
	}

	db.Resume(t)
	testkit.Await(t, "the store to recover", func() bool { return len(n.core.StoreWriter.Problems()) == 0 })
	for ref := range map[uint64]bool{2: true, 3: true} {
		testkit.Await(t, "the deposit", func() bool { code, _ := deposit(ref); return code == protocol.CodeOK })
	}

	if r, _ := ann.call(9, "bank:", "balance", nil); true {
		if f := part.Payload(r.Payload).Fields(); f.Int("balance") != 15 {
			t.Errorf("balance = %d, want 15", f.Int("balance"))
		}
	}

	// An idle player is evicted from memory. The next login reloads the account.
	testkit.Await(t, "the idle player to be evicted", func() bool {
		there := true
		if err := n.core.Workers.WithEntitySync(playerKey("dan"), testkit.Timeout, func(_ *shard.Worker, e shard.Entity) {
			there = e != nil
		}); err != nil {
			t.Fatal(err)
		}
		return !there
	})

	if f := dial(t, "dan", n).call("bank:", "balance", nil); f.Int("balance") != 7 {
		t.Errorf("balance after eviction = %d, want 7", f.Int("balance"))
	}
}

// The owner dies while the database hangs. The next owner has the deposit and its cached reply, but must not send the reply yet.
func TestNextOwner_WaitsForStore(t *testing.T) {
	t.Parallel()
	db := storetest.StartPostgres(t)
	url := db.URL(t)
	nodes := startCluster(t, 3, func(c *config.Config) { c.Store = url })

	ann := rawDial(t, nodes[0], wire.Hello{Name: named(t, playerKey, nodes[1], nodes[2])})
	deposit := func(ref uint64) (protocol.Code, int64) {
		r, _ := ann.call(ref, "bank:", "deposit", part.NewMap().Int("amount", 5).Payload())
		f := part.Payload(r.Payload).Fields()
		return r.Status, f.IntOr("balance", -1)
	}

	testkit.Await(t, "the first deposit", func() bool { _, balance := deposit(1); return balance == 5 })
	db.Pause(t)
	deposit(2)
	nodes[1].Kill()

	if code, _ := deposit(2); code != protocol.CodeUnavailable {
		t.Errorf("status of an unpersisted deposit = %s, want unavailable", code)
	}

	db.Resume(t)
	testkit.Await(t, "the deposit to count once", func() bool { _, balance := deposit(2); return balance == 10 })
}

// The warning's count includes offline players, but not rooms.
func TestLastNode_WarnsOfDataLoss(t *testing.T) {
	var log bytes.Buffer // slog's handler locks it
	n := startTelling(t, "a", slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}), nil)
	testkit.Await(t, "a table", func() bool { return n.ownedPartitionCount() == shard.Partitions })
	ann := dial(t, "ann", n)
	bob := dial(t, "bob", n)
	ann.deposit(1)
	_ = ann.Close()
	bob.call("chat:lobby", "join", nil)
	n.stop()
	n.end(t)

	if !strings.Contains(log.String(), `(--data-dir persists it)" node=a players=2 `) {
		t.Errorf("the log has no warning about 2 players:\n%s", &log)
	}
}

// logWatch is a log writer that records whether a string was logged.
type logWatch struct {
	text string
	seen atomic.Bool
}

func (w *logWatch) Write(line []byte) (int, error) {
	w.seen.CompareAndSwap(false, bytes.Contains(line, []byte(w.text)))
	return len(line), nil
}

// The other node is unreachable, so the drain times out.
func TestDrain_TimeoutWarnsOfDataLoss(t *testing.T) {
	t.Parallel()
	log := &logWatch{text: `(--data-dir persists it)" node=a players=1 `}
	a := startTelling(t, "a", slog.NewTextHandler(log, nil), func(c *config.Config) {
		c.Expect = 2
		c.DrainTimeout = 200 * time.Millisecond
	})
	b := start(t, "b", func(c *config.Config) { c.Expect, c.Join = 2, []string{a.Addrs().Gossip} })
	testkit.Await(t, "one table", func() bool { return agreed([]*running{a, b}, 2) })
	a.cluster.Cut("b", true)
	b.cluster.Cut("a", true)
	testkit.Await(t, "node a to own all partitions", func() bool { return a.ownedPartitionCount() == shard.Partitions })
	dial(t, "ann", a).deposit(1)
	a.stop()

	if err := <-a.done; !strings.Contains(fmt.Sprint(err), "could not be moved") || !log.seen.Load() {
		t.Errorf("warning about 1 player logged = %t, Run = %v, want true and a drain error", log.seen.Load(), err)
	}
}

func TestStore_MismatchRejectsNode(t *testing.T) {
	first := startCluster(t, 1, func(c *config.Config) { c.Store, c.DataDir = "files", t.TempDir() })[0]
	for name, kind := range map[string]string{"none": "mem", "database": "postgres://127.0.0.1:1/down"} {
		log := &logWatch{text: "the same kind of store"}
		n := startTelling(t, name, slog.NewTextHandler(log, nil), func(c *config.Config) {
			c.Store, c.Join = kind, []string{first.Addrs().Gossip}
		})
		testkit.Await(t, "advice in the log of "+name, log.seen.Load)
		if ready, _ := n.Ready(); ready || len(first.cluster.Members()) != 1 {
			t.Errorf("%s: Ready = %t, members = %v, want false and 1 member", name, ready, first.cluster.Members())
		}
		n.Kill()
	}
}

// degradedWhy returns the reasons that the node reports for being degraded.
func (r *running) degradedWhy() []string {
	_, _, why := r.ops.Ready()
	return why
}
