//go:build integration

package faults

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
)

// TestSilentMachine pauses a node without closing its connections, as when a machine loses its power. All its players must be served
// elsewhere within 5 s, also those who were connected to it.
func TestSilentMachine(t *testing.T) {
	timed(t)
	w := run(t, 3, cluster.NodesOptions{})
	var players []*client.Client
	for i := range 60 {
		at := []string{"a", "b", "c"}
		if i%2 == 1 { // connected to the node that will be paused
			at = []string{"b", "c", "a"}
		}
		c, err := client.Dial(t.Context(), at, client.Options{Name: fmt.Sprint("silent", i), Dialer: w.nodes.Dial,
			BackoffMax: 200 * time.Millisecond, ConnectTimeout: time.Second, HelloTimeout: 2 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		players = append(players, c)
	}

	if err := w.nodes.Freeze("b"); err != nil {
		t.Fatal(err)
	}

	began := time.Now()
	took := make([]time.Duration, len(players))
	var all sync.WaitGroup
	for i, c := range players {
		all.Go(func() {
			p, err := c.Call(t.Context(), "bank:", "deposit", part.NewMap().Int("amount", 1))
			took[i] = time.Since(began)
			if f := p.Fields(); err != nil || f.Int("balance") != 1 {
				t.Errorf("%s: balance = %d, %v, want 1", c.Player(), f.Int("balance"), err)
			}
		})
	}

	all.Wait()
	slices.Sort(took)
	w.note("served after %v, %v, %v (p50, p90, max)", took[len(took)/2], took[len(took)*9/10], took[len(took)-1])
	tier.ReportTime(t, "the last player is served", took[len(took)-1], 5*time.Second)

	if err := w.nodes.Thaw("b"); err != nil {
		t.Fatal(err)
	}
}

// TestDrain_TwoNodesAtOnce stops two of three nodes at the same moment. Both must exit within seconds with exit code 0. The third node
// must then have every account.
func TestDrain_TwoNodesAtOnce(t *testing.T) {
	queue(t)
	for range size(1, 12) {
		w := run(t, 3, cluster.NodesOptions{})
		check := openAccounts(t, w)
		var both sync.WaitGroup
		for _, name := range []string{"b", "c"} {
			both.Go(func() {
				code, took, err := w.nodes.Terminate(name, time.Minute)
				w.note("%s exited with code %d after %v", name, code, took)
				tier.ReportTime(t, "the drain", took, 8*time.Second)
				if err != nil || code != 0 {
					t.Errorf("%s: exit code = %d after %v, error = %v, want 0 and no error", name, code, took, err)
				}
			})
		}
		both.Wait()
		check()
	}
}

// TestDrain_PeerLosesPower drains one node while another one has just stopped responding permanently. The third node must get every
// account.
func TestDrain_PeerLosesPower(t *testing.T) {
	queue(t)
	w := run(t, 3, cluster.NodesOptions{})
	check := openAccounts(t, w)

	if err := w.nodes.Freeze("b"); err != nil {
		t.Fatal(err)
	}
	if code, took, err := w.nodes.Terminate("c", 20*time.Second); err != nil || code != 0 {
		t.Errorf("c: exit code = %d after %v, error = %v, want 0 and no error", code, took, err)
	}
	if _, err := w.nodes.Kill("b"); err != nil {
		t.Fatal(err)
	}
	check()
}

// openAccounts lets 60 players on node a deposit once. check fails the test if one of these deposits is gone.
func openAccounts(t *testing.T, w *world) (check func()) {
	t.Helper()
	var players []*client.Client
	for i := range 60 {
		c, err := client.Dial(t.Context(), []string{"a"}, client.Options{Name: fmt.Sprint("saver", i), Dialer: w.nodes.Dial})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		if _, err := c.Call(t.Context(), "bank:", "deposit", part.NewMap().Int("amount", 5)); err != nil {
			t.Fatal(err)
		}
		players = append(players, c)
	}

	return func() {
		for _, c := range players {
			p, err := c.Call(t.Context(), "bank:", "balance", nil)
			if f := p.Fields(); err != nil || f.Int("balance") != 5 {
				t.Errorf("%s: balance = %d, %v, want 5", c.Player(), f.Int("balance"), err)
			}
		}
	}
}
