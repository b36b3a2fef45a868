//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/cluster/netlab"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestSoak breaks a cluster of five nodes repeatedly, two faults at a time, while players deposit, withdraw, transfer and talk. Under
// quorum the accounts must be linearizable. Under available every durable command must count once. After each pair of faults the cluster
// must be healthy again in time, without an operator. The test prints a timeline while it runs.
//
// Each restart is a power cut that drops what was not synced. With files, bits flip on one disk at a time, and syncs become slow.
// With any store, single nodes lose packets or get too little CPU.
//
// The full tier adds the cases "shows", which have timers, store outages and the previous release, and look for leaks. See [showSoak].
//
// With GAMED_MINUTES it runs for that many minutes, and has a case for every store. make soak selects some of them. When one case fails,
// the others end too.
func TestSoak(t *testing.T) {
	var old, next string
	if tier.IsFull() { // before t.Parallel, so that the compiler does not slow down the nodes of other tests
		const root = "../.."
		old = testkit.BuildAlarmServer(t, root, testkit.PredecessorSource(t, root))
		next = testkit.BuildAlarmServer(t, root, root)
	}
	t.Parallel()

	kinds := []string{"files", "postgres"}
	length := size(20*time.Second, time.Minute)
	if tier.SoakTime() > 0 {
		kinds, length = append(kinds, "memory", "both"), tier.SoakTime()
	}

	isOver := func(began time.Time) bool { return time.Since(began) >= length || t.Failed() }

	if tier.IsFull() {
		t.Run("shows new postgres", func(t *testing.T) { soakShows(t, "postgres", next, next, isOver) })
		t.Run("shows mixed files", func(t *testing.T) { soakShows(t, "files", old, next, isOver) })
	}
	if tier.IsFull() && tier.SoakTime() > 0 {
		t.Run("shows new files", func(t *testing.T) { soakShows(t, "files", next, next, isOver) })
		t.Run("shows mixed postgres", func(t *testing.T) { soakShows(t, "postgres", old, next, isOver) })
	}

	for _, policy := range []string{"quorum", "available"} {
		for _, kind := range kinds {
			t.Run(policy+" "+kind, func(t *testing.T) {
				alwaysOnly(t, policy+" "+kind, "quorum files", "available postgres")
				s := &soak{stored: withDisks(t, kind, 5, 1, "--policy", policy), kind: kind, isOver: isOver, random: random(t, 0),
					done: map[string]int{}, slowSpells: map[string]int{}}
				s.note("seed %d", tier.Seed(t))
				s.under(workload{savers: 40, pause: slow}, s.run)
				s.note("done: %v", s.done)
			})
		}
	}
}

// soak is one cluster of TestSoak. Its nodes are a to e; f joins only temporarily.
type soak struct {
	*stored
	kind   string
	isOver func(began time.Time) bool
	random *rand.Rand
	done   map[string]int

	slowSpells map[string]int // by node: how often it has been slowed down

	// What the current pair of faults has left to undo.
	members  []string
	paused   []string
	draining []string
	drains   *errgroup.Group
	slowed   map[string]func() // by node: the function that removes the slowdown
	flipped  struct{ node, file string }
}

// fault is something that the soak does to nodes. names has the running nodes that no other fault has hit, in random order.
type fault struct {
	name string
	do   func(ctx context.Context, names []string) error
}

// faults returns the faults that gamed promises to survive. isFirst means that the cluster is healthy. Otherwise an owner may have lost
// its copy and acknowledge alone, and then its state must not be destroyed.
func (s *soak) faults(isFirst bool) []fault {
	list := []fault{
		{"pause", s.pause}, {"drain", s.drain}, {"join", s.join}, {"dead link", s.deadLink},
		{"split by silence", s.splits("silence")}, {"split by reset", s.splits("reset")},
		{"packet loss", s.losePackets}, {"starved CPU", s.starveCPU},
	}
	if isFirst {
		list = append(list, fault{"restart of one without its disk", s.replace})
	}
	if isFirst && s.kind == "files" {
		list = append(list, fault{"restart of one with a flipped bit", s.damage})
	}
	if s.kind == "files" {
		list = append(list, fault{"slow syncs", s.slowDown})
	}
	if s.kind != "memory" {
		list = append(list, fault{"restart of one", s.restarts(1)}, fault{"restart of two", s.restarts(2)},
			fault{"restart of all", s.restarts(6)}) // as a second fault it leaves the node of the first one behind
	}
	return list
}

// some returns a random duration in [from, to).
func (s *soak) some(from, to time.Duration) time.Duration {
	return from + time.Duration(s.random.Int64N(int64(to-from)))
}

func (s *soak) run(ctx context.Context) error {
	for began := time.Now(); !s.isOver(began); {
		if err := errors.Join(s.breakTwice(ctx), s.repair(ctx)); err != nil {
			return err
		}
		if err := s.wake(); err != nil {
			return err
		}
		wait.Sleep(ctx, s.some(time.Second, 4*time.Second))
	}
	return ctx.Err()
}

// openingFaults are the first pairs of a soak, if its store supports them. Promises cite TestSoak for these faults, so even a short run
// must inject them.
var openingFaults = []string{"pause", "split by silence", "restart of one with a flipped bit", "slow syncs", "packet loss", "starved CPU"}

// breakTwice injects two faults, and lets each last for up to 8 s.
func (s *soak) breakTwice(ctx context.Context) error {
	s.members = cluster.HostNames(5)
	s.paused = nil
	s.draining = nil
	s.drains = &errgroup.Group{}
	s.slowed = map[string]func(){}
	s.flipped.node = ""

	for _, isFirst := range []bool{true, false} {
		names := without(s.nodes.Alive(), s.draining...)
		if len(names) == 0 {
			break
		}

		s.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		list := s.faults(isFirst)
		f := list[s.random.IntN(len(list))]
		if len(s.done) < len(openingFaults) {
			if i := slices.IndexFunc(list, func(f fault) bool { return f.name == openingFaults[len(s.done)] }); i >= 0 {
				f = list[i]
			}
		}

		s.done[f.name]++
		s.note("%s, beginning with %s", f.name, names[0])
		if s.isAvailable || !isFirst && strings.HasPrefix(f.name, "restart") {
			s.mayLose()
		}
		if err := f.do(ctx, names); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		wait.Sleep(ctx, s.some(0, 8*time.Second))
	}
	return nil
}

// repair undoes all faults, and waits until the cluster is healthy again.
func (s *soak) repair(ctx context.Context) error {
	s.note("repair")
	err := s.lab.Cut()
	for _, name := range s.paused {
		err = errors.Join(err, s.nodes.Thaw(name))
	}
	for _, restore := range s.slowed {
		restore()
	}
	if s.flipped.node != "" {
		err = errors.Join(err, s.startDamaged(s.flipped.node, s.flipped.file))
	}

	// A drain may have to wait for the nodes that were killed.
	err = errors.Join(err, s.nodes.StartAll(ctx, without(s.members, append(s.nodes.Alive(), s.draining...)...)...), s.drains.Wait())
	err = errors.Join(err, s.nodes.StartAll(ctx, without(s.members, s.nodes.Alive()...)...))
	if len(s.slowed) > 0 { // the node can be marked as slow while its health reports cover the slowdown
		wait.Sleep(ctx, healthWindow)
		probation := recoveryTime
		for name := range s.slowed {
			probation = max(probation, recoveryTime<<min(s.slowSpells[name], 4)) // each relapse doubles it
			s.slowSpells[name]++
		}
		_, failed := s.nodes.Await(ctx, probation+testkit.Deadline(fullLimit), checkNotDegraded, s.nodes.Alive()...)
		err = errors.Join(err, failed)
	}
	if err = errors.Join(err, s.whole(ctx, time.Now()), s.awaitCompleteDisks()); err != nil {
		return err
	}
	if slices.Contains(s.members, "f") {
		err = errors.Join(s.decommission("f"), s.loseDisks("f"), s.whole(ctx, time.Now()))
	}

	s.undegraded()
	if died := s.nodes.UnexpectedExits(); len(died) > 0 {
		return fmt.Errorf("nodes exited unexpectedly: %v", died)
	}
	return err
}

func (s *soak) restarts(count int) func(context.Context, []string) error {
	return func(_ context.Context, names []string) error {
		if count > 1 {
			s.mayLose()
		}
		return s.cutPower(names[:min(count, len(names))]...)
	}
}

func (s *soak) replace(_ context.Context, names []string) error {
	return errors.Join(s.cutPower(names[0]), s.loseDisks(names[0]))
}

func (s *soak) damage(_ context.Context, names []string) (err error) {
	if err = s.cutPower(names[0]); err != nil {
		return err
	}
	s.flipped.node = names[0]
	s.flipped.file, err = s.flipBit(s.random, names[0])
	return err
}

func (s *soak) slowDown(_ context.Context, names []string) error {
	if s.slowed[names[0]] != nil {
		return nil
	}
	restore, err := s.slowDownSyncs(names[0], s.some(100*time.Millisecond, 3*time.Second))
	if err == nil {
		s.slowed[names[0]] = restore
	}
	return err
}

// losePackets and starveCPU last long enough for the others to take over the node's partitions.
func (s *soak) losePackets(ctx context.Context, names []string) error {
	if s.slowed[names[0]] == nil {
		s.slowed[names[0]] = func() {} // repair removes all cuts
	}
	err := s.cut(lossyLinks(names[0], s.members)...)
	wait.Sleep(ctx, healthWindow)
	return err
}

func (s *soak) starveCPU(ctx context.Context, names []string) error {
	if s.slowed[names[0]] != nil {
		return nil
	}
	restore, err := s.starve(names[0])
	if err == nil {
		s.slowed[names[0]] = restore
		wait.Sleep(ctx, healthWindow)
	}
	return err
}

func (s *soak) pause(_ context.Context, names []string) error {
	s.paused = append(s.paused, names[0])
	return s.nodes.Freeze(names[0])
}

func (s *soak) drain(_ context.Context, names []string) error {
	s.draining = append(s.draining, names[0])
	s.drains.Go(func() error { return s.terminate(names[0]) })
	return nil
}

func (s *soak) join(ctx context.Context, _ []string) error {
	if slices.Contains(s.members, "f") {
		return nil
	}
	s.members = append(s.members, "f")
	return s.nodes.Start(ctx, "f", cluster.StartOptions{})
}

// splits cuts the cluster into two or three sides. Some network partitions are so short that the nodes do not notice them.
func (s *soak) splits(how string) func(context.Context, []string) error {
	return func(_ context.Context, names []string) error {
		at := min(1+s.random.IntN(3), len(names))
		groups := [][]string{names[:at], without(s.lab.Hosts(), names[:at]...)}
		if at > 1 && s.random.IntN(4) == 0 {
			groups = [][]string{names[:1], names[1:at], groups[1]}
		}
		return s.split(how, groups...)
	}
}

// deadLink breaks one link, in one direction or in both.
func (s *soak) deadLink(_ context.Context, names []string) error {
	other := without(s.members, names[0])[s.random.IntN(4)]
	return s.cut(netlab.Link(names[0], other, netlab.All)[:1+s.random.IntN(2)]...)
}
