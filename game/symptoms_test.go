package game_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
)

func refuseSteering[C game.AnyContext](*game.None, C, struct{ Angle int }) (game.None, error) {
	return game.None{}, errors.New("not now")
}

func tickingKart(tick func()) game.Game {
	return game.Game{Name: "kart", PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(game.On("look", refuseSteering[*game.PlayerContext])), Room: game.RoomOf(
			game.OnCreate(func(_ *game.None, c *game.RoomContext) { c.SetTickInterval(5 * time.Millisecond) }),
			game.OnTick(func(*game.None, *game.RoomContext) { tick() }),
			game.On("steer", refuseSteering[*game.RoomContext]))}
}

func TestGametest_FailsOnIgnoredSymptoms(t *testing.T) {
	for want, play := range map[string]func(*gametest.World){
		"kart:a steer: invalid: angle: want a value": func(w *gametest.World) { w.Player("ann").Cast("kart:a", "steer", nil) },
		"kart:a look: invalid: angle: want a value":  func(w *gametest.World) { w.Player("ann").Cast("kart:a", "look", nil) },
		"cart:a steer: not_found":                    func(w *gametest.World) { w.Player("ann").Cast("cart:a", "steer", nil) },
		"keeps panicking: kart:a: flat tyre":         func(w *gametest.World) { w.Advance(time.Second) },
		"": func(w *gametest.World) {
			w.Player("ann").Cast("kart:a", "steer", nil)
			w.Advance(30 * time.Millisecond)
			if len(w.RefusedCasts()) != 1 || w.Panics() != 5 {
				t.Errorf("RefusedCasts = %v, Panics = %d; want one cast and 5", w.RefusedCasts(), w.Panics())
			}
		},
	} {
		r := &recorder{}
		t.Run(want, func(t *testing.T) {
			r.TB = t
			w := gametest.New(r, tickingKart(func() { panic("flat tyre") }))
			w.Player("ann").OK("kart:a", "join", nil)
			play(w)
		})
		if !strings.Contains(r.failures, want) || want == "" && r.failures != "" {
			t.Errorf("failures = %q, want %q", r.failures, want)
		}
	}
}

func TestGametest_ToleratesSlowTicksAndGameErrors(t *testing.T) {
	w := gametest.New(t, tickingKart(func() {
		for began := time.Now(); time.Since(began) <= 5*time.Millisecond; {
			continue
		}
	}))
	w.Player("ann").OK("kart:a", "join", nil)
	w.Player("ann").Cast("kart:a", "steer", gametest.JSON(`{"angle":1}`))
	w.Advance(5 * time.Millisecond)
	if w.DroppedTicks() == 0 {
		t.Error("DroppedTicks = 0 after a slow tick, want at least 1")
	}
}
