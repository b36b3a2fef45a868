package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
)

const (
	setupTimeout          = 2 * time.Minute
	setupTimeoutPerPlayer = 10 * time.Millisecond
	// abandonAfter is how long a run waits for a Play whose context has ended.
	abandonAfter = 5 * time.Second
	// maxCheckNames bounds the rows of a report, in case that a scenario puts an id into the names of its checks.
	maxCheckNames = 200
)

// run is a scenario while the players of this process play it.
type run struct {
	scenario Scenario
	crowd    *crowd.Crowd
	ctx      context.Context         // shared by all players
	abort    context.CancelCauseFunc // cancels ctx
	logins   chan struct{}           // semaphore for the logins outside the turns

	inSetup, inTurns, running sync.WaitGroup // count the players in each phase
	playing                   atomic.Int64   // players whose Play has begun
	returned                  atomic.Int64   // … has returned
	failed                    atomic.Int64   // … has returned an error
	unfinished                atomic.Int64   // … has failed before its final checks, or is stuck
	leftEarly                 atomic.Int64   // … has left its loop during the stages
	hasLoops                  atomic.Bool    // a player has called Turns
	calls                     callTracker
	roomsInDoubt              sync.Map // the topics with an id to which a call has failed that the server may have executed

	started   chan struct{}   // closed when the stages begin; the two fields below are set before
	finishing context.Context // ends when the last turn has taken too long
	stop      <-chan struct{} // closed when no further turn may begin
	over      chan struct{}   // closed when all players have had their last turn

	mu             sync.Mutex // guards the fields below
	findings       check.Findings
	streamFindings check.Findings // see judgeStreams
	doubtfulPushes int64
	unreplayed     int64
	checks         map[string]*report.Check
	expectations   []report.Expectation
}

// phase is a part of a run. See the package comment.
type phase uint8

const (
	inSetup phase = iota
	inStages
	inFinalChecks
)

func (r *run) phase() phase {
	switch {
	case wait.IsClosed(r.over):
		return inFinalChecks
	case wait.IsClosed(r.started):
		return inStages
	}
	return inSetup
}

// callTracker lets a run wait for calls that outlive Play, such as those of a callback. It is safe for concurrent use.
type callTracker struct {
	mu       sync.RWMutex // guards isClosed
	isClosed bool
	open     sync.WaitGroup
}

// begin reports whether a call that begins now counts. If so, call open.Done when its outcome is recorded.
func (t *callTracker) begin() (isCounted bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if !t.isClosed {
		t.open.Add(1)
	}
	return !t.isClosed
}

// close stops counting new calls. They would only fail because the run logs their players out.
func (t *callTracker) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isClosed = true
}

// errNoGame aborts a run, because calls to a game that the server does not have would test nothing.
var errNoGame = errors.New("the server has no game")

// Run plays the scenario in this process. It is exported for the load command, and is not for other modules. The argument site names the
// cluster, the number of players and the stages of the load. An error means that the test could not run. Test failures are in the report.
func (s Scenario) Run(ctx context.Context, site crowd.Site) (*report.Report, error) {
	c, err := crowd.New(ctx, site, "player")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Name, err)
	}

	r := &run{scenario: s, crowd: c, logins: make(chan struct{}, crowd.MaxConcurrentLogins), started: make(chan struct{}),
		over: make(chan struct{}), checks: map[string]*report.Check{}}
	r.ctx, r.abort = context.WithCancelCause(ctx)
	players := r.newPlayers()
	defer crowd.ForEachParallel(players, (*Player).logout)

	err = r.playPhases(players)
	if cause := context.Cause(r.ctx); errors.Is(cause, errNoGame) {
		err = cause
	}

	if err != nil {
		r.endPlayers(players)
		return nil, fmt.Errorf("%s: %w", s.Name, err)
	}

	for _, p := range players {
		p.checkStreams()
	}
	return r.buildReport(), nil
}

func (r *run) newPlayers() (players []*Player) {
	for _, v := range r.crowd.All {
		players = append(players, &Player{
			Name: v.Name, Number: r.crowd.FirstPlayer() + v.Number, Random: r.crowd.NewRandom(1<<43 | uint64(v.Number)),
			Role: r.crowd.Role, run: r, virtual: v, meter: r.crowd.Meter.NewPlayer(), castSlots: make(chan struct{}, maxOpenCasts),
			leaveSetup: sync.OnceFunc(r.inSetup.Done), leaveTurns: sync.OnceFunc(r.inTurns.Done),
		})
	}
	return players
}

// playPhases leads the players through the setup, the turns and the final checks.
func (r *run) playPhases(players []*Player) error {
	if !r.scenario.MeasuresArrivals {
		for _, p := range players {
			r.startPlayer(p)
		}
	}

	limit := setupTimeout + time.Duration(r.crowd.TotalPlayers())*setupTimeoutPerPlayer
	if !awaitGroup(r.ctx, &r.inSetup, limit) {
		return cmp.Or(r.ctx.Err(), fmt.Errorf("after %v, not all players have called Turns, which ends their setup: "+
			"check that no player's setup waits for something that another does only in its Player.Turns loop", limit))
	}
	if r.failed.Load() == int64(len(players)) && !r.crowd.IsGenerator() { // no player is left for the stages and the faults
		r.crowd.Duration = 0
		r.crowd.InjectFaults = nil
	}

	return r.crowd.PlayStages(r.ctx, func(finishing context.Context, stop <-chan struct{}) {
		r.finishing = finishing
		r.stop = stop
		close(r.started)
		if r.scenario.MeasuresArrivals {
			r.startPlayersOnSchedule(players)
		}

		<-stop
		if !awaitGroup(r.ctx, &r.inTurns, crowd.FinishTimeout+abandonAfter) {
			r.addViolation(check.Stalled, "a turn did not return after its context was canceled")
		}
	}, func() {
		r.awaitFinalChecks()
		r.endPlayers(players)
	})
}

// startPlayersOnSchedule starts one player after the other, each when it is due.
func (r *run) startPlayersOnSchedule(players []*Player) {
	schedule := r.crowd.NewCallSchedule(0, 1)
	for _, p := range players {
		due, ok := p.meter.Next(r.finishing, r.stop, schedule)
		if !ok {
			return
		}
		p.arrival = &turn{due: due}
		r.startPlayer(p)
	}
}

// awaitFinalChecks ends the loops of all players, and waits until their functions have returned.
func (r *run) awaitFinalChecks() {
	close(r.over)
	if !awaitGroup(r.ctx, &r.running, crowd.FinishTimeout) {
		stuck := r.playing.Load() - r.returned.Load()
		r.unfinished.Add(stuck)
		r.addViolation(check.Stalled, "%d players had not finished %v after the last turn", stuck, crowd.FinishTimeout)
		return
	}

	r.calls.close()
	if !awaitGroup(r.ctx, &r.calls.open, crowd.FinishTimeout) {
		r.addViolation(check.Stalled, "calls were still open %v after all players had finished", crowd.FinishTimeout)
	}
}

// endPlayers cancels what the players are still doing. A call that has never ended fails now, and counts with the time that it was open.
func (r *run) endPlayers(players []*Player) {
	r.calls.close()
	r.abort(nil)
	if !awaitGroup(context.Background(), &r.calls.open, abandonAfter) { // a call may have a context of its own
		crowd.ForEachParallel(players, (*Player).logout)
		awaitGroup(context.Background(), &r.calls.open, abandonAfter)
	}
	awaitGroup(context.Background(), &r.running, abandonAfter)
}

func (r *run) startPlayer(p *Player) {
	ctx := r.ctx
	r.playing.Add(1)
	r.inSetup.Add(1)
	r.inTurns.Add(1)
	r.running.Go(func() {
		err := r.playCatchingPanic(ctx, p)
		r.returned.Add(1)
		if _, isReported := errors.AsType[reportedError](err); err != nil && !isReported {
			p.reportReturnedError(err)
		}

		if err != nil {
			r.failed.Add(1)
		}
		if _, hasVerified := errors.AsType[verifyError](err); err != nil && !hasVerified && r.phase() != inFinalChecks {
			r.unfinished.Add(1)
		}

		p.awaitCasts()
		p.leaveSetup()
		p.leaveTurns()
		if err == nil && p.awaitSignal(ctx, r.over) {
			r.checkSession(ctx, p)
		}
	})
}

func (r *run) playCatchingPanic(ctx context.Context, p *Player) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	return r.scenario.Play(ctx, p)
}

// checkSession checks that a player is still served, and in the same session.
func (r *run) checkSession(ctx context.Context, p *Player) {
	c := p.Client()
	if c == nil {
		return
	}

	_, wasSentAway := errors.AsType[*client.GoawayError](c.Err())
	if wait.IsClosed(c.Done()) && !wasSentAway {
		return // the scenario has ended the client
	}

	if err := crowd.CheckServed(ctx, c); err != nil {
		p.Fail(string(check.CallUnanswered), "at the end: %v", err)
	}
	if n := c.Stats().Sessions; n > 1 && !r.scenario.MayLoseSessions {
		p.Fail(string(check.SessionLost), "had %d sessions", n)
	}
}

func (r *run) addViolation(kind check.Kind, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.findings.Add(kind, format, args...)
}

// countCheck adds the outcome of a check, and returns the name that it has in the report.
func (r *run) countCheck(outcome report.Check) string {
	r.mu.Lock()
	defer r.mu.Unlock()

	name := outcome.Name
	if r.checks[name] == nil && len(r.checks) >= maxCheckNames {
		name = "others"
	}
	if r.checks[name] == nil {
		r.checks[name] = &report.Check{Name: name}
	}

	sum := r.checks[name]
	sum.Passed += outcome.Passed
	sum.Failed += outcome.Failed
	sum.Unknown += outcome.Unknown
	return name
}

func (r *run) buildReport() *report.Report {
	r.mu.Lock()
	defer r.mu.Unlock()

	result := r.crowd.BuildReport(r.scenario.Name, r.findings.List()...)
	result.Players = int(r.playing.Load()) // with MeasuresArrivals, the stages may have fewer arrivals than there are players
	result.Unfinished = r.unfinished.Load()
	result.LeftEarly = r.leftEarly.Load()
	result.HasTurns = r.hasLoops.Load() && r.crowd.Load.Stages.HasCalls()
	r.judgeStreams(result)
	result.Expectations = r.expectations
	for _, c := range r.checks {
		result.AddChecks(*c)
	}
	return result
}

// awaitGroup reports whether the group was done before the limit and before the end of ctx.
func awaitGroup(ctx context.Context, group *sync.WaitGroup, limit time.Duration) bool {
	done := make(chan struct{})
	go func() {
		group.Wait()
		close(done)
	}()

	select {
	case <-done:
		return true
	case <-time.After(limit):
	case <-ctx.Done():
	}
	return false
}
