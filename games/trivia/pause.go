package trivia

import (
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// pauseState says whether a show is paused, and why. A pause does not interrupt an open question: it takes effect at that question's
// result.
type pauseState struct {
	IsPaused           bool
	IsPausedByStoppage bool
	IsOverdue          bool `msgpack:",omitempty"` // the question has no result a minute after its planned end
	IsNextDue          bool `msgpack:",omitempty"` // the host has asked for the next question during a ranking or an outage
}

// setByHost pauses or resumes.
func (p *pauseState) setByHost(isPaused bool) {
	p.IsPaused = isPaused
	p.IsPausedByStoppage = false
	p.IsNextDue = false
}

// afterStoppage pauses the show if a server outage was long: the audience may have left, or looked the answer up.
func (p *pauseState) afterStoppage(c *game.RoomContext, stoppage time.Duration) {
	if stoppage > longStoppage {
		p.IsPaused = true
		p.IsPausedByStoppage = true
		p.IsNextDue = false
		c.Cancel("next")
	}
}

func (p *pauseState) beginOverdue() {
	*p = pauseState{IsPaused: true, IsPausedByStoppage: true, IsOverdue: true}
}

func (p *pauseState) endOverdue(c *game.RoomContext) {
	c.Cancel("overdue")
	p.IsOverdue = false
}

// handleStoppage runs when a server outage stops the show's clock, and when the clock resumes. It tells the clients' pages why they are
// waiting.
func (r *room) handleStoppage(c *game.RoomContext, s crowd.Stoppage) {
	if r.Run == 0 {
		return
	}

	r.IsStopped = !s.IsOver
	if r.isRunning() && r.Phase < judging {
		r.pauseState.afterStoppage(c, s.Duration)
		r.broadcastStage(c)
	}
}

// pauseIfOverdue runs when a question has no result a minute after its planned end. The host can then wait, void the question, or exclude
// an unreachable cluster.
func (r *room) pauseIfOverdue(c *game.RoomContext) {
	if r.Phase == asking || r.Phase == ranking {
		r.beginOverdue()
		r.broadcastStage(c)
	}
}

// pauseShow holds the show at the next question result or, if a question is being read, before its choices appear. The clock of an open
// question keeps running: stopping it would let players look the answer up.
func (r *room) pauseShow(c *game.RoomContext, _ game.None) (game.None, error) {
	return r.setPaused(c, true)
}

func (r *room) resumeShow(c *game.RoomContext, _ game.None) (game.None, error) {
	return r.setPaused(c, false)
}

func (r *room) setPaused(c *game.RoomContext, isPaused bool) (none game.None, _ error) {
	if r.Phase == lobby || r.Phase >= judging {
		return none, game.Refuse(protocol.CodeConflict, "no question is being played")
	}
	r.pauseState.setByHost(isPaused)
	c.Cancel("next")
	r.scheduleNextQuestion(c)
	r.broadcastStage(c)
	return none, nil
}
