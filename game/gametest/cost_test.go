package gametest

import (
	"strconv"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
)

// lenient returns a world that runs a game exactly as a server does, without the audit.
func lenient(t testing.TB, g game.Game) *World {
	w := New(t, g)
	w.playerDeps.Audit, w.roomDeps.Audit = nil, nil
	return w
}

// arena is a ticking room, written against the low-level API of package part.
type arena struct{ probe }

var arenaPush = part.NewMap().Int("n", 1)

func (a *arena) Call(c *part.Context, m *part.Message) {
	c.Join()
	c.SetGroup(m.From.Player, m.Event)
	c.Every(50 * time.Millisecond)
}

func (a *arena) Tick(c *part.Context) {
	a.n++
	c.Broadcast("at", arenaPush, part.To("red"), part.Latest("at"))
	c.Broadcast("clock", arenaPush, part.Droppable())
	c.Send("p1", "you", arenaPush)
}

// The measurement ends where the pushes leave the room's outbox.
func TestTick_DoesNotAllocate(t *testing.T) {
	w := lenient(t, game.Game{Name: "arena", Room: roomKind(part.Capabilities{}, func() part.Room { return &arena{} })})
	for i := range 10 {
		w.Player("p"+strconv.Itoa(i)).OK("arena:", []string{"red", "blue"}[i%2], nil)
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
