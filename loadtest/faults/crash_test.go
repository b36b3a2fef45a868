package faults

import (
	"context"
	"testing"
	"time"

	"gamed/loadtest"
)

// TestKill kills a node. Its players must be served again within the promised time, and accounts and rooms must stay exact.
func TestKill(t *testing.T) {
	w := build(t, 5, 0, loadtest.NodesOptions{})
	kills := 1
	if *full {
		kills = 5
	}
	r, err := loadtest.Bank(t.Context(), loadtest.BankOptions{Nodes: w.nodes, Players: 300, Pause: slow, Duration: 5 * time.Second, Kills: kills, Seed: *seed})
	if err != nil {
		t.Fatal(err)
	}
	if !r.OK || r.Recovery == nil || r.Recovery.Count == 0 {
		t.Errorf("%+v", r)
	}
	t.Logf("served again: %v", r.Recovery)
}

// TestRestartOfAll kills all nodes and starts them again at the same moment. They must be one cluster within 5 s. Terms must not go back,
// although nothing is on disk.
func TestRestartOfAll(t *testing.T) {
	w := build(t, 5, 0, loadtest.NodesOptions{AtOnce: true})
	names := w.nodes.Names()
	if *full { // a new cluster's first term is the number of minutes since 2026, so wait for the next minute
		until(t.Context(), time.Until(time.Now().Truncate(time.Minute).Add(time.Minute)))
	}
	before := w.nodes.Look(t.Context(), names...)
	for _, name := range names {
		if _, err := w.nodes.Kill(name); err != nil {
			t.Fatal(err)
		}
	}
	at := time.Now()
	if err := w.nodes.StartAll(t.Context(), names...); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	_, err := w.nodes.Await(ctx, 10*time.Second, loadtest.Single, names...)
	took := time.Since(at)
	if err != nil || took > 5*time.Second {
		t.Errorf("one table %v after the start: %v", took, err)
	}
	w.note("one table %v after the start", took)
	if err := w.whole(ctx, at); err != nil {
		t.Error(err)
	}
	after := w.nodes.Look(ctx, names...)
	if *full && after[0].Term <= before[0].Term {
		t.Errorf("the term went from %d to %d", before[0].Term, after[0].Term)
	}
}
