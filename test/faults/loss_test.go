//go:build integration

package faults

import (
	"context"
	"testing"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/cluster/netlab"
	"gamed/internal/testkit/tier"
)

// TestLoss drops a tenth of the packets in all directions. No node may be declared dead, and no partition may move. Accounts must stay
// exact, and rooms must stay exact and in order. TestSimHeavyLoss in internal/cluster drops a third.
func TestLoss(t *testing.T) {
	const percent = 10
	w := build(t, size(3, 5), 0, cluster.NodesOptions{})
	var changes []change
	w.under(workload{savers: 40, pause: slow}, func(ctx context.Context) error {
		stop := w.watch(ctx, "a")
		var hosts [][]string
		for _, name := range w.nodes.Names() {
			hosts = append(hosts, []string{name})
		}

		cuts := netlab.Split(hosts...)
		for i := range cuts {
			cuts[i].Percent = percent
		}
		if err := w.lab.Cut(cuts...); err != nil {
			return err
		}

		w.note("%d percent of the packets are lost", percent)
		wait.Sleep(ctx, size(8*time.Second, time.Minute))
		changes = stop()
		return w.heal(ctx)
	})

	often := most(movesBetweenNodes(changes), 10*time.Second)
	w.note("%d changes of owners; those of one partition in 10 s: %v", len(changes), often)
	mustStay := tier.IsFull() // on a busy machine the delays add to those of TCP
	if mustStay && len(changes) > 0 || len(often) > 2 {
		t.Errorf("too many owner changes in 10 s: %v", often)
	}
}
