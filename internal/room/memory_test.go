package room

import (
	"fmt"
	"testing"

	"gamed/internal/base/budget"
	"gamed/internal/shard"
	"gamed/internal/testkit/tier"
)

// With --dispatch per-player, the only player of a room must stay below the budget.Allowance.
func TestCountMemory_ChargesWorkerOnlyToAddress(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		r := newRigWithDispatch(t, shard.PerPlayer)
		defer r.Close()
		r.deps.Memory = budget.New(1 << 30)
		r.ok("ann", "join", nil)

		var census budget.Census
		r.home(func(w *shard.Worker, room *Entity) { room.CountMemory(w, &census) })
		r.deps.Memory.SetCensus(&census)
		if own, orphaned := r.deps.Memory.BytesInRooms("ann"), r.deps.Memory.OrphanedBytes("ann"); own > 2*roomBytes || orphaned != 16<<10 {
			t.Errorf("%d bytes count for the player's size and %d for its address, want at most %d and 16 KiB", own, orphaned, 2*roomBytes)
		}
	})
}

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
