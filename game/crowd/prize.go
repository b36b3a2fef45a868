package crowd

import (
	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/typed"
)

// Prize declares the maximum payout of a room with branches in a given state. An [Island] gets the room's state from a bridge and cannot
// verify it, so it rejects any state whose prize exceeds the limit in the bridge's token. Prize panics if f is nil.
func Prize[S any](f func(S) int64) game.Handler[S, *game.RoomContext] {
	if f == nil {
		panic("crowd: the function of Prize is nil, so an island would pay any prize: pass one, or remove Prize")
	}
	return newHook("Prize", "", func(l *typed.Hooks[S, *game.RoomContext]) { l.Prize = f })
}

// Payout describes a room's decision to pay a prize. Payouts are ordered by Number, and then by Total.
type Payout struct {
	Number int64  // identifies the prize. It must rise with each one, also after a restore, so derive it from the time
	Total  int64  // how much of this prize has been awarded
	Key    string // optional and short: lets the game recognize the same decision again
}

// LastPayout declares the latest payout in a given state, or the zero value. Each island stores the latest that it has seen, so that a hub
// which is restored from a backup can learn of it with [ReportedPayout]. An island forgets it when the room closes, or after 7 days without
// a bridge.
func LastPayout[S any](f func(S) Payout) game.Handler[S, *game.RoomContext] {
	return newHook("LastPayout", "", func(l *typed.Hooks[S, *game.RoomContext]) {
		l.LastPayout = func(s S) part.Payout { return part.Payout(f(s)) }
	})
}

// ReportedPayout returns the latest [Payout] that any island has reported, or the zero value. An island reports it with the first call of
// its bridge. Check it before you divide a prize. It fails a handler that does not run on the lead.
func ReportedPayout(c *game.RoomContext) Payout {
	audience := typed.Audience(c)
	if audience == nil {
		return Payout{}
	}
	audience.RequireLead("the islands' payouts")
	return Payout(audience.LastPayout())
}
