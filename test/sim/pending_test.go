package sim

import (
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/base/pending"
	"gamed/internal/part"
	"gamed/protocol"
)

// stuckKinds returns the kinds of work of which gamed check would warn.
func (w *world) stuckKinds() (kinds []pending.Kind) {
	for _, kind := range pending.Kinds {
		if slices.ContainsFunc(w.slots, func(n *node) bool { return n.core.Pending.Oldest(kind, false).Age >= pending.StuckAfter }) {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// A database that stays down stands in for a cause that nobody has foreseen.
func TestSimPendingWork_IsReportedWhileStuck(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		isOutageDue := false
		w.games = append(sleeperGames(true), game.Game{Name: "gift", Player: game.PlayerOf(
			game.On("give", func(_ *game.None, c *game.PlayerContext, _ game.None) (game.None, error) {
				c.Deliver(game.Address{Player: "bob", Topic: "gift:"}, "take", game.None{})
				c.Durable()
				w.database.SetDown(isOutageDue) // a node that had noticed it earlier would reject the call
				return game.None{}, nil
			}),
			game.OnDeliver("take", func(*game.None, *game.PlayerContext, game.None) error { return nil }))})
		w.idleTimeout = time.Second
		w.buildCluster(3, 0, true, "database")
		sleeper := w.addPhone("cat", "bed:", 0)
		w.callAll("sleep", nap{Seconds: 75}, sleeper)
		sleeper.leave(true)
		ann := w.addPhone("ann", "gift:", 0)
		w.callAll("give", nil, ann)
		w.run(65*time.Second, nil)

		isOutageDue = true
		ann.call("give", nil, func(protocol.Code, part.Payload) {})
		want := []pending.Kind{pending.HeldMessage, pending.Delivery, pending.Timer, pending.UnsavedChange}
		if !w.run(2*time.Minute, func() bool { return slices.Equal(w.stuckKinds(), want) }) {
			w.fail("stuck work after two minutes = %v, want %v", w.stuckKinds(), want)
		}

		w.database.SetDown(false)
		if !w.run(time.Minute, func() bool { return len(w.stuckKinds()) == 0 }) {
			w.fail("stuck work a minute after the outage = %v, want none", w.stuckKinds())
		}
	})
}
