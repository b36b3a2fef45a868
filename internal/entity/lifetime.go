package entity

import (
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// Anybody can create guests at no cost, so all their state must expire. A guest's player has an expiry time (its "end"), and so does a room
// that only guests have changed. The expiry is not a timer, because each timer takes memory for its alarm.

// Guests configures how a cluster treats guests. Without a TokenTTL, nothing expires.
type Guests struct {
	TokenTTL time.Duration
	IsName   func(player string) bool
}

// LatestExpiry returns a time by which every existing token will have expired. It is rounded up, by an hour for tokens of 30 days, so that
// expiry times rarely change.
func (g *Guests) LatestExpiry(now time.Time) time.Time {
	step := max(g.TokenTTL/720, time.Second)
	return now.Add(g.TokenTTL + step).Truncate(step)
}

// maxTrustedSkew is how far the time of day may differ from cluster time, and still decide alone when the state of guests is deleted. That
// cannot be undone, and one machine whose clock is a year ahead must not delete all guests of its partitions.
const maxTrustedSkew = 24 * time.Hour

// TimeLeft returns how long an entity with this expiry time still lives. Expiry times are times of day, like those of tokens.
func TimeLeft(end, now time.Time, cluster *clock.Clock) time.Duration {
	return end.Sub(now) + max(cluster.Skew(now)-maxTrustedSkew, 0)
}

// EndOf returns the expiry time of a stored entity, or zero if it never expires.
func EndOf(s state.Sections) time.Time {
	c := wire.NewCursor(s[state.ExpirySection])
	if seconds, _ := c.Int(); seconds != 0 {
		return time.Unix(seconds, 0)
	}
	return time.Time{}
}

// HasEnd reports whether the entity has an expiry time, which means that it belongs to guests.
func (r *Runtime) HasEnd() bool { return r.endsAt != 0 }

// LastsUntil reports whether the entity does not expire before the given time.
func (r *Runtime) LastsUntil(at time.Time) bool { return !r.HasEnd() || r.endsAt >= at.Unix() }

// ExtendLife sets or extends the entity's expiry time.
func (r *Runtime) ExtendLife(until time.Time) {
	if until.Unix() > r.endsAt {
		r.endsAt = until.Unix()
		r.recordEnd(&r.local.Change)
	}
}

// ExtendLifeForGuests extends the entity's life until all existing guest tokens have expired.
func (r *Runtime) ExtendLifeForGuests(w *shard.Worker) {
	if r.deps.Guests.TokenTTL > 0 {
		untrustedLag := max(-r.deps.Clock.Skew(w.Now())-maxTrustedSkew, 0)
		r.ExtendLife(r.deps.Guests.LatestExpiry(w.Now().Add(untrustedLag)))
	}
}

// RemoveEnd clears the entity's expiry time.
func (r *Runtime) RemoveEnd() {
	if r.HasEnd() {
		r.endsAt = 0
		r.local.Change.Delete(state.ExpirySection)
	}
}

func (r *Runtime) recordEnd(c *state.Change) {
	if r.HasEnd() {
		c.Put(state.ExpirySection, wire.AppendInt(nil, r.endsAt))
	}
}

// HasEnded reports whether the entity has expired. If its expiry is in the future, HasEnded schedules a wake-up for then.
func (r *Runtime) HasEnded(w *shard.Worker) bool {
	if !r.HasEnd() {
		return false
	}

	left := TimeLeft(time.Unix(r.endsAt, 0), w.Now(), r.deps.Clock)
	if left > 0 {
		w.WakeAt(w.Now().Add(left))
	}
	return left <= 0
}

// ClosePart deletes a part as if its handler had asked for it, so its OnClose runs. A part that is closing already is left alone.
func (r *Runtime) ClosePart(w *shard.Worker, p *Part) {
	if !r.isClosing(p) {
		r.closing = p
		r.CloseIfAsked(w)
	}
}

// sendsForGuests reports whether the messages of a part's handler are caused by guests alone.
func (r *Runtime) sendsForGuests(p *Part) bool {
	m := r.local.Context.Message
	isStatelessRoom := p.isRoom && !p.HasSnapshot
	isCalledByGuests := m != nil && m.IsFromGuests
	return r.HasEnd() || isStatelessRoom && isCalledByGuests
}

func isFromGuests(e *envelope.Envelope) bool {
	return e.Flags.Has(envelope.FlagGuests) || e.Role == part.GuestRole
}
