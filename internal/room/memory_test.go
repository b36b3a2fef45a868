package room

import (
	"fmt"
	"slices"
	"testing"

	"gamed/internal/base/budget"
	"gamed/internal/shard"
)

// With --dispatch per-player, the only player of a room must stay below the budget.Allowance.
func TestCountMemory_ChargesWorkerOnlyToAddress(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		var census budget.Census
		r.ok("ann", "join", nil)
		r.home(func(_ *shard.Worker, room *Entity) {
			room.writers = &writers{byPlayer: map[string]int{"ann": 1}, total: 1}
			room.countWorker(&census, 16<<10)
		})

		report := budget.New(1 << 30).SetCensus(&census)
		if want := []budget.Consumer{{Name: "ann", Bytes: 16 << 10}}; len(report.InRooms) > 0 || !slices.Equal(report.Orphaned, want) {
			t.Errorf("the census has %v in rooms and %v orphaned, want none and %v", report.InRooms, report.Orphaned, want)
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
