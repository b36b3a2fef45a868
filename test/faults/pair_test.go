package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/client"
	internal "gamed/internal/cluster"
	"gamed/internal/entity/part"
	"gamed/loadtest/cluster"
	"gamed/loadtest/cluster/netlab"
	"gamed/protocol"
)

// TestOwnerAndBackupDieTogether kills two nodes at the same moment, with nothing on disk. State that only these two had is lost; all
// other players lose nothing. What comes next depends on what the others can know:
//
//   - Only the processes died: they are certainly gone. Their players start again with nothing, and an event says how much was lost.
//   - The machines are silent: they may come back. Their players get unavailable until an operator gives up both nodes.
func TestOwnerAndBackupDieTogether(t *testing.T) {
	t.Parallel()
	t.Run("processes", func(t *testing.T) { pairDies(t, false) })
	t.Run("machines", func(t *testing.T) { pairDies(t, true) })
}

func pairDies(t *testing.T, machines bool) {
	const players = 60
	w := build(t, 5, 0, cluster.NodesOptions{})
	ctx, stop := context.WithTimeout(t.Context(), 90*time.Second)
	defer stop()
	var names, both []string
	dead := ""
	for i := range players {
		names = append(names, fmt.Sprintf("pair-%d", i))
	}
	each := func(do func(name string) error) {
		t.Helper()
		errs := make([]error, players)
		var all sync.WaitGroup
		for i, name := range names {
			all.Go(func() { errs[i] = do(name) })
		}
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	each(func(name string) error {
		balance, err := w.once(ctx, name, "deposit", part.NewMap().Int("amount", 7))
		if err == nil && balance != 7 {
			err = fmt.Errorf("%s has %d after the first deposit of 7", name, balance)
		}
		return err
	})
	if _, err := w.nodes.Await(ctx, fullLimit, func(sights []cluster.Sight) error {
		for _, s := range sights {
			if s.Err != nil || !s.Full {
				return errors.Join(s.Err, fmt.Errorf("%s has not heard that every copy has everything", s.Node))
			}
		}
		return nil
	}, w.nodes.Names()...); err != nil {
		t.Fatal(err)
	}
	on := map[string][]string{} // players by the two nodes that have their state
	for _, name := range names {
		owner, copyNode, err := w.nodes.Locate(ctx, "player/"+name)
		if err != nil {
			t.Fatal(err)
		}
		if pair := min(owner, copyNode) + max(owner, copyNode); pair[0] > 'b' { // a and b must survive
			if on[pair] = append(on[pair], name); len(on[pair]) > len(both) {
				dead, both = pair, on[pair]
			}
		}
	}
	if len(both) == 0 {
		t.Fatalf("no two of c, d, e have a player between them: %v", on)
	}
	if machines { // nothing answers any more, not even with "connection refused"
		if err := w.lab.Cut(netlab.Split(strings.Split(dead, ""), slices.DeleteFunc(w.nodes.Names(), func(name string) bool {
			return strings.Contains(dead, name)
		}))...); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range dead {
		if _, err := w.nodes.Kill(string(name)); err != nil {
			t.Fatal(err)
		}
	}
	rest := w.nodes.Alive()
	w.note("%s are killed; they had %d of %d players between them", dead, len(both), players)
	lost := 0
	if _, err := w.nodes.Await(ctx, 10*time.Second, func(sights []cluster.Sight) error {
		for _, s := range sights {
			switch lost = 0; {
			case s.Err != nil:
				return s.Err
			case slices.ContainsFunc(s.Owner, func(owner string) bool { return owner != "" && strings.Contains(dead, owner) }):
				return fmt.Errorf("%s has a table with a dead owner", s.Node)
			case machines && !s.Degraded:
				return fmt.Errorf("%s does not say that it is degraded", s.Node)
			}
			for _, owner := range s.Owner {
				if owner == "" {
					lost++
				}
			}
		}
		if machines != (lost > 0) {
			return fmt.Errorf("%d partitions have no owner", lost)
		}
		return nil
	}, rest...); err != nil {
		t.Fatal(err)
	}
	w.note("%d partitions wait for somebody to come back", lost)
	each(func(name string) error {
		balance, err := w.once(ctx, name, "balance", nil)
		code, _ := client.CodeOf(err)
		switch pair := slices.Contains(both, name); {
		case !pair && (err != nil || balance != 7):
			return fmt.Errorf("%s, of whom a copy is left, has %d: %w", name, balance, err)
		case pair && machines && code != protocol.CodeUnavailable:
			return fmt.Errorf("%s, of whom nothing is here, has %d: %w", name, balance, err)
		case pair && !machines && (err != nil || balance != 0):
			return fmt.Errorf("%s, of whom nothing is left, has %d: %w", name, balance, err)
		}
		return nil
	})
	for _, name := range dead {
		w.must(w.await(func() error { return w.nodes.Forget(ctx, "a", string(name)) })) // gossip takes some seconds to declare a node dead
	}
	if err := w.nodes.Whole(ctx, fullLimit); err != nil {
		t.Fatal(err)
	}
	w.note("%s are given up", dead)
	w.undegraded()
	each(func(name string) error {
		want := int64(7)
		if slices.Contains(both, name) {
			want = 0
		}
		balance, err := w.once(ctx, name, "balance", nil)
		if err != nil || balance != want {
			return fmt.Errorf("%s has %d, want %d: %w", name, balance, want, err)
		}
		return nil
	})
	events, err := w.nodes.Events(ctx, "a") // a made the new table, so it has the event
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(events, func(e cluster.Event) bool { return e.Kind == internal.EventLost || e.Kind == internal.EventPartial }) {
		t.Errorf("no event tells of what is lost: %v", events)
	}
}

// once logs a player in at some node, calls the bank once and ends the session. It returns the balance.
func (w *world) once(ctx context.Context, name, event string, payload any) (balance int64, err error) {
	c, err := client.Dial(ctx, w.nodes.Alive(), client.Options{Name: name, DialTimeout: 8 * time.Second, CallTimeout: 8 * time.Second,
		Dialer: w.nodes.Dial, BackoffMax: 500 * time.Millisecond})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	return balanceOf(c.Call(ctx, "bank:", event, payload))
}
