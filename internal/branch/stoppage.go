package branch

import (
	"time"

	"gamed/internal/part"
	"gamed/internal/sched"
)

// A large show is a tree of rooms whose leaves, the branches, hold the players. Each branch has its own play clock, which stops during an
// outage, and ends the time for answers by that clock. So a remote cluster that gets a question late still has the full time. A room whose
// clock is stopped reports that to its parent every second. The parent's clock then stops too, and at the root of the tree the game learns
// of it.

// reportTTL is how long a parent room considers a child room's play clock stopped after the child has reported that. The report expires
// because the child may be lost before it can report that its clock runs again.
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

// HoldsClock implements part.Room. This room's play clock stops while that of a child room is stopped, or while this room waits for the
// counts of a child that cannot be reached.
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

// noteClockState records whether a child room's report says that its play clock is stopped.
func (p *peer) noteClockState(now time.Time, m *report) {
	p.Returning = m.Returning
	p.GivenUp = m.GivenUp
	p.StoppedUntil = time.Time{}
	if m.IsStopped {
		p.StoppedUntil = now.Add(reportTTL)
	}
}

// subtreeClock is a room's play clock that also counts the displaced members of the rooms below it.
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
