package gametest

import (
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/monitor"
)

func TestSockets(t *testing.T) {
	w := New(t, game.Game{Name: "probe", Room: game.RoomOf(
		game.OnConnection(func(_ *game.None, c *game.RoomContext, isConnected bool) {
			c.Broadcast(map[bool]string{false: "dropped", true: "resumed"}[isConnected], nil, game.Except(c.Player()))
		}),
		game.OnLeave(func(_ *game.None, c *game.RoomContext) { c.Broadcast("left", nil, game.Except(c.Player())) }),
	)})

	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("probe:x", "join", nil)
	bob.OK("probe:x", "join", nil)
	bob.Drop()
	bob.Resume()
	bob.Drop()
	w.Advance(time.Minute)

	var heard []string
	for _, p := range ann.Pushes() {
		heard = append(heard, p.Event)
	}
	if want := []string{"dropped", "resumed", "dropped", "left"}; !slices.Equal(heard, want) {
		t.Errorf("ann's pushes = %q, want %q", heard, want)
	}
}

func TestFind(t *testing.T) {
	var heard []string
	w := New(t, players(
		onEvent("bob", func(_ *game.None, c *game.PlayerContext) { monitor.Find(c, "bob") }),
		monitor.OnFound(func(_ *game.None, _ *game.PlayerContext, player string, isConnected bool, err error) {
			heard = append(heard, player+" "+describeOutcome(isConnected, err))
		}),
	))

	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("probe:x", "bob", nil)
	bob.Drop()
	ann.OK("probe:x", "bob", nil)
	bob.End()
	ann.OK("probe:x", "bob", nil)

	if want := []string{"bob true", "bob false", "bob not_found: the player is not here"}; !slices.Equal(heard, want) {
		t.Errorf("results of Find = %q, want %q", heard, want)
	}
}
