package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/cluster"
	"gamed/loadtest/report"
	"gamed/loadtest/report/measure"
)

// Times of a scenario: how long players act by default, and how long they may take afterwards to finish what they have begun.
const (
	defaultDuration = 15 * time.Second
	finishTimeout   = 60 * time.Second
)

// Site says where a scenario is played, by how many players, and with which load. It is what all scenarios have in common.
type Site struct {
	Nodes   *cluster.Nodes // the cluster to play on, or
	Addrs   []string       // players' addresses of a cluster that is running already
	At      []string       // nodes that the players try first; default any
	Players int
	Load    Load
	Seed    uint64       // seed of the players' random choices; 0: random
	Logger  *slog.Logger // nil: silent

	// Without stages in Load the players act for Duration (default 15 s), and each pauses after an answer. Pause is the mean.
	Duration, Pause time.Duration

	// Faults is what is done to the nodes while the players play; nil: nothing.
	Faults *cluster.Faults
	// InjectFaults replaces Faults by a function. Players act until it returns. If it returns an error, the scenario ends.
	InjectFaults func(context.Context) error
	// Lossy returns the times in which the faults may cost changes that are not durable: a node was cut off, or all holders died. It is
	// called at the end. nil: there were none.
	Lossy func() []check.Span
}

// FirstPlayer returns how many players the generators before this one have. Add it to a VirtualPlayer's number to get one that no other
// process has.
func (s *Site) FirstPlayer() int {
	if s.Load.generator == nil {
		return 0
	}
	return s.Load.generator.First
}

// crowd is the players of this process in a running scenario.
type crowd struct {
	Site
	all []*VirtualPlayer

	began     time.Time
	playStart time.Time // when the players began to act
	runID     string    // part of all names in this run, so that two runs do not meet
	meter     *measure.Meter
	splits    []check.Span // of Faults
}

// newCrowd checks a site, and replaces what is missing by the defaults.
func newCrowd(s Site) (*crowd, error) {
	switch {
	case s.Players < 1:
		return nil, errors.New("players: want at least 1")
	case s.Duration < 0 || s.Pause < 0:
		return nil, errors.New("duration and pause: want no negative ones")
	case s.Nodes == nil && len(s.Addrs) == 0:
		return nil, errors.New("want nodes or addresses to play against")
	}

	c := &crowd{Site: s, began: time.Now(), runID: strconv.FormatUint(rand.Uint64(), 36)}
	c.Duration = cmp.Or(s.Load.Stages.Length(), s.Duration, defaultDuration)
	c.Seed = cmp.Or(s.Seed, rand.Uint64())
	c.Logger = cmp.Or(s.Logger, slog.New(slog.DiscardHandler))
	c.meter = cmp.Or(s.Load.Meter, measure.NewMeter(nil))

	if s.Nodes != nil {
		c.Addrs = s.Nodes.Addrs()
	}
	if s.Faults != nil {
		c.InjectFaults = func(ctx context.Context) error { return c.runFaults(ctx, func(string, time.Time) {}) }
	}
	if s.Lossy == nil || s.Faults != nil {
		c.Lossy = func() []check.Span { return c.splits }
	}
	return c, nil
}

// newCrowdWithPlayers creates a crowd with its players, whose names begin with namePrefix. It checks that a player can log in at all.
// Otherwise a wrong address would look like a cluster that loses everything.
func newCrowdWithPlayers(ctx context.Context, s Site, namePrefix string) (*crowd, error) {
	c, err := newCrowd(s)
	if err != nil {
		return nil, err
	}
	for i := range c.Players {
		c.all = append(c.all, c.newPlayer(i, namePrefix+"-"+c.runID+"-"+strconv.Itoa(c.FirstPlayer()+i), ""))
	}

	first := c.newPlayer(0, "first-"+c.runID, "")
	o := first.clientOptions()
	o.OnConnect = nil // this login is not measured
	if c.Nodes == nil {
		o.DialTimeout = 3 * time.Second // the user must not wait long to learn of a typing error
	}
	if err := first.login(ctx, o); err != nil {
		return nil, fmt.Errorf("%w to %s: %w", cluster.ErrConnect, strings.Join(c.Addrs, ", "), err)
	}
	return c, first.Close()
}

// runFaults runs the site's faults, or lets the leader run them. onKill is called for each killed node.
func (c *crowd) runFaults(ctx context.Context, onKill func(node string, at time.Time)) (err error) {
	if g := c.Load.generator; g != nil {
		c.splits, err = g.awaitFaults(ctx, onKill)
		return err
	}
	err = c.Faults.Run(ctx, onKill)
	if !c.Faults.SplitAt.IsZero() {
		c.splits = []check.Span{{From: c.Faults.SplitAt, To: c.Faults.RecoveredAt}}
	}
	return err
}

// hasPowerCut reports whether the site's faults kill all holders of some partitions. Only the leader knows the nodes of a generator.
func (c *crowd) hasPowerCut() bool {
	if g := c.Load.generator; g != nil {
		return g.HasPowerCut
	}
	return c.Faults.HasPowerCut(len(c.Addrs))
}

// newCallSchedule returns the schedule and the measurements of one of several players. Call it after the players have begun to act.
// defaultPause is the scenario's default for Site.Pause.
func (c *crowd) newCallSchedule(playerNumber, players int, defaultPause time.Duration) *measure.Player {
	random := c.newRandom(1<<41 | uint64(playerNumber))
	if len(c.Load.Stages) == 0 {
		return c.meter.NewPlayer(measure.PauseSchedule(cmp.Or(c.Pause, defaultPause), random))
	}
	return c.meter.NewPlayer(c.Load.Stages.Schedule(c.playStart, players, random))
}

// newRandom returns a separate random generator for each stream number.
func (c *crowd) newRandom(stream uint64) *rand.Rand {
	return rand.New(rand.NewPCG(c.Seed+uint64(c.FirstPlayer()), stream))
}

// playerTask is what one player does. When stop is closed, the player begins nothing new. It may finish what it has begun as long as ctx
// lives.
type playerTask func(ctx context.Context, stop <-chan struct{})

// runTasks runs all players until the time is over and InjectFaults has returned. Then the players have finishTimeout to finish, and after
// runs. The error is that of InjectFaults.
func (c *crowd) runTasks(ctx context.Context, tasks []playerTask, after func(context.Context)) error {
	finishing, abort := context.WithCancel(ctx) // finishing limits how long players may finish what they have begun
	defer abort()

	working, stop := wait.UntilClosed(finishing, c.Load.Stop)
	defer stop()

	c.Load.generator.waitAtBarrier(ctx)
	defer c.meter.Start()()

	c.playStart = time.Now()
	var all sync.WaitGroup
	for _, w := range tasks {
		all.Go(func() { w(finishing, working.Done()) })
	}

	end := c.playStart.Add(c.Duration)
	var err error
	if c.InjectFaults != nil {
		err = c.InjectFaults(working)
	}
	if working.Err() != nil && ctx.Err() == nil {
		err = nil // the test was ended early, and that ended the faults
	}

	if err == nil {
		wait.Sleep(working, time.Until(end))
	} else {
		abort()
	}

	stop()
	defer time.AfterFunc(finishTimeout, abort).Stop()

	all.Wait()
	if err == nil {
		after(finishing)
	}
	return err
}

// maxConcurrentLogins is how many players of a process log in at the same time.
const maxConcurrentLogins = 64

// forEachParallel runs do for all values, a limited number in parallel.
func forEachParallel[T any](all []T, do func(T)) {
	var next atomic.Int64
	var doing sync.WaitGroup
	for range maxConcurrentLogins {
		doing.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(all)); i = next.Add(1) - 1 {
				do(all[i])
			}
		})
	}
	doing.Wait()
}

// buildReport returns the report with the measurements, and with what the players and the scenario's judge have found.
func (c *crowd) buildReport(scenario string, violations ...check.Violation) *report.Report {
	var found check.Findings
	found.Merge(violations...)
	for _, v := range c.all {
		found.Merge(v.findings.List()...)
	}

	r := &report.Report{Version: report.Version, Scenario: scenario, Seed: c.Seed, Nodes: len(c.Addrs), Players: len(c.all)}
	if c.Nodes != nil {
		_, r.LogErrors = c.Nodes.Logs(0)
		for _, died := range c.Nodes.UnexpectedExits() {
			found.Add(check.NodeDied, "%s", died)
		}
	}

	if c.Faults != nil && c.Faults.Stuck != "" {
		found.Add(check.Stalled, "%s", c.Faults.Stuck)
	}

	r.AddViolations(found.List()...)
	r.AddMeasurements(c.meter.Timeline(), c.meter.FaultWaits())
	r.Seconds = time.Since(c.began).Seconds()
	r.Interrupted = wait.IsClosed(c.Load.Stop)
	return r
}
