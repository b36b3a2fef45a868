// Command server is a studio's program that the tests compile with both releases, so it may use only the predecessor's API.
// It adds the game "alarm", because no built-in game sets a timer in a player part,
// "echo" for a player's own stream, and "world" for large views.
package main

import (
	"slices"
	"strings"
	"time"

	"gamed"
	"gamed/game"
	"gamed/games"
	"gamed/show"
)

type sleeper struct{ Name string }

// ringLog counts each player's timers. A test reads it instead of asking the players, because a call would load them and fire the timer.
type ringLog struct{ Rings map[string]int }

var alarm = game.Game{
	Name: "alarm",
	Player: game.PlayerOf(
		game.On("set", func(s *sleeper, c *game.PlayerContext, in struct{ Seconds int }) (game.None, error) {
			s.Name = c.Player()
			c.After("ring", time.Duration(in.Seconds)*time.Second)
			c.Durable()
			return game.None{}, nil
		}),
		game.OnTimer("ring", func(s *sleeper, c *game.PlayerContext) {
			c.Deliver(game.Address{Player: "watcher", Topic: "rings:"}, "rang", *s)
		}),
	),
}

var rings = game.Game{
	Name: "rings",
	Player: game.PlayerOf(
		game.OnDeliver("rang", func(l *ringLog, _ *game.PlayerContext, in sleeper) error {
			l.Rings[in.Name]++
			return nil
		}),
		game.Read("get", func(l ringLog, _ *game.PlayerContext, _ game.None) (ringLog, error) { return l, nil }),
	),
}

const echoPush game.Event[game.None] = "echo"

var echo = game.Game{Name: "echo", Pushes: game.Pushes{echoPush}, Player: game.PlayerOf(
	game.On("call", func(_ *struct{}, c *game.PlayerContext, _ game.None) (game.None, error) {
		c.Push(echoPush, game.None{})
		return game.None{}, nil
	}),
)}

type world struct{ Tiles []string }

// worlds has views of any size.
var worlds = game.Game{Name: "world", Room: game.RoomOf(
	game.On("resize", func(w *world, _ *game.RoomContext, in struct{ Tiles int }) (game.None, error) {
		w.Tiles = slices.Repeat([]string{strings.Repeat("x", 15_000)}, in.Tiles)
		return game.None{}, nil
	}),
	game.Sync(func(w world, _ *game.RoomContext) world { return w }),
)}

func main() {
	gamed.MainWith(gamed.Options{Games: games.With(alarm, rings, echo, worlds), Extensions: []gamed.Extension{show.New(show.Options{})}})
}
