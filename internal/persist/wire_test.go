package persist

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"

	"gamed/internal/config"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// asking returns a Node.Ask that sends all questions to k.
func asking(t *testing.T, k *Keeper) func(context.Context, shard.NodeID, string, string, any) error {
	return func(_ context.Context, _ shard.NodeID, _, arg string, out any) error {
		a, err := k.Answer(t.Context(), arg)
		b, _ := json.Marshal(a)
		return errors.Join(err, json.Unmarshal(b, out))
	}
}

// looped returns a node's files whose questions all come back to themselves.
func looped(t *testing.T) *files {
	t.Helper()
	k, err := Open(&config.Config{Store: "bolt", DataDir: t.TempDir()}, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	k.Attach(Node{Ask: asking(t, k)})
	var wg sync.WaitGroup
	wg.Go(func() { k.queue.Run(t.Context()) })
	t.Cleanup(func() {
		wg.Wait()
		_ = k.Close(true)
	})
	return k.files
}

func record(key string, term uint64, size int) store.Record {
	state := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(term)}).Read(state)
	return store.Record{Part: shard.PartitionOf(key), Key: key, Term: term, State: state}
}

// A state that is larger than a message arrives whole. An ended entity does not come back from an old file. An old owner is refused.
func TestRecordsTravelBetweenFiles(t *testing.T) {
	f := looped(t)
	send := func(verb string, wantLate int, batch ...store.Record) {
		t.Helper()
		if late, err := f.send(t.Context(), shard.NodeID{}, verb, batch); err != nil || len(late) != wantLate {
			t.Fatalf("%s: %d late records, %v", verb, len(late), err)
		}
	}
	want := []store.Record{record("chat/large", 5, 2*pageSize+7), record("player/ended", 5, 0), record("player/ann", 5, 60)}
	send(askSave, 0, want...)
	send(askFill, 0, record("player/ended", 4, 60))
	f.lists[shard.PartitionOf("player/ann")].Term = 7
	send(askSave, 1, record("player/ann", 6, 60))

	var parts shard.PartSet
	for _, r := range want {
		parts.Add(r.Part)
	}
	got := map[string][]byte{}
	err := f.fetch(t.Context(), shard.NodeID{}, parts, func(page []store.Record) error {
		for _, r := range page {
			got[r.Key] = r.State
		}
		return nil
	})
	for _, r := range want {
		if err != nil || got[r.Key] == nil || !bytes.Equal(got[r.Key], r.State) {
			t.Errorf("%s came back with other bytes, %d of %d: %v", r.Key, len(got[r.Key]), len(r.State), err)
		}
	}
}

func TestAnOffsetOutsideTheRecordDoesNotPanic(t *testing.T) {
	f, r := looped(t), record("player/ann", 5, 60)
	if err := f.k.queue.Save(t.Context(), []store.Record{r}); err != nil {
		t.Fatal(err)
	}
	for _, offset := range []int{-1, 61} {
		q := question{After: &piece{Record: r, Offset: offset, Size: 100}}
		q.Parts.Add(r.Part)
		if a, err := f.page(t.Context(), &q); err != nil || len(a.Pieces) != 1 || !bytes.Equal(a.Pieces[0].State, r.State) {
			t.Errorf("offset %d: %+v, %v", offset, a, err)
		}
	}
}

// rotten is a file in which each record is damaged.
type rotten struct{ store.Store }

func (rotten) Scan(_ context.Context, part uint16, each func(store.Record, error) error) error {
	return each(store.Record{Part: part, Key: "player/ann"}, &store.DamagedError{})
}

// The owner's record of an idle player is damaged. The copy has the last good one, and a move would remove that copy.
func TestAMoveWaitsForTheRepairOfARecord(t *testing.T) {
	holder, next := shard.NodeID{Name: "copy"}, shard.NodeID{Name: "filling"}
	f := &files{k: &Keeper{n: looped(t).k.n, log: slog.New(slog.DiscardHandler), queue: store.NewQueue(rotten{}, store.Options{})}}
	both := []shard.NodeID{holder, next}
	f.owned[0] = &owned{phase: open, followers: both, holders: []shard.NodeID{holder}, list: list{Nodes: both}}
	if err := f.fill(t.Context(), next); err != nil {
		t.Fatal(err)
	}
	if f.mayMove(0, false) {
		t.Error("the partition may move before the copy's file is merged")
	}
}
