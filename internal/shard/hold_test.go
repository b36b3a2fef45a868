package shard

import (
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
)

func TestHold_DelaysAnEntityAndLosesNoMessage(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tier.InFakeTime(t, func(t *testing.T) {
			const busy, silent, free = "player/ann", "player/bob", "player/cat"
			var isOver atomic.Bool
			o := newTrace().options(d)
			o.IsHeld = func(key string) bool { return key != free && !isOver.Load() }
			o.TakeSaved = func(string, uint16) (state.Sections, time.Duration) { return state.Sections{"count": []byte("7")}, 0 }
			ws := NewWorkers(o)
			defer ws.Close()

			ws.Activate([]string{silent}, func() {})
			for _, key := range []string{busy, free, busy} {
				if err := ws.Post(message(key)); err != nil {
					t.Fatal(err)
				}
			}

			for _, want := range [][3]int{{-1, -1, 8}, {9, 7, 8}} {
				time.Sleep(30 * time.Second)
				if got := [3]int{count(t, ws, busy), count(t, ws, silent), count(t, ws, free)}; got != want {
					t.Errorf("counts = %v, want %v", got, want)
				}
				if got := ws.HasHeldPlayer(PartitionOf(silent)); got == isOver.Load() {
					t.Errorf("HasHeldPlayer = %t, want %t", got, !got)
				}
				isOver.Store(true)
			}
		})
	})
}

func TestActivate_UnreservesKeysWithoutState(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tier.InFakeTime(t, func(t *testing.T) {
			const held, free = "player/ann", "player/bob"
			heldUntil := time.Now().Add(time.Second)
			var unreserved atomic.Int32
			o := newTrace().options(d)
			o.IsHeld = func(key string) bool { return key == held && time.Now().Before(heldUntil) }
			o.TakeSaved = func(string, uint16) (state.Sections, time.Duration) { return nil, 0 }
			o.Unreserve = func(string, uint16) { unreserved.Add(1) }
			ws := NewWorkers(o)
			defer ws.Close()

			ws.Activate([]string{held, free}, func() {})
			time.Sleep(2 * time.Second)
			if got := unreserved.Load(); got != 2 {
				t.Errorf("unreserved keys = %d, want 2", got)
			}
		})
	})
}
