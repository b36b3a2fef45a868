package room

import (
	"maps"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/cluster/clock"
	"gamed/internal/shard"
)

func (r *rig) watched() map[string]Status {
	synctest.Wait()
	return maps.Collect(r.watchlist.All)
}

func TestWatchlist_ListsLargeRoomUntilMove(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for i := range largeRoomMembers {
			if all := r.watched(); len(all) > 0 {
				t.Fatalf("watchlist with %d members = %v, want empty", i, all)
			}
			r.ok("p"+strconv.Itoa(i), "join", nil)
		}
		if got := r.watched()[topic]; !isSameStatus(&got, &Status{Members: largeRoomMembers}) {
			t.Fatalf("status = %+v, want largeRoomMembers members", got)
		}
		r.home(func(w *shard.Worker, h *Entity) { h.OnMoved(w) })
		if all := r.watched(); len(all) > 0 {
			t.Fatalf("watchlist after the move = %v, want empty", all)
		}
	})
}

func TestWatchlist_ExplainsPendingCount(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.deps.Clock = clock.New()
		r.deps.Clock.Follow(time.Now().Add(-time.Hour), 0, time.Now(), true)
		asked := r.collects()
		began := r.deps.Clock.Of(time.Now())
		r.Post(tallied(asked[0], 1, third(0), 1, "a"))
		r.answerProbesFor(4 * timing.Resend) // two attempts fail
		if got := r.watched()[topic]; got.WaitsFor != "node here" || !got.WaitingSince.Equal(began.Add(timing.Resend)) {
			t.Fatalf("status = %+v, want it to wait for node here since the first timeout", got)
		}
		asked = r.askedAgain()
		for n := range 3 {
			r.Post(tallied(asked[len(asked)-1], 1, third(n), 1, strconv.Itoa(n)))
		}
		if all := r.watched(); len(all) > 0 {
			t.Fatalf("watchlist after the count = %v, want empty", all)
		}
	})
}
