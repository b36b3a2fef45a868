package game

import (
	"time"

	"gamed/internal/part"
)

// This file has the room's play clock. docs/how-it-works/fairness.md explains its stoppage time and cut-offs.

// NetworkAllowance is how much longer a round is open than its players are told: the way of the push to a device, and of the answer back.
const NetworkAllowance = part.NetworkAllowance

// CountedTime returns the time that counts for an answer. took is what the client says that its player needed. arrival is the time from
// [RoundStatus.OpenedAt] until a node had the answer. The client is believed within an allowance: the [NetworkAllowance] plus extra, which
// is the round's [Tally.Stoppage] and any delay that the game grants. So a liar gains the allowance, and no more.
func CountedTime(took, arrival, extra time.Duration) time.Duration {
	return max(took, arrival-NetworkAllowance-extra, 0)
}

// AfterPlay is [Context.After] on the play clock: use it where a player loses something when the time is up. The timer also waits for the
// calls that the nodes have received in that time, and later calls run after it. After, AfterPlay and Cancel share their names.
//
// AfterPlay panics if the room has no [OnTimer] of this name.
func (c *RoomContext) AfterPlay(name string, d time.Duration) {
	c.requireHandler("OnTimer", name)
	c.raw.AfterPlay(name, d)
}

// PlayTimeLeft returns the play time until a timer of [RoomContext.AfterPlay] fires; 0: it is due, or not set.
func (c *RoomContext) PlayTimeLeft(name string) time.Duration {
	cd, _ := c.raw.PlayTimer(name)
	return max(cd.Left, 0)
}

// Stoppage says that the play clock stands still, or runs again.
type Stoppage struct {
	IsOver   bool
	Duration time.Duration // from when all nodes were last known to be well, until now
}

// OnStoppage runs when an outage of the servers has stopped the play clock for a second or makes it wait for players, and again when the
// clock runs. Use it to tell the players why they wait. It never runs for lag, which only adds time. With it, the room also watches its
// nodes for ten minutes after each change, so that it knows of an outage before it opens a round.
func OnStoppage[S any](f func(*S, *RoomContext, Stoppage)) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{handlerID{kind: "OnStoppage"}, func(l *handlers[S, *RoomContext]) { l.onStoppage = f }}
}

// Waits tells operators what the room is waiting for, and since when; the zero time: for nothing. `gamed check` names a room that has
// waited for 10 s. The server reports waits for tallies and for the play clock by itself. f runs after each message, and must be cheap.
func Waits[S any](f func(S) (since time.Time, what string)) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{handlerID{kind: "Waits"}, func(l *handlers[S, *RoomContext]) { l.describeWait = f }}
}
