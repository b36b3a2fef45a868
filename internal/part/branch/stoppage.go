package branch

import (
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/part"
)

// Each branch has its own play clock, and closes a round by it. So an island that gets a question late still has the full time. A follower
// whose clock is stopped reports that to its parent every second. The parent's clock then stops too, and in the lead the game learns of it.

// reportTTL is how long a parent room considers a follower's clock stopped after a report. The report expires because the follower may be
// lost before it can report that its clock runs again.
const reportTTL = 3 * beatInterval

// OnStoppage implements part.Room.
func (r *Room) OnStoppage(c *part.Context, s part.Stoppage) {
	if r.isLeadOfRoomTree() {
		if r.innerCaps.WatchesStoppages {
			r.runGameHandler(c, func() { r.inner.OnStoppage(c, s) })
		}
		r.flushToPeers(c)
		return
	}
	r.IsStopped = !s.IsOver
	r.queueReportToParent(c, report{})
	r.flushToPeers(c)
}

// HoldsClock implements part.Room. This room's play clock stops while that of a follower is stopped, or while a sum waits for an
// unresponsive follower.
func (r *Room) HoldsClock() bool { return r.IsHeld || r.inner.HoldsClock() }

// HasBranchMembers implements part.Room.
func (r *Room) HasBranchMembers() bool {
	for _, p := range sched.Range(r.Followers) {
		if p.Members > 0 {
			return true
		}
	}
	return false
}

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
	p.Returning = m.Returning
	p.GivenUp = m.GivenUp
	p.StoppedUntil = time.Time{}
	if m.IsStopped {
		p.StoppedUntil = now.Add(reportTTL)
	}
}

// subtreeClock is a room's play clock that also counts the displaced members of its followers.
type subtreeClock struct {
	part.PlayClock
	room *Room
}

// Displaced implements part.PlayClock.
func (c *subtreeClock) Displaced() part.Displaced {
	sum := c.PlayClock.Displaced()
	for _, p := range sched.Range(c.room.Followers) {
		sum.GivenUp += p.GivenUp
		if p.StoppedUntil.After(c.Now()) {
			sum.Returning += p.Returning
		}
	}
	return sum
}
