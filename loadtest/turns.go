package loadtest

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/report"
)

// Turns is the player's loop. It yields whenever the player is due to act; pass the context to the calls of that turn. The pauses are
// random, and all players together have the rate of --stages. A turn that is late begins at once, and its delay counts as latency.
//
// The loop ends for all players together, see the package comment. A break ends it at once, and the verdict says that the load was lower.
// A player has one loop: a second one panics.
func (p *Player) Turns(ctx context.Context) iter.Seq[context.Context] {
	return func(yield func(context.Context) bool) {
		p.runLoop(ctx, func(ctx context.Context) bool {
			if p.arrival != nil {
				return true
			}

			schedule := p.run.crowd.NewCallSchedule(p.virtual.Number, p.run.crowd.Players)
			for {
				due, ok := p.meter.Next(ctx, p.run.stop, schedule)
				if !ok {
					return true
				}
				if !yield(context.WithValue(ctx, turnKey{}, &turn{due: due})) {
					return false
				}
			}
		})
	}
}

// runLoop calls playTurns when the stages begin. If that returns true, it then waits for the last turns of all other players.
func (p *Player) runLoop(ctx context.Context, playTurns func(context.Context) (isComplete bool)) {
	if p.hasLooped.Swap(true) {
		panic("load: a player can loop over Turns only once")
	}

	p.run.hasLoops.Store(true)
	p.leaveSetup()
	if !p.awaitSignal(ctx, p.run.started) {
		return
	}

	turns, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.run.finishing, cancel)()

	isComplete := playTurns(turns)
	p.awaitCasts()
	p.leaveTurns()
	if isComplete {
		p.awaitSignal(ctx, p.run.over)
	} else if !wait.IsClosed(p.run.stop) {
		p.run.leftEarly.Add(1)
	}
}

// awaitSignal reports whether the channel was closed before the end of ctx.
func (p *Player) awaitSignal(ctx context.Context, signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	case <-ctx.Done():
	case <-p.run.ctx.Done():
	}
	return false
}

// turn is one moment at which a player is due to act. Its methods accept nil, which stands for a call outside the turns.
type turn struct {
	due        time.Time
	isDueTaken atomic.Bool // a call whose latency is measured from due is running, or was answered
}

type turnKey struct{}

func turnOf(ctx context.Context) *turn {
	t, _ := ctx.Value(turnKey{}).(*turn)
	return t
}

// takeDueTime returns the start time for measuring the latency of a call that begins now.
func (t *turn) takeDueTime() time.Time {
	if t == nil || t.isDueTaken.Swap(true) {
		return time.Now()
	}
	return t.due
}

// endCall is called when a call has ended. If the turn's first call has failed, the player is still waiting for a result, so the next call
// is also measured from the turn's due time.
func (t *turn) endCall(began time.Time, code string) {
	if t != nil && began.Equal(t.due) && report.IsError(code) {
		t.isDueTaken.Store(false)
	}
}
