package player

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// runEvicted is run for a player who has called a room without joining it, has left, and has been evicted.
func runEvicted(t *testing.T, f func(t *testing.T, r *rig)) {
	runFrom(t, ordinaryAddress, "", func(t *testing.T, r *rig, _ string) {
		r.touchRoomAndLeave()
		f(t, r)
	})
}

func (r *rig) touchRoomAndLeave() {
	r.entity(func(w *shard.Worker, p *Entity) { p.chargeTouch(w.Now(), 0) })
	r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
	r.entity(func(w *shard.Worker, _ *Entity) { w.Evict() })
}

// wantEvictedCharge takes a census after the rooms have reported inRooms bytes for the player.
func (r *rig) wantEvictedCharge(inRooms int, isOwned bool, want int64) {
	r.t.Helper()
	var ofRooms budget.Census
	ofRooms.AddRoomShare("ann", inRooms)
	r.wantChargeAfter(&ofRooms, isOwned, want)
}

func (r *rig) wantChargeAfter(ofRooms *budget.Census, isOwned bool, want int64) {
	r.t.Helper()
	var census budget.Census
	r.deps.Memory.SetCensus(ofRooms)
	synctest.Wait() // the worker is idle
	r.deps.CountEvicted(time.Now(), func(uint16) bool { return isOwned }, &census)

	var got int64
	for _, address := range r.deps.Memory.SetCensus(&census).Addresses {
		if address.Name == ordinaryAddress.String() {
			got = address.Bytes
		}
	}
	if got != want {
		r.t.Errorf("the address is charged %d bytes, want %d", got, want)
	}
}

func TestEvictedPlayer_IsChargedWhileRoomsHoldMemory(t *testing.T) {
	runEvicted(t, func(_ *testing.T, r *rig) {
		r.wantEvictedCharge(0, true, touchBytes)
		time.Sleep(time.Hour)
		r.wantEvictedCharge(1<<20, true, 1<<20)
		r.wantEvictedCharge(0, true, 0)
		r.wantEvictedCharge(1<<20, true, 0) // the record is gone
	})
}

func TestEvictedPlayer_IsChargedForWorkersOfItsRooms(t *testing.T) {
	runEvicted(t, func(_ *testing.T, r *rig) {
		var ofRooms budget.Census
		ofRooms.AddOrphanedShare("ann", 16<<10)
		r.wantChargeAfter(&ofRooms, true, touchBytes+16<<10)
	})
}

func TestEvictedPlayer_WithRoleIsNotCharged(t *testing.T) {
	runFrom(t, ordinaryAddress, "host", func(_ *testing.T, r *rig, _ string) {
		r.touchRoomAndLeave()
		r.wantEvictedCharge(1<<20, true, 0)
	})
}

func TestEvictedPlayer_IsForgottenWithItsPartition(t *testing.T) {
	runEvicted(t, func(_ *testing.T, r *rig) { r.wantEvictedCharge(1<<20, false, 0) })
}

func TestEvictedPlayer_TakesItsChargeBack(t *testing.T) {
	runEvicted(t, func(t *testing.T, r *rig) {
		r.hello(2, "")
		r.wantEvictedCharge(0, true, 0)
		r.entity(func(w *shard.Worker, p *Entity) {
			if got := p.bytesInOtherEntities(w.Now()); got != touchBytes {
				t.Errorf("the player is charged %d bytes, want %d", got, touchBytes)
			}
		})
	})
}

func TestEvictedPlayers_AreBounded(t *testing.T) {
	const maxRecords = 10
	var all evictedPlayers
	for i := range maxRecords + 1 {
		all.add(fmt.Sprint("player/eve-", i), evictedPlayer{}, maxRecords)
	}
	if len(all.byKey) != maxRecords {
		t.Errorf("there are %d records, want %d", len(all.byKey), maxRecords)
	}
}
