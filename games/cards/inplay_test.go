package cards

import (
	"testing"

	"gamed/game/gametest"
)

func TestInPlay_OnlySeatedPlayers(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	eve := w.Player("eve")
	topic := sit(w, 50, ann, w.Player("bob"))
	eve.OK(topic, "join", gametest.JSON(`{"spectator":true}`))
	if !ann.IsInPlay() || eve.IsInPlay() {
		t.Errorf("IsInPlay = %v for the player and %v for the spectator, want true and false", ann.IsInPlay(), eve.IsInPlay())
	}

	w.Advance(4 * handSize * turnDuration) // the turn timer plays the game to its end
	if ann.IsInPlay() {
		t.Error("IsInPlay = true after the game, want false")
	}
}
