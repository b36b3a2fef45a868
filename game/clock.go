package game

import (
	"slices"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/typed"
)

// This file has the room's play clock. docs/how-it-works/fairness.md explains how it extends deadlines, and which calls are too late.

// AfterPlay is [Context.After] on the play clock. Use it where a player loses something when the time is up. Calls that any node has
// received before the time is up run before the timer's handler, and later calls run after it. After, AfterPlay and Cancel share one
// namespace. While the room has no members and no open round, the timer runs like one of After.
//
// AfterPlay panics if the room has no [OnTimer] of this name.
func (c *RoomContext) AfterPlay(name string, d time.Duration) {
	typed.RequireHandler(c, "game.OnTimer", name)
	c.raw().AddEffect(part.Effect{Kind: part.EffectPlayTimer, Name: name, After: d})
}

// PlayTimeLeft returns the play time until a timer of [RoomContext.AfterPlay] fires. It returns 0 if the timer is due or not set.
func (c *RoomContext) PlayTimeLeft(name string) time.Duration {
	typed.RequireLead(c, "play timers")
	for _, e := range slices.Backward(c.raw().Outcome().Effects) { // the clock does not know this handler's changes yet
		switch {
		case e.Name != name:
		case e.Kind == part.EffectPlayTimer:
			return max(e.After, 0)
		case e.Kind == part.EffectTimer || e.Kind == part.EffectCancel:
			return 0
		}
	}

	countdown, _ := c.raw().Clock.Read(name, false)
	return max(countdown.Left, 0)
}

// Waits tells operators what the room is waiting for, and since when, by [Context.Now]. f returns the zero time if the room is not waiting.
// `gamed check` reports any room that has waited for 10 s. The server reports waits for tallies and for the play clock automatically.
// f runs after each message, and must be cheap.
func Waits[S any](f func(S) (since time.Time, what string)) Handler[S, *RoomContext] {
	return newHandler(handlerID{Kind: "game.Waits"}, func(l *handlers[S, *RoomContext]) { l.describeWait = f })
}
