package game

import (
	"time"

	"gamed/internal/part"
)

// This file has the room's play clock. docs/how-it-works/fairness.md explains how it extends deadlines, and when answers are cut off.

// NetworkAllowance is how long a round stays open beyond the time shown to its players. It covers the network round trip: the push to the
// device, and the answer back.
const NetworkAllowance = part.NetworkAllowance

// CountedTime returns the time that counts for an answer. took is the response time that the client reports. arrival is the time from
// [RoundStatus.OpenedAt] until a node received the answer. The client is trusted within an allowance: the [NetworkAllowance] plus extra,
// which is the round's [Tally.Stoppage] and any delay that the game grants. A cheating client therefore gains at most the allowance.
func CountedTime(took, arrival, extra time.Duration) time.Duration {
	return max(took, arrival-NetworkAllowance-extra, 0)
}

// AfterPlay is [Context.After] on the play clock. Use it where a player loses something when the time is up. Calls that any node has
// received before the time is up run before the timer's handler, and later calls run after it. After, AfterPlay and Cancel share one
// namespace. While the room has no members and no open round, the timer runs like one of After.
//
// AfterPlay panics if the room has no [OnTimer] of this name.
func (c *RoomContext) AfterPlay(name string, d time.Duration) {
	c.requireHandler("OnTimer", name)
	c.raw.AfterPlay(name, d)
}

// PlayTimeLeft returns the play time until a timer of [RoomContext.AfterPlay] fires. It returns 0 if the timer is due or not set.
func (c *RoomContext) PlayTimeLeft(name string) time.Duration {
	c.requireLead("play timers")
	cd, _ := c.raw.PlayTimer(name)
	return max(cd.Left, 0)
}

// Stoppage reports that a server outage has stopped the room's play clock, or that the clock has resumed.
type Stoppage struct {
	IsOver   bool
	Duration time.Duration // time since all nodes were last known to be healthy
}

// Displaced counts the members of a room whom server outages have disconnected.
type Displaced struct {
	Returning int // the play clock waits for them now
	GivenUp   int // it has stopped waiting for them; a total over the room's life
}

// Displaced returns the room's counts. They include all branches, whose counts are about a second old.
func (c *RoomContext) Displaced() Displaced { return Displaced(c.raw.Clock.Displaced()) }

// OnStoppage runs when a server outage has stopped the play clock for a second or makes it wait for players, and again when the clock
// resumes. Use it to tell the players why they are waiting. It never runs for lag, which only adds time. A room with this hook also
// monitors its nodes for ten minutes after each change, so that it detects an outage before it opens a round.
func OnStoppage[S any](f func(*S, *RoomContext, Stoppage)) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{handlerID{kind: "OnStoppage"}, func(l *handlers[S, *RoomContext]) { l.onStoppage = f }}
}

// Waits tells operators what the room is waiting for, and since when. f returns the zero time if the room is not waiting. `gamed check`
// reports any room that has waited for 10 s. The server reports waits for tallies and for the play clock automatically. f runs after each
// message, and must be cheap.
func Waits[S any](f func(S) (since time.Time, what string)) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{handlerID{kind: "Waits"}, func(l *handlers[S, *RoomContext]) { l.describeWait = f }}
}
