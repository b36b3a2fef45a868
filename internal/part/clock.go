package part

import (
	"slices"
	"time"
)

// NetworkAllowance is how long a room still accepts answers, for example to a quiz question, after the time shown to its players is up. It
// covers the network round trip: the push to the device, and the answer back.
const NetworkAllowance = 300 * time.Millisecond

// Countdown is the state of a timer on the room's PlayClock, or of the time limit of a round (see Context.OpenRound).
type Countdown struct {
	StartedAt time.Time     // on the cluster's clock
	Left      time.Duration // remaining play time; negative when it is overdue
	Stoppage  time.Duration // how long the clock has been stopped since StartedAt
}

// PlayClock is a room's clock that stops while a server fault affects the players.
type PlayClock interface {
	// Now returns the time on the cluster's clock. In the sub-rooms (branches) of a large room, Frame.At may be earlier than that.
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

// AfterPlay is like After, but on the PlayClock, which stops during outages. The timer fires after d on that clock, once the calls received
// in that time have their replies. It is for a room's handlers only.
func (c *Context) AfterPlay(name string, d time.Duration) {
	c.addEffect(Effect{Kind: EffectPlayTimer, Name: name, After: d})
}

// OpenRound opens a round: a named count to which players add, such as the answers to one question. After d on the PlayClock, the server
// runs Collect for that round. It is for a room's handlers only.
func (c *Context) OpenRound(round string, d time.Duration) {
	c.addEffect(Effect{Kind: EffectOpenRound, Name: round, After: d})
}

// ShortenRound reduces the time limit that OpenRound has set for a round to d, counted on the PlayClock from the round's opening. It is for
// a room's handlers only.
func (c *Context) ShortenRound(round string, d time.Duration) {
	c.addEffect(Effect{Kind: EffectShortenRound, Name: round, After: d})
}

// PlayTimer returns the state of a timer set with AfterPlay, including the running handler's changes. ok is false if the timer is not set.
// It is for a room's handlers only.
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

// Round returns the state of the time limit set with OpenRound, including the running handler's changes. ok is false if the round is not
// open. It is for a room's handlers only.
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
