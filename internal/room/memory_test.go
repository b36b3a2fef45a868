package room

import (
	"fmt"
	"testing"

	"gamed/internal/base/budget"
	"gamed/internal/shard"
)

// A restored room does not know its writers. An audience is charged for its memberships only.
func TestCountMemory_ChargesRestoredRoomToFewMembers(t *testing.T) {
	for members, want := range map[int]int{1: 1, 200: 0} {
		run(t, func(t *testing.T, r *rig) {
			for i := range members {
				r.ok(fmt.Sprint("fan", i), "join", nil)
			}
			next := r.successor(r.Copy())
			defer next.Close()

			var census budget.Census
			next.home(func(w *shard.Worker, room *Entity) { room.CountMemory(w, &census) })
			if got := budget.New(1 << 30).SetCensus(&census).Orphaned; len(got) != want {
				t.Errorf("%d members: the census charges %v, want %d of them", members, got, want)
			}
		})
	}
}
