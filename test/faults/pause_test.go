//go:build integration

package faults

import (
	"context"
	"testing"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit/tier"
)

// TestPause pauses a process. After a second it continues as if nothing had happened. After a longer pause other nodes have replaced it,
// and it must not acknowledge anything when it wakes up.
func TestPause(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		lasts  time.Duration
		policy string
		always bool
	}{
		{"1 s", time.Second, "quorum", false},
		{"8 s", 8 * time.Second, "quorum", true},
		{"8 s available", 8 * time.Second, "available", false},
		{"60 s", time.Minute, "quorum", false},
		{"60 s available", time.Minute, "available", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			if !c.always {
				tier.Require(t, tier.Full)
			}

			w := build(t, 3, 0, cluster.NodesOptions{Args: []string{"--policy", c.policy, "--expect", "3"}})
			var before, after []cluster.NodeView
			w.under(workload{savers: 40, pause: slow}, func(ctx context.Context) error {
				before = w.nodes.FetchViews(ctx, "a")
				if err := w.nodes.Freeze("b"); err != nil {
					return err
				}
				w.note("b is paused")
				wait.Sleep(ctx, c.lasts)
				if err := w.nodes.Thaw("b"); err != nil {
					return err
				}
				at := time.Now()
				w.note("b is resumed")
				err := w.whole(ctx, at)
				after = w.nodes.FetchViews(ctx, "a")
				return err
			})

			if same := before[0].Hash == after[0].Hash; same != (c.lasts <= time.Second) {
				t.Errorf("table unchanged after the pause = %v, want %v", same, !same)
			}
		})
	}
}
