package faults

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"gamed/loadtest"
)

// TestKill kills one of five nodes with 500 players, five times. Its players must be served again within 0.2 s at p99, and accounts must
// stay exact. The short form has one kill, and only the wide limits of loadtest.JudgeBank.
func TestKill(t *testing.T) {
	timed(t)
	w := alone(t, 5, 0, loadtest.NodesOptions{})
	o := loadtest.BankOptions{Nodes: w.nodes, Players: 300, Pause: slow, Duration: 5 * time.Second, Kills: 1, Seed: *seed}
	if *full {
		o.Players, o.Kills = 500, 5
		o.Break = -1 // only the kills may make players wait
	}
	r, err := loadtest.Bank(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if !r.OK || r.Recovery == nil || r.Recovery.Count == 0 {
		t.Fatalf("%+v", r)
	}
	// r.Recovery includes a player's own pause before the next deposit, so the test takes the duration of the calls instead.
	var waits []time.Duration
	for _, kill := range r.Killed {
		for _, s := range r.Savers {
			waits = append(waits, s.Stall(kill.At, kill.At.Add(time.Second)))
		}
	}
	slices.Sort(waits)
	waits = waits[len(waits)-int(r.Recovery.Count):] // the players of other nodes must not improve the percentile
	p99 := waits[len(waits)*99/100]
	t.Logf("the longest call of %d players after a kill: p99 %v, max %v", len(waits), p99, slices.Max(waits))
	if *full && p99 > 200*time.Millisecond {
		t.Error("want at most 0.2 s at p99")
	}
}

// TestTwoCopiesSurviveTwoKills kills two of four nodes at the same moment, under load. They are the owner and one copy of a third of the
// accounts. With --copies 2 every account must stay exact.
func TestTwoCopiesSurviveTwoKills(t *testing.T) {
	t.Parallel()
	w := run(t, 4, loadtest.NodesOptions{Args: []string{"--copies", "2"}})
	w.filled()
	w.under(load{savers: 60, pause: 100 * time.Millisecond, rooms: -1}, func(ctx context.Context) error {
		// Both stand still first. Otherwise the second one could fill a new copy before it dies.
		if err := errors.Join(w.nodes.Freeze("a"), w.nodes.Freeze("b")); err != nil {
			return err
		}
		for _, name := range []string{"a", "b"} {
			if _, err := w.nodes.Kill(name); err != nil {
				return err
			}
		}
		return w.whole(ctx, time.Now())
	})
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
