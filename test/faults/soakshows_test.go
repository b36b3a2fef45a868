//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/testkit"
)

const (
	survivor     = "a"              // the node that never restarts, because only an old process shows a leak
	showInterval = 20 * time.Second // keeps the load, and the data that shows leave behind, the same on a faster machine
)

// showSoak is a cluster of three nodes that plays one show after the other, each with deposits, timers and one fault. It checks them
// after each show, and looks for leaks. A chat lasts for the whole soak.
//
// Node a runs this build. In a mixed cluster c runs the previous release, and b changes its release at each start.
type showSoak struct {
	*stored
	isOver    func(began time.Time) bool
	random    *rand.Rand
	binaries  map[string][]string  // by node: the binaries that it runs in turn
	starts    map[string]int       // by node
	timers    map[string]time.Time // by player: when its only timer is due
	resources []*resource
}

// soakShows runs a showSoak. old and next come from [testkit.BuildAlarmServer], and are equal unless the cluster is mixed.
func soakShows(t *testing.T, kind, old, next string, isOver func(time.Time) bool) {
	queue(t)
	s := &showSoak{
		stored:   &stored{dir: t.TempDir(), binary: old},
		isOver:   isOver,
		random:   random(t, 0),
		binaries: map[string][]string{survivor: {next}, "b": {next, old}, "c": {old}},
		starts:   map[string]int{},
		timers:   map[string]time.Time{},
	}
	s.start(t, kind, 3, 0, nil)
	s.must(s.restart(t.Context(), survivor))
	s.must(s.whole(t.Context(), time.Now()))
	s.resources = s.listResources()

	chat, err := scenario.PlayChat(t.Context(), s.site(6, 0, s.run), 3, 0)
	testkit.Exact(t, chat, err)
	for _, r := range s.resources {
		if len(r.samples) < growthWindows*minGrowthWindow {
			s.note("the soak was too short to find a growth of %s", r.name)
		}
	}
}

func (s *showSoak) run(ctx context.Context) error {
	for n := 0; !s.isOver(s.began); n++ {
		next := time.Now().Add(showInterval)
		if err := s.playShow(ctx, n); err != nil {
			return fmt.Errorf("show %d: %w", n, err)
		}

		wait.Sleep(ctx, time.Until(next))
		_, err := s.checkTimers(ctx)
		if err = errors.Join(err, s.checkLeaks(ctx)); err != nil {
			return err
		}
		if died := s.nodes.UnexpectedExits(); len(died) > 0 {
			return fmt.Errorf("nodes exited unexpectedly: %v", died)
		}
	}

	for wait.Sleep(ctx, time.Second) {
		waiting, err := s.checkTimers(ctx)
		if err != nil {
			return err
		}
		if waiting == 0 {
			s.note("done: each of %d timers has fired once", len(s.timers))
			break
		}
	}
	return ctx.Err()
}

// playShow plays and checks the nth show. Its fault begins with the first question.
func (s *showSoak) playShow(ctx context.Context, n int) error {
	options := scenario.ShowOptions{
		Kind:      []string{trivia.Points, trivia.Elimination}[s.random.IntN(2)],
		Branches:  []int{0, 4}[s.random.IntN(2)],
		Questions: 2,
		Seconds:   3,
	}
	inject := func(ctx context.Context) error { return s.injectFault(ctx, n) }
	show := func(ctx context.Context) error {
		if err := s.setTimers(ctx); err != nil {
			return err
		}
		return s.checkReport(scenario.PlayShow(ctx, s.site(20, 0, inject), options))
	}
	return s.checkReport(scenario.PlayBank(ctx, s.site(5, time.Second, show), 0))
}

// checkReport prints a report only if it has failed, because an hour has hundreds.
func (s *showSoak) checkReport(r *report.Report, err error) error {
	if err != nil || r.OK {
		return err
	}
	testkit.Exact(s.t, r, nil)
	return errors.New("promises were broken")
}

// injectFault takes the faults in turn, so each window of findGrowth has all of them. It returns when the cluster is healthy again.
func (s *showSoak) injectFault(ctx context.Context, n int) error {
	faults := []func(context.Context, string) error{s.breakStore, s.crash, s.restart, s.isolate}
	if err := faults[n%len(faults)](ctx, []string{"b", "c"}[s.random.IntN(2)]); err != nil {
		return err
	}
	return s.whole(ctx, time.Now())
}

// holdFault lets a fault last for 2 to 10 s, so the nodes notice most faults but not all.
func (s *showSoak) holdFault(ctx context.Context) {
	wait.Sleep(ctx, 2*time.Second+time.Duration(s.random.Int64N(int64(8*time.Second))))
}

// breakStore breaks the files of one node, or the database of all.
func (s *showSoak) breakStore(ctx context.Context, node string) error {
	switch {
	case s.db == nil:
		s.note("the disk of %s is read-only", node)
		err := s.limitFileSize(node, "0")
		s.holdFault(ctx)
		return errors.Join(err, s.limitFileSize(node, "unlimited"))
	case s.random.IntN(2) == 0:
		s.note("the database hangs")
		s.db.Pause(s.t)
		s.holdFault(ctx)
		s.db.Resume(s.t)
	default:
		s.note("the database stops")
		s.db.Stop(s.t)
		s.holdFault(ctx)
		s.db.Start(s.t)
	}
	return nil
}

func (s *showSoak) crash(ctx context.Context, node string) error {
	err := s.cutPower(node)
	s.holdFault(ctx)
	return errors.Join(err, s.startNode(ctx, node))
}

func (s *showSoak) restart(ctx context.Context, node string) error {
	s.note("restart of %s", node)
	return errors.Join(s.terminate(node), s.startNode(ctx, node))
}

func (s *showSoak) isolate(ctx context.Context, node string) error {
	err := s.split("silence", []string{node}, without(s.nodes.Names(), node))
	s.holdFault(ctx)
	return errors.Join(err, s.lab.Cut())
}

// startNode starts a node with its next binary. The survivor's memory limit keeps the cache and the logs of its file store small.
// Otherwise they would fill for hours, like a leak.
func (s *showSoak) startNode(ctx context.Context, node string) error {
	binaries := s.binaries[node]
	options := cluster.StartOptions{Binary: binaries[s.starts[node]%len(binaries)]}
	if node == survivor {
		options.Env = []string{"GOMEMLIMIT=256MiB"}
	}

	s.starts[node]++
	s.note("%s starts; previous release: %t", node, options.Binary != s.binaries[survivor][0])
	return s.nodes.Start(ctx, node, options)
}

// setTimers sets timers that become due during this fault and later ones. Only the last is long enough for its player to be evicted.
func (s *showSoak) setTimers(ctx context.Context) error {
	for _, seconds := range []int{3, 25, 65} {
		player := fmt.Sprint("t", len(s.timers))
		if _, err := s.callAs(ctx, player, "alarm:", "set", map[string]any{"seconds": seconds}); err != nil {
			return fmt.Errorf("set the timer of %s: %w", player, err)
		}
		s.timers[player] = time.Now().Add(time.Duration(seconds) * time.Second)
	}
	return nil
}

// checkTimers returns an error if any timer of the soak has fired twice, or is long overdue. waiting counts those that have yet to fire.
func (s *showSoak) checkTimers(ctx context.Context) (waiting int, err error) {
	var fired struct{ Rings map[string]int }
	reply, err := s.callAs(ctx, "watcher", "rings:", "get", nil)
	if err == nil {
		err = reply.Decode(&fired)
	}
	if err != nil {
		return 0, fmt.Errorf("read the fired timers: %w", err)
	}

	for player, due := range s.timers {
		switch count := fired.Rings[player]; {
		case count == 0 && time.Since(due) < 2*testkit.Timeout:
			waiting++
		case count != 1:
			err = errors.Join(err, fmt.Errorf("the timer of %s, due at %s, has fired %d times, want 1", player, due.Format(clock), count))
		}
	}
	return waiting, err
}

// callAs makes one call in a session of its own, so the player is absent afterwards.
func (s *showSoak) callAs(ctx context.Context, player, topic, event string, payload any) (client.Payload, error) {
	options := client.Options{Name: player, Dialer: s.nodes.Dial, DialTimeout: testkit.Timeout, CallTimeout: testkit.Timeout}
	c, err := client.Dial(ctx, s.nodes.Addrs(), options)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	return c.Call(ctx, topic, event, payload)
}
