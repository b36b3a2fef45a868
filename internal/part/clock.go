package part

import "time"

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

// OpenRound (room part) opens a round of a tally, and runs Collect for it after d on the play clock.
func (c *Context) OpenRound(round string, d time.Duration) {
	c.AddEffect(Effect{Kind: EffectOpenRound, Name: round, After: d})
}

// ShortenRound (room part) reduces the play time of an open round to d, counted from its opening.
func (c *Context) ShortenRound(round string, d time.Duration) {
	c.AddEffect(Effect{Kind: EffectShortenRound, Name: round, After: d})
}
