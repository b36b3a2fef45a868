package room

import (
	"slices"

	"gamed/internal/entity/stoppage"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// In an empty room nobody can lose time to an outage, so the play clock has nothing to measure. The room parks its play timers: they are
// ordinary timers until somebody joins. It then sends no probes, and can be evicted.

// isAttended reports whether any player depends on the play clock. In a round, players who are not members can answer too.
func (r *Entity) isAttended() bool {
	hasRound := r.clock != nil && r.hasOpenRound()
	return r.members.Len() > 0 || hasRound || r.game.Room.HasBranchMembers()
}

func (r *Entity) parkPlayTimers(w *shard.Worker) {
	if !r.hasCountdowns() || !r.clock.StoppedSince().IsZero() || r.isAttended() {
		return
	}

	for _, cd := range slices.Clone(r.clock.Countdowns()) {
		// A countdown whose time is up stays on the clock, because late calls may be waiting for it.
		if left := r.clock.Read(r.clusterTime(w), cd).Left; left > 0 && !cd.HadClosingTime {
			r.removeCountdown(cd.Key)
			r.ParkTimer(w.Now(), cd.Name, left)
		}
	}
}

func (r *Entity) unparkPlayTimers(w *shard.Worker) {
	if r.Timers.Len() == 0 || !r.isAttended() {
		return
	}
	for _, t := range r.UnparkTimers() {
		r.startCountdown(w, stoppage.Key{Name: t.Name}, t.At.Sub(w.Now()))
	}
}

func (c *clockReader) readParked(name string) (_ part.Countdown, ok bool) {
	for _, t := range c.room.Timers.Parked() {
		if due := c.room.deps.Clock.Of(t.At); t.Name == name {
			return part.Countdown{StartedAt: due.Add(-t.Period), Left: due.Sub(c.now)}, true
		}
	}
	return part.Countdown{}, false
}
