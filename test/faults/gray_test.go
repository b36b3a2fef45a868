//go:build integration

package faults

import (
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster/netlab"
	"gamed/internal/testkit/tier"
)

// TestSlowNode_LatencyRecovers starves one node of CPU time. It measures the p99 of deposits through the healthy nodes, before the fault
// and 30 s after its start. TestSimGray_SlowLeaderHandsOver in test/sim has the other kinds of slowness.
func TestSlowNode_LatencyRecovers(t *testing.T) {
	tier.Require(t, tier.Full)
	s := withStore(t, "files", 3, 0)
	healthy := s.measureDeposits(10 * time.Second)
	restore, err := s.starve("c")
	s.must(err)
	defer restore()

	during := s.measureDeposits(ailingLimit)
	after := s.measureDeposits(10 * time.Second)
	t.Logf("p99 of a deposit: %v when healthy, %v in the first %v, %v afterwards", healthy, during, ailingLimit, after)
	s.must(s.checkOwnsNothing("c", "a"))
	tier.ReportTime(t, "the p99 of a deposit while the fault lasts", after, 3*healthy)
}

// measureDeposits lets 20 players of the nodes a and b deposit for a time, and returns the p99.
func (w *world) measureDeposits(length time.Duration) time.Duration {
	ctx := w.t.Context()
	end := time.Now().Add(length)
	healthy := []string{"a", "b"}
	latencies := make([][]time.Duration, 20)
	var players errgroup.Group
	for i := range latencies {
		players.Go(func() error {
			c, err := client.Dial(ctx, []string{healthy[i%2]}, client.Options{Name: fmt.Sprint("timed-", i), Dialer: w.nodes.Dial})
			if err != nil {
				return err
			}
			defer c.Abort()

			for wait.Sleep(ctx, 100*time.Millisecond) && time.Now().Before(end) {
				began := time.Now()
				if _, err := c.Call(ctx, "bank:", "deposit", map[string]int{"amount": 1}); err != nil {
					return err
				}
				latencies[i] = append(latencies[i], time.Since(began))
			}
			return nil
		})
	}
	w.must(players.Wait())

	all := slices.Concat(latencies...)
	slices.Sort(all)
	return all[len(all)*99/100]
}

// lossyLinks drops a fifth of the packets between one node and the others.
func lossyLinks(node string, all []string) []netlab.Cut {
	cuts := netlab.Split([]string{node}, without(all, node))
	for i := range cuts {
		cuts[i].Percent = 20
	}
	return cuts
}

// starve lets a node's process run for only a quarter of the time, until it exits or restore is called.
func (w *world) starve(node string) (restore func(), err error) {
	const script = `trap 'kill -CONT $0; exit' TERM; while kill -STOP $0; do sleep 0.45; kill -CONT $0; sleep 0.15; done`
	throttle := exec.Command("sh", "-c", script, fmt.Sprint(w.nodes.Process(node).Pid()))
	if err := throttle.Start(); err != nil {
		return nil, err
	}

	restore = sync.OnceFunc(func() {
		_ = throttle.Process.Signal(syscall.SIGTERM) // it has exited already if the node has
		_ = throttle.Wait()
	})
	w.t.Cleanup(restore)
	return restore, nil
}
