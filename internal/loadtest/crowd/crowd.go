// Package crowd runs the players of a load test: their connections, the stages, the faults, and the report. Scenarios are written with
// package loadtest, which is built on this one.
//
// Each player needs a socket, and a process has a file descriptor limit. [Lead] and [Follow] spread a scenario over processes. Every wait
// has a deadline. A scenario that gets stuck ends at that deadline and reports it as a violation.
package crowd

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

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
)

// defaultDuration is how long players act without stages.
const defaultDuration = 15 * time.Second

// FinishTimeout is how long players may take after the stages to finish what they have begun.
const FinishTimeout = 60 * time.Second

// Site says where a scenario is played, by how many players, and with which load. It is what all scenarios have in common.
type Site struct {
	Nodes     *cluster.Nodes // the cluster to play on, or
	Addrs     []string       // players' addresses of a cluster that is running already
	NodeCount int            // how many nodes are behind Addrs; 0: one behind each
	At        []string       // nodes that the players try first; default any
	Players   int
	Names     []string // of the players of all generators; nil: new names, so that two runs do not collide
	Load      Load
	Seed      uint64       // seed of the players' random choices; 0: random
	Logger    *slog.Logger // nil: silent

	// Without stages in Load the players act for Duration (default 15 s), and each pauses after a reply. Pause is the mean (default 1 s).
	Duration, Pause time.Duration

	// Faults are injected while the players play. It may be nil.
	Faults *cluster.Faults
	// InjectFaults replaces Faults by a function. Players act until it returns. If it returns an error, the scenario ends.
	InjectFaults func(context.Context) error
	// Lossy returns the periods in which the faults may lose changes that are not durable: a node was cut off, or all replicas of a partition
	// died. It is called at the end. nil: there were none.
	Lossy func() []check.Span

	Role string // in the tokens that are made for the players; "": none
}

// FirstPlayer returns how many players the load generator processes before this one have. Add it to a VirtualPlayer's number to get a
// number that no other process has.
func (s *Site) FirstPlayer() int {
	if s.Load.generator == nil {
		return 0
	}
	return s.Load.generator.First
}

// Crowd is the players of this process in a running scenario.
type Crowd struct {
	Site
	All       []*VirtualPlayer
	RunID     string // part of all names in this process, so that two runs do not collide
	Meter     *measure.Meter
	PlayStart time.Time // when the stages began

	began  time.Time
	splits []check.Span // the periods in which Faults partitioned the network
}

// newCrowd validates the settings in s, and returns a Crowd with the defaults filled in.
func newCrowd(s Site) (*Crowd, error) {
	switch {
	case s.Players < 1:
		return nil, errors.New("players: want at least 1")
	case s.Duration < 0 || s.Pause < 0:
		return nil, errors.New("duration and pause must not be negative")
	case s.Nodes == nil && len(s.Addrs) == 0:
		return nil, errors.New("the load test has no target: want nodes or addresses to play against")
	}

	c := &Crowd{Site: s, began: time.Now(), RunID: strconv.FormatUint(rand.Uint64(), 36)}
	c.Duration = cmp.Or(s.Load.Stages.Length(), s.Duration, defaultDuration)
	c.Seed = cmp.Or(s.Seed, rand.Uint64())
	c.Logger = cmp.Or(s.Logger, slog.New(slog.DiscardHandler))
	c.Meter = cmp.Or(s.Load.Meter, measure.NewMeter(nil))

	if s.Nodes != nil {
		c.Addrs = s.Nodes.Addrs()
	}
	if s.Faults != nil {
		c.InjectFaults = func(ctx context.Context) error { return c.RunFaults(ctx, func(string, time.Time) {}) }
	}
	if s.Lossy == nil || s.Faults != nil {
		c.Lossy = func() []check.Span { return c.splits }
	}
	return c, nil
}

// New creates a crowd with its players, whose names begin with namePrefix. It checks that a player can log in at all.
// Otherwise a wrong address would look like a cluster that loses everything.
func New(ctx context.Context, s Site, namePrefix string) (*Crowd, error) {
	c, err := newCrowd(s)
	if err != nil {
		return nil, err
	}
	for i := range c.Players {
		name := namePrefix + "-" + c.RunID + "-" + strconv.Itoa(c.FirstPlayer()+i)
		if c.Names != nil {
			name = c.Names[c.FirstPlayer()+i]
		}
		c.All = append(c.All, c.NewPlayer(i, name, c.Role))
	}

	first := c.NewPlayer(0, "first-"+c.RunID, "")
	o := first.ClientOptions()
	o.OnConnect = nil // this login is not measured
	if c.Nodes == nil {
		o.DialTimeout = 3 * time.Second // the user must not wait long to learn of a typo
	}
	if err := first.Login(ctx, o); err != nil {
		return nil, fmt.Errorf("%w to %s: %w", cluster.ErrConnect, strings.Join(c.Addrs, ", "), err)
	}
	return c, first.Close()
}

// RunFaults injects c.Faults. In a generator process, it lets the leader process inject them and waits until they are over. onKill is
// called for each killed node.
func (c *Crowd) RunFaults(ctx context.Context, onKill func(node string, at time.Time)) (err error) {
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

// HasPowerCut reports whether the scheduled faults kill all replicas of some partitions. That depends on the number of nodes, which only
// the leader process knows, so a generator process takes the answer from its job.
func (c *Crowd) HasPowerCut() bool {
	if g := c.Load.generator; g != nil {
		return g.HasPowerCut
	}
	return c.Faults.HasPowerCut(c.countNodes())
}

// TotalPlayers returns the number of players of all generators.
func (c *Crowd) TotalPlayers() int {
	if g := c.Load.generator; g != nil {
		return g.Total
	}
	return c.Players
}

// SharedRunID is like RunID, but all generators have the same.
func (c *Crowd) SharedRunID() string {
	if g := c.Load.generator; g != nil {
		return g.Run
	}
	return c.RunID
}

// IsGenerator reports whether a leader merges this process's report with those of others.
func (c *Crowd) IsGenerator() bool { return c.Load.generator != nil }

// AwaitGenerators waits until all generators have come to the same point, or ctx ends. A process that plays alone does not wait.
func (c *Crowd) AwaitGenerators(ctx context.Context) { c.Load.generator.waitAtBarrier(ctx) }

// NewCallSchedule returns the schedule of one player, out of players in total. Call it after PlayStages has begun.
func (c *Crowd) NewCallSchedule(playerNumber, players int) *measure.Schedule {
	random := c.NewRandom(1<<41 | uint64(playerNumber))
	if len(c.Load.Stages) == 0 {
		return measure.PauseSchedule(cmp.Or(c.Pause, time.Second), random)
	}
	return c.Load.Stages.Schedule(c.PlayStart, players, random)
}

// NewRandom returns a separate random generator for each stream number.
func (c *Crowd) NewRandom(stream uint64) *rand.Rand {
	return rand.New(rand.NewPCG(c.Seed+uint64(c.FirstPlayer()), stream))
}

// PlayStages runs play until c.Duration has passed and InjectFaults has returned. Then it closes stop, and cancels play's ctx FinishTimeout
// later. When play has returned, PlayStages calls after, while c.Meter is still measuring. The error is that of InjectFaults.
func (c *Crowd) PlayStages(ctx context.Context, play func(ctx context.Context, stop <-chan struct{}), after func()) error {
	finishing, abort := context.WithCancel(ctx) // finishing limits how long players may finish what they have begun
	defer abort()

	working, stop := wait.UntilClosed(finishing, c.Load.Stop)
	defer stop()

	c.AwaitGenerators(ctx)
	defer c.Meter.Start()()

	c.PlayStart = time.Now()
	var all sync.WaitGroup
	all.Go(func() { play(finishing, working.Done()) })

	end := c.PlayStart.Add(c.Duration)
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
	defer time.AfterFunc(FinishTimeout, abort).Stop()

	all.Wait()
	if err == nil {
		after()
	}
	return err
}

// MaxConcurrentLogins is how many players of a process log in at the same time.
const MaxConcurrentLogins = 64

// ForEachParallel runs do for all values, a limited number in parallel.
func ForEachParallel[T any](all []T, do func(T)) { ForEachWithLimit(all, MaxConcurrentLogins, do) }

// ForEachWithLimit runs do for all values, at most limit in parallel.
func ForEachWithLimit[T any](all []T, limit int, do func(T)) {
	var next atomic.Int64
	var doing sync.WaitGroup
	for range limit {
		doing.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(all)); i = next.Add(1) - 1 {
				do(all[i])
			}
		})
	}
	doing.Wait()
}

// BuildReport returns the report with the measurements, the violations, and what has gone wrong with the nodes.
func (c *Crowd) BuildReport(scenario string, violations ...check.Violation) *report.Report {
	var found check.Findings
	found.Merge(violations...)

	r := &report.Report{Version: report.Version, Scenario: scenario, Seed: c.Seed, Nodes: c.countNodes(), Players: len(c.All)}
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
	r.AddMeasurements(c.Meter.Timeline(), c.Meter.FaultWaits(), c.Faults.Schedule())
	r.Lossy = c.Lossy()
	r.SetEvents(c.Meter.Events())
	r.Seconds = time.Since(c.began).Seconds()
	r.Interrupted = wait.IsClosed(c.Load.Stop)
	return r
}

func (c *Crowd) countNodes() int { return cmp.Or(c.NodeCount, len(c.Addrs)) }
