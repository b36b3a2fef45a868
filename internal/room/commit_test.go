package room

import (
	"sync/atomic"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// OnTick counts, and announces the 30th tick in the stream.
func (r *club) OnTick(c *part.Context) {
	r.n++
	if r.n == 30 {
		c.PushToStream("thirty", nil, part.ClassKept)
	}
}

func TestTick_ReplicatedBeforeVisible(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		want := func(copied int64, why string) {
			t.Helper()
			cur := wire.NewCursor(r.Copy()[state.RoomPartSection])
			if n, _ := cur.Int(); n != copied {
				t.Errorf("%s: the copy is at %d, want %d", why, n, copied)
			}
		}

		r.ok("ann", "join", nil)
		time.Sleep(8 * time.Second) // requests for the receipt of her presence would commit the ticks
		r.ok("ann", "tick", nil)
		time.Sleep(260 * time.Millisecond)
		want(0, "nobody has seen the ticks")
		r.as("ann", "boom", nil)
		want(5, "a failed call rolls back no tick")
		time.Sleep(1150 * time.Millisecond)
		want(26, "a second has passed")
		time.Sleep(200 * time.Millisecond)
		want(30, "a tick has pushed")

		cast := call("ann", 0, "step", nil)
		cast.Kind = envelope.Cast
		r.Post(cast)
		want(30, "nobody has seen the cast")
		r.ok("ann", "who", nil)
		want(33, "a call has read the state")
	})
}

// A second's worth of inputs waits in the mailbox.
func TestTick_PrecedesQueuedInputs(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		var ticks atomic.Int64
		r.games["club"].Room = forRuntime(game.RoomOf(
			game.OnCreate(func(_ *world, c *game.RoomContext) { c.SetTickInterval(50 * time.Millisecond) }),
			game.OnTick(func(*world, *game.RoomContext) { ticks.Add(1) }),
			game.On("step", func(*world, *game.RoomContext, game.None) (game.None, error) {
				time.Sleep(5 * time.Millisecond)
				return game.None{}, nil
			}),
		))
		r.ok("ann", "join", nil)

		cast := call("ann", 0, "step", nil)
		cast.Kind = envelope.Cast
		cast.Flags |= envelope.FlagUrgent
		for range 200 {
			r.Post(cast)
		}
		time.Sleep(1010 * time.Millisecond)
		if ticks.Load() != 20 {
			t.Errorf("%d ticks in a second, want 20", ticks.Load())
		}
	})
}
