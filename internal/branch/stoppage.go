package branch

import (
	"time"

	"gamed/internal/part"
	"gamed/internal/sched"
)

// Each branch has its own play clock, and closes a round by it. So an island that gets a question late has the full time. A follower whose
// clock is stopped reports that once per beat. Its parent's clock then stops too, and on the lead the game learns of it.

// reportTTL is how long a parent considers a follower stopped. The follower may be lost meanwhile.
const reportTTL = 3 * beatInterval

// Stoppage implements part.Room.
func (r *Room) Stoppage(c *part.Context, s part.Stoppage) {
	if r.isLeadOfRoomTree() {
		if r.innerCaps.WatchesStoppages {
			r.runGameHandler(c, func() { r.inner.Stoppage(c, s) })
		}
		r.flushToPeers(c)
		return
	}
	r.IsStopped = !s.IsOver
	r.queueReportToParent(c, report{})
	r.flushToPeers(c)
}

// HoldsClock implements part.Room: a follower's clock is stopped, or a sum waits for one that is unresponsive.
func (r *Room) HoldsClock() bool { return r.IsHeld || r.inner.HoldsClock() }

func (r *Room) updateClockHold(c *part.Context) {
	isHeld := false
	for _, p := range sched.Range(r.Followers) {
		isHeld = isHeld || p.isCounted() && p.StoppedUntil.After(c.At)
	}
	if isHeld != r.IsHeld {
		r.IsHeld = isHeld
		c.Changed()
	}
}

// noteClockState records what a follower's report says of its clock.
func (p *peer) noteClockState(now time.Time, m *report) {
	p.StoppedUntil = time.Time{}
	if m.IsStopped {
		p.StoppedUntil = now.Add(reportTTL)
	}
}
