package loadtest

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"gamed/loadtest/measure"
)

// Default times of the scenarios bank, chat and roam.
const (
	playTime    = 15 * time.Second
	settleLimit = 60 * time.Second
)

// stage contains what the scenarios bank, chat and roam have in common. Its fields do not change.
type stage struct {
	nodes    *Nodes // nil: the nodes belong to somebody else
	addrs    []string
	duration time.Duration
	settle   time.Duration
	trouble  func(context.Context) error // nil: nothing is done to the nodes
	seed     uint64
	load     Load

	began   time.Time
	playing time.Time // when the players began to act
	run     string    // part of all names in this run, so that two runs do not meet
	meter   *measure.Meter
}

// newStage replaces missing options by their defaults.
func newStage(s stage) (stage, error) {
	if len(s.load.Stages) > 0 {
		s.duration = s.load.Stages.Length()
	}
	if s.duration == 0 {
		s.duration = playTime
	}
	if s.meter = s.load.Meter; s.meter == nil {
		s.meter = measure.NewMeter(nil)
	}
	if s.settle == 0 {
		s.settle = settleLimit
	}
	if s.seed == 0 {
		s.seed = rand.Uint64()
	}
	switch {
	case s.duration < 0 || s.settle < 0:
		return s, errors.New("duration and settle: want no negative ones")
	case s.nodes == nil && len(s.addrs) == 0:
		return s, errors.New("want nodes or addresses to play against")
	}
	if s.nodes != nil {
		s.addrs = s.nodes.Names()
	}
	s.began, s.run = time.Now(), strconv.FormatUint(rand.Uint64(), 36)
	return s, nil
}

// player returns the schedule and the measurements of one of several players. Call it after the players have begun to act.
func (s *stage) player(number uint64, players int, pause time.Duration) *measure.Player {
	random := s.random(1<<41 | number)
	if len(s.load.Stages) == 0 {
		return s.meter.Player(measure.Pauses(pause, random))
	}
	return s.meter.Player(s.load.Stages.Turns(s.playing, players, random))
}

// newLine returns the connections of a new player.
func (s *stage) newLine() *line { return &line{stage: s} }

// random returns a separate random generator for each number.
func (s *stage) random(number uint64) *rand.Rand {
	return rand.New(rand.NewPCG(s.seed+uint64(s.load.generator.first()), number))
}

// mixed returns the addresses in random order.
func mixed(r *rand.Rand, addrs []string) []string {
	out := make([]string, len(addrs))
	for i, n := range r.Perm(len(addrs)) {
		out[i] = addrs[n]
	}
	return out
}

// work is what one player does. When stop is closed, the player begins nothing new. It may finish what it has begun as long as ctx lives.
type work func(ctx context.Context, stop <-chan struct{})

// play runs all players until the time is over and the trouble has ended. Then the players have the time settle to finish, and after
// runs. The error is that of the trouble.
func (s *stage) play(ctx context.Context, players []work, after func(context.Context)) error {
	seen, giveUp := context.WithCancel(ctx) // seen limits how long players may finish what they have begun
	defer giveUp()
	working, stop := s.load.untilStopped(seen)
	defer stop()
	s.load.generator.barrier(ctx)
	defer s.meter.Start()()
	s.playing = time.Now()
	var all sync.WaitGroup
	for _, w := range players {
		all.Go(func() { w(seen, working.Done()) })
	}
	end := s.playing.Add(s.duration)
	var err error
	if s.trouble != nil {
		err = s.trouble(working)
	}
	if working.Err() != nil && ctx.Err() == nil {
		err = nil // the test was ended early, and that ended the trouble
	}
	if err == nil {
		waitUntil(working, end)
	} else {
		giveUp()
	}
	stop()
	defer time.AfterFunc(s.settle, giveUp).Stop()
	all.Wait()
	if err == nil {
		after(seen)
	}
	return err
}

// loginsAtOnce is how many players of a process log in at the same time.
const loginsAtOnce = 64

// each runs do for all values, a limited number in parallel.
func each[T any](all []T, do func(T)) {
	var next atomic.Int64
	var doing sync.WaitGroup
	for range loginsAtOnce {
		doing.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(all)); i = next.Add(1) - 1 {
				do(all[i])
			}
		})
	}
	doing.Wait()
}

// report creates the report of a scenario.
func (s *stage) report(scenario string, players int) *Report {
	r := &Report{Version: ReportVersion, Scenario: scenario, Seed: s.seed, Nodes: len(s.addrs), Players: players}
	if s.nodes != nil {
		_, r.LogErrors = s.nodes.Logs(0)
	}
	return r
}

// died returns the nodes that ended without being killed.
func (s *stage) died() []string {
	if s.nodes == nil {
		return nil
	}
	return s.nodes.Died()
}

// complete adds the verdict and the measurements.
func (s *stage) complete(r *Report, list []Violation) {
	r.judged(list)
	r.Measured(s.meter.Timeline(), s.meter.Waits())
	r.Seconds = time.Since(s.began).Seconds()
	r.Interrupted = closed(s.load.Stop)
}
