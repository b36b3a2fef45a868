package gametest

import (
	"strconv"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/envelope"
	"gamed/internal/testkit/tier"
)

// lenient returns a world that runs a game exactly as a server does, without the audit.
func lenient(t testing.TB, g game.Game) *World {
	w := New(t, g)
	w.playerDeps.Audit, w.roomDeps.Audit = nil, nil
	return w
}

// newArena returns a ticking room whose members are in two teams.
func newArena() game.Game {
	var push any = game.Encode(map[string]int{"n": 1})
	return game.Game{Name: "arena", Room: game.RoomOf(
		game.OnJoin(func(_ *int, c *game.RoomContext, in team) error {
			c.SetGroup(c.Player(), in.Team)
			c.SetTickInterval(50 * time.Millisecond)
			return nil
		}),
		game.OnTick(func(ticks *int, c *game.RoomContext) {
			*ticks++
			c.Broadcast("at", push, game.To("red"), game.Latest("at"))
			c.Broadcast("clock", push, game.Droppable())
			c.Send("p1", "you", push)
		}),
	)}
}

type team struct{ Team string }

// The measurement ends where the pushes leave the room's outbox.
func TestTick_DoesNotAllocate(t *testing.T) {
	w := lenient(t, newArena())
	for i := range 10 {
		w.Player("p"+strconv.Itoa(i)).OK("arena:", "join", team{Team: []string{"red", "blue"}[i%2]})
	}

	w.Advance(time.Minute)
	pushes := 0
	w.sendCommitted = func(e *envelope.Envelope, _ envelope.NodeID) {
		if e.Kind == envelope.Push {
			pushes++
		}
	}

	allocs := testing.AllocsPerRun(199, func() {
		for before := pushes; pushes == before; {
			w.worker.WakeNext(w.Now().Add(time.Second))
		}
	})
	if pushes != 600 || allocs > 0 && !tier.IsRace { // under the race detector sync.Pool drops values
		t.Errorf("200 ticks made %d pushes and %v allocations per tick, want 600 and 0", pushes, allocs)
	}
}

// BenchmarkBoard measures whole calls, through the player and the room, to a board of 100,000 names.
func BenchmarkBoard(b *testing.B) {
	const names = 100_000
	n := 0
	ann := lenient(b, game.Game{Name: "rank", Room: game.RoomOf(
		game.OnJoin(func(_ *game.None, c *game.RoomContext, _ game.None) error {
			for i := range names {
				c.Board("all").Set("player-"+strconv.Itoa(i), int64(i%1000))
			}
			return nil
		}),
		game.On("point", func(_ *game.None, c *game.RoomContext, _ game.None) (int64, error) {
			n += 7919
			return c.Board("all").Add("player-"+strconv.Itoa(n%names), 1), nil
		}),
		game.Read("top", func(_ game.None, c *game.RoomContext, _ game.None) ([]game.Place, error) {
			return c.Board("all").Top(10), nil
		}),
	)}).Player("ann")

	ann.OK("rank:", "join", nil)
	for _, event := range []string{"point", "top"} {
		b.Run(event, func(b *testing.B) {
			for b.Loop() {
				ann.OK("rank:", event, nil)
			}
		})
	}
}
