//go:build integration

package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/cluster/consensus"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// TestKill_OwnerAndCopy kills two of five nodes at the same moment, with --copies 1. All other players lose nothing. The accounts
// that only these two had are never silently empty:
//
//   - A database has them.
//   - Otherwise they are unavailable. They begin empty after gamed node forget of both nodes or, without a store, when both are replaced.
func TestKill_OwnerAndCopy(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"files forgotten", "memory forgotten", "memory replaced", "postgres read"} {
		t.Run(name, func(t *testing.T) {
			alwaysOnly(t, name, "files forgotten", "postgres read")
			kind, end, _ := strings.Cut(name, " ")
			pairDies(t, kind, end)
		})
	}
}

func pairDies(t *testing.T, kind, end string) {
	s := withStore(t, kind, 5, 0, "--copies", "1")
	s.must(s.wake())
	holders := func(i int) []string {
		owner, copyNode, err := s.nodes.Locate(t.Context(), playerKey(sleeper(i)))
		s.must(err)
		return []string{owner, copyNode}
	}

	dead := holders(0)
	isLost := make([]bool, sleepers)
	for i := range isLost {
		isLost[i] = len(without(holders(i), dead...)) == 0
	}

	// balances checks all accounts. Those that only the pair had must be unavailable, or else empty.
	balances := func(mayWait bool) error {
		var all errgroup.Group
		for i := range sleepers {
			all.Go(func() error {
				has, err := s.once(t.Context(), sleeper(i), "balance", nil)
				code, _ := client.CodeOf(err)
				switch {
				case isLost[i] && mayWait && code == protocol.CodeUnavailable:
				case isLost[i] && !mayWait && has == 0:
					return err
				case isLost[i] || has != 1:
					return fmt.Errorf("%s (lost: %v): unexpected balance %d: %w", sleeper(i), isLost[i], has, err)
				}
				return nil
			})
		}
		return all.Wait()
	}

	s.must(s.cutPower(dead...))
	if end == "read" {
		s.must(s.wake())
		return
	}

	s.must(balances(true))
	via := s.nodes.Alive()[0]
	if !s.nodes.FetchViews(t.Context(), via)[0].Degraded {
		t.Errorf("%s: Degraded = false, want true", via)
	}

	if end == "replaced" {
		s.must(s.nodes.StartAll(t.Context(), dead...))
	} else {
		s.must(s.forget(via, dead[0]))
		if tier.IsFull() {
			s.must(balances(true)) // the other one may still come back
		}
		s.must(s.forget(via, dead[1]))
	}

	s.must(s.whole(t.Context(), time.Now()))
	s.undegraded()
	s.must(balances(false))

	var events []admin.Event
	for _, name := range s.nodes.Alive() {
		some, err := admin.ListEvents.Call(t.Context(), s.nodes.Admin(name), admin.EventsQuery{})
		s.must(err)
		events = append(events, some...)
	}

	if !slices.ContainsFunc(events, func(e admin.Event) bool { return e.Kind == string(consensus.Lost) }) {
		t.Errorf("events = %v, want one that reports the data loss", events)
	}
}

// forget runs gamed node forget, as soon as the cluster has noticed that the node is gone.
func (w *world) forget(via, node string) error {
	return w.await(func() error {
		if out, err := w.nodes.Command(via, "forget", "--yes", node).CombinedOutput(); err != nil {
			return fmt.Errorf("gamed node forget %s: %w: %s", node, err, out)
		}
		return nil
	})
}

// once logs a player in at some node, calls the bank once and ends the session. It returns the balance.
func (w *world) once(ctx context.Context, name, event string, payload any) (balance int64, err error) {
	nodes := w.entrances
	if nodes == nil {
		nodes = w.nodes.Alive()
	}

	c, err := client.Dial(ctx, nodes, client.Options{Name: name, DialTimeout: 8 * time.Second, CallTimeout: 8 * time.Second,
		Dialer: w.nodes.Dial, BackoffMax: 500 * time.Millisecond})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	return balanceOf(c.Call(ctx, "bank:", event, payload))
}
