package gametest_test

import (
	"fmt"
	"testing"

	"gamed/game"
	"gamed/game/gametest"
)

// A room keeps its state and its members through a crash.
func Example() {
	type button struct{ Presses int }
	press := func(b *button, _ *game.RoomContext, _ game.None) (button, error) {
		b.Presses++
		return *b, nil
	}
	buttons := game.Game{Name: "button", Room: game.RoomOf(game.On("press", press))}

	w := gametest.New(&testing.T{}, buttons) // in a test, pass its t
	ann := w.Player("ann")
	ann.OK("button:red", "join", nil)
	ann.OK("button:red", "press", nil)
	w.Crash(game.Address{Topic: "button:red"})
	fmt.Println(ann.OK("button:red", "press", nil))
	// Output: {"presses":2}
}
