package room

import (
	"testing"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// Tick counts, and announces the 30th tick in the stream.
func (r *club) Tick(c *part.Context) {
	r.n++
	if r.n == 30 {
		c.Broadcast("thirty", nil)
	}
}

func TestTicksAreCommittedOnceASecondOrWhenTheyCount(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		want := func(r *rig, here, copied int64) {
			t.Helper()
			_, f := r.ok("ann", "who", nil)
			cur := protocol.NewCursor(r.copy()[entity.RoomSection])
			if n, _ := cur.Int(); f.Int("n") != here || n != copied {
				t.Errorf("the room is at %d and its copy at %d, want %d and %d", f.Int("n"), n, here, copied)
			}
		}

		r.ok("ann", "join", nil)
		r.ok("ann", "tick", nil)
		time.Sleep(510 * time.Millisecond)
		r.as("ann", "boom", nil) // a failed call must not take the ticks back
		want(r, 10, 0)
		time.Sleep(750 * time.Millisecond)
		want(r, 25, 21)
		time.Sleep(350 * time.Millisecond)
		want(r, 32, 30)
		cast := call("ann", 0, "step", nil)
		cast.Kind = envelope.Cast
		r.post(cast)
		want(r, 33, 30)
		r.ok("ann", "step", nil)
		want(r, 34, 34)
		next := r.successor(r.copy())
		defer next.workers.Close()

		time.Sleep(10 * time.Millisecond)
		want(next, 35, 34)
	})
}
