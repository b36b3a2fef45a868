package part

import (
	"slices"
	"time"
)

// NetworkAllowance is how long a round stays open beyond the time shown to its players. It covers the network round trip: the push to the
// device, and the answer back.
const NetworkAllowance = 300 * time.Millisecond

// Countdown is the state of a timer or round on the room's play clock.
type Countdown struct {
	StartedAt time.Time     // on the cluster's clock
	Left      time.Duration // remaining play time; negative when it is overdue
	Stoppage  time.Duration // how long the clock has been stopped since StartedAt
}

// PlayClock is a room's clock that stops while a server fault affects the players.
type PlayClock interface {
	// Now returns the time on the cluster's clock. In a branch, Frame.At may be earlier than that.
	Now() time.Time
	// Read returns a countdown as it was before this handler. ok is false if there is none.
	Read(name string, isRound bool) (_ Countdown, ok bool)
	// Displaced counts the members whom outages have disconnected.
	Displaced() Displaced
}

// Displaced counts the members of a room whom outages have disconnected.
type Displaced struct {
	Returning int // the play clock waits for them now
	GivenUp   int // it has stopped waiting for them; a total over the room's life
}

// Stoppage reports that a room's play clock has stopped because of a server fault, or has resumed.
type Stoppage struct {
	IsOver   bool
	Duration time.Duration // so far
}

// AfterPlay (room part) is After on the play clock. The timer fires after d of play time, once the calls received in that time have their
// replies.
func (c *Context) AfterPlay(name string, d time.Duration) {
	c.addEffect(Effect{Kind: EffectPlayTimer, Name: name, After: d})
}

// OpenRound (room part) opens a round of a tally, and runs Collect for it after d on the play clock.
func (c *Context) OpenRound(round string, d time.Duration) {
	c.addEffect(Effect{Kind: EffectOpenRound, Name: round, After: d})
}

// ShortenRound (room part) reduces the play time of an open round to d, counted from its opening.
func (c *Context) ShortenRound(round string, d time.Duration) {
	c.addEffect(Effect{Kind: EffectShortenRound, Name: round, After: d})
}

// PlayTimer (room part) returns a timer of AfterPlay, including this handler's changes. ok is false if it is not set.
func (c *Context) PlayTimer(name string) (_ Countdown, ok bool) {
	for _, e := range slices.Backward(c.out.Effects) {
		switch {
		case e.Name != name:
		case e.Kind == EffectPlayTimer:
			return Countdown{StartedAt: c.Clock.Now(), Left: e.After}, true
		case e.Kind == EffectTimer || e.Kind == EffectCancel:
			return Countdown{}, false
		}
	}
	return c.Clock.Read(name, false)
}

// Round (room part) returns a round of OpenRound, including this handler's changes. ok is false if it is not open.
func (c *Context) Round(round string) (cd Countdown, ok bool) {
	cd, ok = c.Clock.Read(round, true)
	for i := range c.out.Effects {
		switch e := &c.out.Effects[i]; {
		case e.Kind == EffectCollect && *e.Tally == FinalTally(round) && !ok:
			cd = Countdown{StartedAt: c.Clock.Now()}
			ok = true
		case e.Name != round:
		case e.Kind == EffectOpenRound && !ok:
			cd = Countdown{StartedAt: c.Clock.Now(), Left: e.After}
			ok = true
		case e.Kind == EffectShortenRound && ok:
			played := c.Clock.Now().Sub(cd.StartedAt) - cd.Stoppage
			cd.Left = min(cd.Left, e.After-played)
		}
	}
	return cd, ok
}
