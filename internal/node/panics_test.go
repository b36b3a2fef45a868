//go:build integration

package node

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/config"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit"
)

// panics makes handlers panic on a node's only worker. It returns for how long each one delayed the next message, sorted.
func panics(t testing.TB, n *running, times int) (kept []time.Duration) {
	t.Helper()
	next := make(chan time.Time, 1)
	bob := playerKey("bob")
	for len(kept) < times {
		before := n.deadLetters()
		key := playerKey("p" + strconv.FormatUint(before, 10)) // a new player each time, because one that panics repeatedly is quarantined
		boom := envelope.Envelope{Kind: envelope.Call, Key: key, Partition: shard.PartitionOf(key), From: bob, Ref: 1,
			Topic: "watcher:", Event: "boom"}
		began := time.Now()

		if err := n.core.Workers.Post(&boom); err != nil {
			t.Fatal(err)
		}
		if err := n.core.Workers.WithEntity(bob, func(*shard.Worker, shard.Entity) { next <- time.Now() }); err != nil {
			t.Fatal(err)
		}

		if took := (<-next).Sub(began); n.deadLetters() > before {
			kept = append(kept, took)
		} else { // the node cannot serve at this moment
			testkit.Await(t, "the panic", func() bool { return n.deadLetters() > before })
		}
	}

	slices.Sort(kept)
	return kept
}

func oneWorker(t testing.TB) *running {
	t.Helper()
	n := startTelling(t, "a", slog.NewTextHandler(io.Discard, nil), func(c *config.Config) { c.Workers = 1 })
	testkit.Await(t, "a table", func() bool { return n.ownedPartitionCount() == shard.Partitions })
	return n
}

// BenchmarkPanic measures a handler that panics, with everything that follows from it, and the next message.
func BenchmarkPanic(b *testing.B) {
	n := oneWorker(b)
	b.ReportAllocs()
	for b.Loop() {
		panics(b, n, 1)
	}
}

// A storm of panics must not fill the disk with stack traces. The log counts the suppressed ones, and all become dead letters.
func TestPanic_StormIsSummarizedInLog(t *testing.T) {
	var log bytes.Buffer // slog's handler locks it
	n := startTelling(t, "a", slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}), nil)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 250 {
				n.ops.RecordPanic(actor.DeadLetter{At: time.Now(), Key: "player/ann", Cause: strings.Repeat("long ", 1000), Stack: "stack"})
			}
		})
	}

	wg.Wait()
	testkit.Await(t, "1,000 dead letters", func() bool { return n.deadLetters() == 1000 })
	n.Kill()
	<-n.done

	if lines := strings.Count(log.String(), "a handler panicked"); lines == 0 || lines > 30 || log.Len() > lines*5000 {
		t.Errorf("log has %d panics in %d bytes, want 1 to 30 of at most 5000 bytes each", lines, log.Len())
	}
}

// deadLetters returns how many handlers have panicked on the node.
func (r *running) deadLetters() uint64 {
	page, _ := r.ops.DeadLetters(context.Background(), admin.DeadLettersQuery{Node: r.name, Limit: 1})
	return page.Total
}
