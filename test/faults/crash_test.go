//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/shard"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestKill kills one of five nodes with 500 players, five times: Raft's leader, or another node. Its players must be served again within
// 0.3 s at p99, and accounts must stay exact. The short form kills the leader of three nodes once.
func TestKill(t *testing.T) {
	timed(t)
	t.Run("the leader", func(t *testing.T) { killOften(t, true) })
	t.Run("another node", func(t *testing.T) {
		tier.Require(t, tier.Full)
		killOften(t, false)
	})
}

func killOften(t *testing.T, isLeader bool) {
	w := alone(t, size(3, 5), 0, cluster.NodesOptions{})
	players := 100
	kills := 1
	if tier.IsFull() {
		players = 500
		kills = 5
	}

	type kill struct {
		at     time.Time
		before cluster.NodeView
		node   string
	}

	var killed []kill
	r, err := scenario.PlayBank(t.Context(), w.site(players, slow, func(ctx context.Context) error {
		for i := range kills {
			wait.Sleep(ctx, time.Second)
			k := kill{before: w.nodes.FetchViews(ctx, "a")[0]}
			k.node = k.before.Leader
			if !isLeader {
				k.node = without(w.nodes.Names(), k.node)[i%4]
			}
			var err error
			k.at, err = w.nodes.Kill(k.node)
			killed = append(killed, k)
			wait.Sleep(ctx, 2*time.Second)
			if err = errors.Join(err, k.before.Err, w.powerOn(k.node)); err != nil {
				return err
			}
		}
		return nil
	}), 0)

	testkit.Exact(t, r, err)
	var waits []time.Duration
	for _, k := range killed {
		for _, s := range r.Savers { // the players of other nodes must not improve the percentile
			if k.before.Owner[shard.PartitionOf(playerKey(s.Name))] == k.node || nodeAt(s, k.at) == k.node {
				waits = append(waits, longestDeposit(s, k.at, k.at.Add(time.Second)))
			}
		}
	}

	slices.Sort(waits)
	p99 := waits[len(waits)*99/100]
	t.Logf("the longest call of %d players after a kill: p99 %v, max %v", len(waits), p99, slices.Max(waits))
	tier.ReportTime(t, "p99 of the longest call after a kill", p99, 300*time.Millisecond)
}

// TestTwoCopies_SurviveTwoKills kills two of five nodes at the same moment, under load. They are the owner and one copy of many
// accounts. With --copies 2 every account must stay exact.
func TestTwoCopies_SurviveTwoKills(t *testing.T) {
	queue(t)
	w := run(t, 5, cluster.NodesOptions{Args: []string{"--copies", "2"}})
	w.under(workload{savers: 60, pause: 100 * time.Millisecond, silent: true}, func(ctx context.Context) error {
		// Pause both first. Otherwise the second one could replicate to a new copy before it is killed.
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

// TestRestart_AllNodes kills all nodes and starts them again at the same moment. They must be one cluster within 5 s.
func TestRestart_AllNodes(t *testing.T) {
	count := size(3, 5)
	w := build(t, count, 0, cluster.NodesOptions{AtOnce: true, Args: []string{"--expect", fmt.Sprint(count)}})
	names := w.nodes.Names()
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

	_, err := w.nodes.Await(ctx, testkit.Deadline(fullLimit), cluster.CheckSameTable, names...)
	took := time.Since(at)
	if err != nil {
		t.Errorf("the nodes do not agree on a table %v after the start: %v", took, err)
	}

	tier.ReportTime(t, "one table after the start", took, 5*time.Second)
	if err := w.whole(ctx, at); err != nil {
		t.Error(err)
	}

}

// nodeAt returns the node that gave the player its last reply before a time.
func nodeAt(s *check.SaverRecord, then time.Time) (node string) {
	for _, d := range s.Deposits {
		if d.Done.Before(then) {
			node = d.Node
		}
	}
	return node
}

// longestDeposit returns the longest time that a deposit took, of those that were running between two times.
func longestDeposit(s *check.SaverRecord, from, to time.Time) (longest time.Duration) {
	for _, d := range s.Deposits {
		if d.Done.After(from) && d.Sent.Before(to) {
			longest = max(longest, d.Done.Sub(d.Sent))
		}
	}
	return longest
}
