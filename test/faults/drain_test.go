//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/testkit/tier"
)

// TestDrain stops a node with 5,000 players. The node must exit within 2 s with exit code 0. Its players must continue on other nodes in
// the same sessions, and no call of any other player may fail. The short form has 200 players, and three nodes.
func TestDrain(t *testing.T) {
	crowd := size(200, 5000)
	timed(t)
	w := run(t, size(3, 5), cluster.NodesOptions{})
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
	defer stop()

	over := make(chan struct{})
	idle := scenario.Site{Nodes: w.nodes, At: []string{"a"}, Players: crowd, Pause: 5 * time.Second, Duration: time.Second,
		Seed: tier.Seed(t),
		InjectFaults: func(ctx context.Context) error {
			defer close(over)
			wait.Sleep(ctx, time.Second) // all players have logged in; they begin to deposit
			w.note("%d players are on a", crowd)
			code, took, err := w.nodes.Terminate("a", time.Minute)
			w.note("a exited with code %d after %v", code, took)
			tier.ReportTime(t, "the drain", took, 2*time.Second)
			if err == nil && code != 0 {
				err = fmt.Errorf("drain: exit code %d after %v, want 0", code, took)
			}
			return errors.Join(err, w.whole(ctx, time.Now()))
		}}

	var moved *report.Report
	var err error
	var draining sync.WaitGroup
	draining.Go(func() { moved, err = scenario.PlayBank(ctx, idle, 0) })
	elsewhere := w.site(size(40, 100), 200*time.Millisecond, until(over))
	elsewhere.At = without(w.nodes.Names(), "a")
	others, err2 := scenario.PlayBank(ctx, elsewhere, 0)
	draining.Wait()

	if err = errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}

	for _, r := range []*report.Report{moved, others} {
		if !r.OK || len(r.Codes) != 1 || r.Deposits.Sessions != int64(r.Players) {
			t.Errorf("want no violations, failed calls or disrupted sessions; report = %+v, deposits = %+v", *r, *r.Deposits)
		}
	}

	if n := others.Deposits.Connects; n != int64(others.Players) {
		t.Errorf("of %d players on other nodes %d reconnected, want 0", others.Players, n-int64(others.Players))
	}
	t.Logf("calls elsewhere: %v", others.Answer)
}

// TestRollingRestart restarts all five nodes, one after the other. Players may notice nothing but resumes.
// Clients prefer the newer half of the nodes. So they are moved at most twice if the oldest node is restarted first, and otherwise up to
// three times. Nodes that start at once have no known order, so these start one by one.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	for kind, args := range map[string][]string{"memory": nil, "files": {"--idle", "1s", "--data-dir", filepath.Join(t.TempDir(), "{node}")}} {
		o := cluster.NodesOptions{Args: append(args, "--new-connections-per-address", "off")}
		t.Run(kind, func(t *testing.T) { restartInTurn(t, build(t, 5, 0, o)) })
	}
}

func restartInTurn(t *testing.T, w *world) {
	bank := w.under(workload{savers: size(80, 200), pause: 200 * time.Millisecond, calm: true}, func(ctx context.Context) error {
		for _, name := range w.nodes.Names() {
			code, took, err := w.nodes.Terminate(name, time.Minute)
			w.note("%s exited with code %d after %v", name, code, took)
			if err != nil || code != 0 {
				return errors.Join(err, fmt.Errorf("restart %s: exit code %d", name, code))
			}
			at := time.Now()
			if err := errors.Join(w.nodes.Start(ctx, name, cluster.StartOptions{}), w.whole(ctx, at)); err != nil {
				return err
			}
		}
		return nil
	})
	if len(bank.Codes) != 1 {
		t.Errorf("reply codes = %v, want only ok", bank.Codes)
	}

	times := map[int64]int{}
	for _, s := range bank.Savers {
		times[s.Connects-1]++
	}

	t.Logf("players by number of reconnects: %v", times)
	if often := int64(2); slices.ContainsFunc(bank.Savers, func(s *check.SaverRecord) bool { return s.Connects-1 > often }) {
		t.Errorf("players were moved more than %d times", often)
	}
}

// TestMoves_DoNotStallCalls moves partitions: a node joins, and another one is drained. Players whose connections stay must not wait for
// any call longer than 100 ms.
func TestMoves_DoNotStallCalls(t *testing.T) {
	tier.Require(t, tier.Full)
	w := alone(t, 4, 1, cluster.NodesOptions{})
	type window struct {
		what     string
		from, to time.Time
	}
	var windows []window
	r, err := scenario.PlayBank(t.Context(), scenario.Site{Nodes: w.nodes, At: []string{"a", "b", "c"},
		Players: 150, Pause: 50 * time.Millisecond, Duration: time.Second, Seed: tier.Seed(t),
		InjectFaults: func(ctx context.Context) error {
			wait.Sleep(ctx, 2*time.Second) // all players log in at the same time, which takes longer than any move
			for _, c := range []struct {
				what string
				do   func() error
			}{
				{"nothing", func() error { return nil }},
				{"join", func() error { return w.nodes.Start(ctx, "e", cluster.StartOptions{}) }},
				{"drain", func() error {
					_, _, err := w.nodes.Terminate("d", time.Minute)
					return err
				}},
			} {
				from := time.Now()
				if err := c.do(); err != nil {
					return err
				}
				wait.Sleep(ctx, 2*time.Second) // do not poll the nodes meanwhile: that costs them more than the move does
				windows = append(windows, window{c.what, from, time.Now()})
				if err := w.whole(ctx, from); err != nil {
					return err
				}
			}
			return nil
		}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	if !r.OK || len(r.Codes) != 1 || r.Deposits.Connects != int64(r.Players) {
		t.Errorf("want no violations, failed calls or disrupted sessions; report = %+v, deposits = %+v", *r, *r.Deposits)
	}

	for _, win := range windows {
		p99, longest := longestCalls(r, win.from, win.to)
		t.Logf("%s: the longest call of each player: p99 %v, max %v", win.what, p99, longest)
		if win.what != "nothing" {
			tier.ReportTime(t, win.what+": the longest call", longest, 100*time.Millisecond)
		}
	}
}
