package game_test

import (
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
)

func TestAfterPlay_IgnoresOutagesOnlyWhileTheRoomIsEmpty(t *testing.T) {
	type turn struct{ Timeouts, Minutes int }
	w := gametest.New(t, game.Game{Name: "turn", Room: game.RoomOf(
		game.OnCreate(func(_ *turn, c *game.RoomContext) { c.AfterPlay("turn", time.Hour) }),
		game.OnTimer("turn", func(s *turn, _ *game.RoomContext) { s.Timeouts++ }),
		game.View(func(s turn, c *game.RoomContext) turn {
			s.Minutes = int(c.PlayTimeLeft("turn").Round(time.Minute).Minutes())
			return s
		}))})
	join := func(minutes, timeouts int64) {
		t.Helper()
		if view := w.Player("ann").OK("turn:a", "join", nil); view.Int("minutes") != minutes || view.Int("timeouts") != timeouts {
			t.Fatalf("view = %s, want %d minutes and %d timeouts", view, minutes, timeouts)
		}
	}

	join(60, 0)
	w.Player("ann").End()
	w.Restart()
	w.Stall(10 * time.Minute)
	w.Advance(11 * time.Minute)
	join(49, 0)
	w.Stall(10 * time.Minute)
	w.Advance(11 * time.Minute)
	join(48, 0)
	w.Player("ann").End()
	w.Advance(3 * time.Hour)
	join(0, 1)
}
