//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestManyEntities fills the memory of three nodes with 150,000 accounts. Then one node is killed and another one is drained, while 300
// players make deposits. The limits are those for an idle machine.
func TestManyEntities(t *testing.T) {
	tier.Require(t, tier.Full)
	w := run(t, 3, cluster.NodesOptions{})
	var logins errgroup.Group
	logins.SetLimit(64)

	for i := range 150_000 {
		logins.Go(func() error {
			c, err := client.Dial(t.Context(), cluster.HostNames(3)[i%3:][:1],
				client.Options{Name: fmt.Sprint("idle", i), Dialer: w.nodes.Dial})
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = c.Call(t.Context(), "bank:", "deposit", part.NewMap().Int("amount", 1))
			return err
		})
	}

	if err := logins.Wait(); err != nil {
		t.Fatal(err)
	}

	var at []time.Time
	var drained time.Duration
	r, err := scenario.PlayBank(t.Context(), scenario.Site{Nodes: w.nodes, At: []string{"a"}, Players: 300,
		Pause: 100 * time.Millisecond, Seed: tier.Seed(t),
		InjectFaults: func(ctx context.Context) error {
			wait.Sleep(ctx, 2*time.Second)
			for _, do := range []func() error{
				func() error { _, err := w.nodes.Kill("b"); return err },
				func() error { return w.nodes.Start(ctx, "b", cluster.StartOptions{}) },
				func() (err error) { _, drained, err = w.nodes.Terminate("c", time.Minute); return err },
			} {
				at = append(at, time.Now())
				if err := errors.Join(do(), w.whole(ctx, at[len(at)-1])); err != nil {
					return err
				}
			}
			at = append(at, time.Now())
			return nil
		}}, 0)

	testkit.Exact(t, r, err)
	for i, what := range []string{"kill", "join", "drain"} {
		p99, longest := longestCalls(r, at[i], at[i+1])
		tier.ReportTime(t, what+": p99 of each player's longest call", p99, time.Second)
		tier.ReportTime(t, what+": the longest call", longest, 5*time.Second)
	}
	tier.ReportTime(t, "the drain", drained, 5*time.Second)
}

// longestCalls takes each player's longest call in an interval, and returns the 99th percentile and the maximum.
func longestCalls(r *report.Report, from, to time.Time) (p99, longest time.Duration) {
	var stalls []time.Duration
	for _, s := range r.Savers {
		stalls = append(stalls, longestDeposit(s, from, to))
	}
	slices.Sort(stalls)
	return stalls[len(stalls)*99/100], slices.Max(stalls)
}
