package faults

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"gamed/loadtest/cluster"
	"gamed/loadtest/cluster/netlab"
)

// slow is the pause between a player's deposits in tests that mostly wait.
const slow = 300 * time.Millisecond

// TestLongSplit splits three nodes while 300 players make ten deposits a second each. Afterwards every account must be exact.
func TestLongSplit(t *testing.T) {
	inFull(t)
	for _, lasting := range []time.Duration{10 * time.Second, 2 * time.Minute, 10 * time.Minute} {
		t.Run(lasting.String(), func(t *testing.T) {
			w := alone(t, 3, 0, cluster.NodesOptions{})
			w.under(load{savers: 300, pause: 100 * time.Millisecond, forks: true, calm: true, silent: true}, func(ctx context.Context) error {
				err := w.split(true, []string{"a", "b"}, []string{"c"})
				cluster.Sleep(ctx, lasting)
				return errors.Join(err, w.heal(ctx))
			})
		})
	}
}

// TestSplit cuts two nodes off from three. With policy available both sides serve players and say that they are degraded. After the heal
// the accounts contain the deposits that either side acknowledged. With policy quorum the two stop and the three continue, so no answers
// ever contradict each other.
func TestSplit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		groups [][]string
		long   time.Duration
	}{
		{"three and two", [][]string{{"a", "b", "c"}, {"d", "e"}}, 15 * time.Second},
		{"two and three", [][]string{{"a", "b"}, {"c", "d", "e"}}, 15 * time.Second},
	} {
		for _, policy := range []string{"available", "quorum"} {
			t.Run(policy+" "+c.name, func(t *testing.T) {
				if c.name != "three and two" {
					inFull(t)
				}
				splitOnce(t, policy, length(8*time.Second, c.long), c.groups...)
			})
		}
	}
}

// TestThreeSides cuts a cluster into three sides. After the heal they merge one after the other.
func TestThreeSides(t *testing.T) {
	inFull(t)
	for _, policy := range []string{"available", "quorum"} {
		t.Run(policy, func(t *testing.T) {
			splitOnce(t, policy, 15*time.Second, []string{"a", "b"}, []string{"c", "d"}, []string{"e"})
		})
	}
}

func splitOnce(t *testing.T, policy string, lasting time.Duration, groups ...[]string) {
	w := build(t, 5, 0, cluster.NodesOptions{Args: []string{"--policy", policy, "--expect", "5"}})
	forks := policy == "available"
	w.under(load{savers: 40, pause: slow, forks: forks}, func(ctx context.Context) error {
		if err := w.split(forks, groups...); err != nil {
			return err
		}
		at := time.Now()
		var errs []error
		for _, g := range groups {
			serves := forks || len(g) >= 3
			errs = append(errs, w.side(ctx, g, serves, forks))
		}
		cluster.Sleep(ctx, lasting-time.Since(at))
		return errors.Join(append(errs, w.heal(ctx))...)
	})
	if policy == "available" {
		w.undegraded()
	}
}

// side checks one side of a split, after the time that the nodes may need to notice the split.
func (w *world) side(ctx context.Context, names []string, serves, degraded bool) error {
	at := time.Now()
	took, err := w.nodes.Await(ctx, 8*time.Second, func(sights []cluster.Sight) error {
		for _, s := range sights {
			switch {
			case s.Err != nil:
				return s.Err
			case serves && s.Ready != "":
				return fmt.Errorf("node %s does not serve: %s", s.Node, s.Ready)
			case !serves && s.Ready == "":
				return fmt.Errorf("node %s goes on serving", s.Node)
			case serves && s.Hash != sights[0].Hash:
				return fmt.Errorf("nodes %s and %s have different tables", sights[0].Node, s.Node)
			case serves && len(s.Linked) > len(names):
				return fmt.Errorf("node %s has not noticed the split", s.Node)
			case degraded && !s.Degraded:
				return fmt.Errorf("node %s does not say that it is degraded", s.Node)
			}
		}
		return nil
	}, names...)
	if err != nil {
		return err
	}
	w.note("side %v: serves %v, found out %v after the split (asked for %v)", names, serves, time.Since(at), took)
	return nil
}

// undegraded waits until no node says that it is degraded.
func (w *world) undegraded() {
	_, err := w.nodes.Await(w.t.Context(), fullLimit, func(sights []cluster.Sight) error {
		for _, s := range sights {
			if s.Err != nil || s.Degraded {
				return errors.Join(s.Err, fmt.Errorf("node %s still says that it is degraded", s.Node))
			}
		}
		return nil
	}, w.nodes.Alive()...)
	if err != nil {
		w.t.Error(err)
	}
}

// TestCuts breaks only some links. Nothing may be lost, and partitions must not move to and fro between owners. If a third node
// reaches both ends of the broken link, no partition moves, all players are served, and gamed check names the detour.
func TestCuts(t *testing.T) {
	t.Parallel()
	names := cluster.HostNames(5)
	alone := [][]string{{"e"}, names[:4]}
	for name, cuts := range map[string][]netlab.Cut{
		"one way out":     {{From: "e", To: "a"}, {From: "e", To: "b"}, {From: "e", To: "c"}, {From: "e", To: "d"}},
		"one way in":      {{From: "a", To: "e"}, {From: "b", To: "e"}, {From: "c", To: "e"}, {From: "d", To: "e"}},
		"one way of one":  {{From: "b", To: "c"}},
		"one link":        netlab.Link("b", "c", netlab.All),
		"no UDP":          netlab.Between(netlab.UDP, alone...),
		"no UDP anywhere": netlab.Between(netlab.UDP, []string{"a"}, []string{"b"}, []string{"c"}, []string{"d"}, []string{"e"}),
		"no TCP":          netlab.Between(netlab.TCP, alone...),
	} {
		t.Run(name, func(t *testing.T) {
			if name != "one link" {
				inFull(t)
			}
			w := build(t, 5, 0, cluster.NodesOptions{})
			var changes []change
			detour := name == "one link" || name == "one way of one"
			w.under(load{savers: 40, pause: slow, forks: !detour}, func(ctx context.Context) error {
				stop := w.watch(ctx, "a")
				if !detour {
					w.mu.Lock()
					w.open = time.Now()
					w.mu.Unlock()
				}
				err := w.lab.Cut(cuts...)
				w.note("cut %s", name)
				if detour {
					err = errors.Join(err, w.servedOverDetour(ctx), w.lab.Heal(), w.awaitDetour(ctx, false))
				} else {
					cluster.Sleep(ctx, 20*time.Second)
				}
				changes = stop()
				return errors.Join(err, w.heal(ctx))
			})
			often := most(changes, 10*time.Second)
			w.note("%d changes of owners; those of one partition in 10 s: %v", len(changes), often)
			if len(often) > 2 || detour && len(changes) > 0 { // one move to the copy, and one to restore the balance
				t.Errorf("owners flap: %v", often)
			}
		})
	}
}

// TestFlap breaks and repairs a link again and again. A partition may move at most once in ten seconds.
func TestFlap(t *testing.T) {
	inFull(t)
	w := build(t, 5, 0, cluster.NodesOptions{})
	var changes []change
	w.under(load{savers: 40, pause: slow, forks: true}, func(ctx context.Context) error {
		stop := w.watch(ctx, "a")
		w.mu.Lock()
		w.open = time.Now()
		w.mu.Unlock()
		var errs []error
		r := random(t, 0)
		for end := time.Now().Add(40 * time.Second); time.Now().Before(end) && ctx.Err() == nil; {
			errs = append(errs, w.lab.Cut(netlab.Link("b", "c", netlab.All)...))
			cluster.Sleep(ctx, 500*time.Millisecond+time.Duration(r.Int64N(int64(3*time.Second))))
			errs = append(errs, w.lab.Heal())
			cluster.Sleep(ctx, 500*time.Millisecond+time.Duration(r.Int64N(int64(2*time.Second))))
		}
		changes = stop()
		return errors.Join(append(errs, w.heal(ctx))...)
	})
	often := most(changes, 10*time.Second)
	w.note("%d changes of owners; those of one partition in 10 s: %v", len(changes), often)
	if len(often) > 1 {
		t.Errorf("owners flap: %v", often)
	}
}
