package branch

import "gamed/internal/part"

// A hub that is restored from a backup has forgotten the prizes that its islands have paid since. So a head stores the latest payout that
// it has seen outside the game's state, which the hub will overwrite. Each call of its bridges carries that payout to the lead.

// LastPayout implements part.Room.
func (r *Room) LastPayout() part.Payout { return r.inner.LastPayout() }

// LastPayout returns the latest payout that has reached an island.
func (a *Audience) LastPayout() part.Payout { return a.room.IslandPayout }

func (r *Room) recordPayout(c *part.Context, p part.Payout) {
	if p.IsAfter(r.IslandPayout) {
		r.IslandPayout = p
		c.Outcome().FlushFirst = true // the payments will survive a power cut
	}
}
