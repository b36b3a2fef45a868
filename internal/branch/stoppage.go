package branch

import (
	"time"

	"gamed/internal/part"
	"gamed/internal/sched"
)

// Each branch room has its own play clock, which stops during an outage, and closes a round by it. So a remote cluster that gets a question
// late still has the full time. A follower room whose clock is stopped reports that to its parent every second. The parent's clock then
// stops too, and in the lead room, the root of the tree, the game learns of it.

// reportTTL is how long a parent room considers a follower's clock stopped after a report. The report expires because the follower may be
// lost before it can report that its clock runs again.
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

// HoldsClock implements part.Room. This room's play clock stops while that of a follower room is stopped, or while a sum waits for an
// unresponsive follower.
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
