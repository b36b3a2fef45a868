package faults

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"gamed/loadtest/cluster"
	"gamed/loadtest/cluster/netlab"
)

var (
	minutes = flag.Float64("minutes", 0, "how long TestSoak runs; 0: not at all, but with -faults.all for one minute")
	policy  = flag.String("policy", "available", "of TestSoak's nodes: available or quorum")
)

// TestSoak breaks a cluster of five nodes again and again, while players deposit and talk. It makes two faults at a time, of
// kill, silence, split, dead link, drain and join. Nothing may be lost, doubled or reordered, and after each pair the cluster must be whole again
// in time. The test prints a timeline while it runs.
func TestSoak(t *testing.T) {
	if *minutes == 0 && *full {
		*minutes = 1
	}
	if *minutes == 0 {
		t.Skip("only with -minutes N or -faults.all")
	}
	w := build(t, 5, 2, cluster.NodesOptions{Args: []string{"--policy", *policy, "--expect", "5"}})
	w.note("seed: -faults.seed=%d -policy=%s", *seed, *policy)
	s := &soak{world: w, random: random(t, 0), done: map[string]int{}, forks: *policy == "available"}
	lasting := time.Duration(*minutes * float64(time.Minute))
	w.under(load{savers: 60, pause: slow, forks: s.forks}, func(ctx context.Context) error {
		for end := time.Now().Add(lasting); time.Now().Before(end); {
			if err := s.step(ctx); err != nil {
				return err
			}
			if !cluster.Sleep(ctx, s.some(time.Second, 4*time.Second)) {
				return ctx.Err()
			}
		}
		return nil
	})
	w.note("done: %v", s.done)
}

// soak is one run of TestSoak.
type soak struct {
	*world
	random *rand.Rand
	forks  bool // both sides of a split serve players
	done   map[string]int
}

// some returns a random duration between two.
func (s *soak) some(from, to time.Duration) time.Duration {
	return from + time.Duration(s.random.Int64N(int64(to-from)))
}

// fault begins with the first node of names. It returns the function that ends it.
type fault func(ctx context.Context, names []string) (end func() error, err error)

// step makes two faults within 5 s, ends both, and waits until the cluster is whole again.
func (s *soak) step(ctx context.Context) error {
	faults := map[string]fault{"kill": s.kill, "silence": s.silence, "split": s.splits, "dead link": s.deadLink, "drain": s.drain, "join": s.join}
	kinds, names := slices.Sorted(maps.Keys(faults)), s.nodes.Alive()
	s.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	pair := [2]string{kinds[s.random.IntN(len(kinds))], kinds[s.random.IntN(len(kinds))]}
	gap := s.some(0, 5*time.Second)
	switch pair { // a node that has just lost its copy has the only one for a moment, and must not be killed then
	case [2]string{"kill", "kill"}:
		gap = s.some(2*time.Second, 5*time.Second)
	case [2]string{"silence", "kill"}, [2]string{"split", "kill"}:
		gap = s.some(0, time.Second)
	}
	if s.forks { // also a node that wakes up alone may serve for a moment
		s.open = time.Now()
	}
	var ends []func() error
	for i, kind := range pair {
		if pair == [2]string{"kill", "kill"} && i == 1 {
			if err := s.nodes.Whole(ctx, fullLimit); err != nil {
				return err
			}
		}
		s.done[kind]++
		s.note("%s %s", kind, names[i])
		end, err := faults[kind](ctx, slices.Concat(names[i:], names[:i]))
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
		ends = append(ends, end)
		cluster.Sleep(ctx, gap)
		gap = s.some(0, 8*time.Second)
	}
	first := make(chan error, 1) // at the same time, because a drain may have to wait for the end of the other fault
	go func() { first <- ends[0]() }()
	if err := errors.Join(ends[1](), <-first, s.whole(ctx, time.Now()), s.heal(ctx)); err != nil {
		return err
	}
	for _, joined := range slices.DeleteFunc(s.nodes.Alive(), func(name string) bool { return name < "f" }) {
		if err := errors.Join(s.terminate(joined), s.whole(ctx, time.Now())); err != nil {
			return err
		}
	}
	s.undegraded()
	if died := s.nodes.Died(); len(died) > 0 {
		return fmt.Errorf("%v: %v", pair, died)
	}
	return nil
}

func (s *soak) kill(ctx context.Context, names []string) (func() error, error) {
	_, err := s.nodes.Kill(names[0])
	return func() error { return s.nodes.Start(ctx, names[0], cluster.Extra{}) }, err
}

func (s *soak) silence(_ context.Context, names []string) (func() error, error) {
	return func() error { return s.nodes.Thaw(names[0]) }, s.nodes.Freeze(names[0])
}

func (s *soak) terminate(name string) error {
	code, took, err := s.nodes.Terminate(name, time.Minute)
	if err != nil || code != 0 {
		return errors.Join(err, fmt.Errorf("%s ended with exit code %d after %v", name, code, took))
	}
	return nil
}

func (s *soak) drain(ctx context.Context, names []string) (func() error, error) {
	ended := make(chan error, 1)
	go func() { ended <- s.terminate(names[0]) }()
	return func() error { return errors.Join(<-ended, s.nodes.Start(ctx, names[0], cluster.Extra{})) }, nil
}

// join starts one more node. step drains it when the cluster is whole again.
func (s *soak) join(ctx context.Context, _ []string) (func() error, error) {
	name := "f"
	if slices.Contains(s.nodes.Alive(), name) {
		name = "g"
	}
	return func() error { return nil }, s.nodes.Start(ctx, name, cluster.Extra{})
}

// splits cuts the cluster into two or three sides. Some splits are so short that the nodes do not notice them.
func (s *soak) splits(_ context.Context, names []string) (func() error, error) {
	s.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	at := 1 + s.random.IntN(len(names)-1)
	groups := [][]string{append(names[at:], "f", "g"), names[:at]}
	if at > 1 && s.random.IntN(4) == 0 {
		groups = append(groups[:1], names[:1], names[1:at])
	}
	return s.lab.Heal, s.split(false, groups...)
}

// deadLink breaks one link, in one direction or in both.
func (s *soak) deadLink(_ context.Context, names []string) (func() error, error) {
	return s.lab.Heal, s.lab.Cut(netlab.Link(names[0], names[1+s.random.IntN(4)], netlab.All)[:1+s.random.IntN(2)]...)
}
