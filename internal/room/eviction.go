package room

import (
	"time"

	"gamed/internal/envelope"
	"gamed/internal/room/smallmap"
	"gamed/internal/shard"
)

// vacantRoomTTL is how long a room without members and state stays in memory. A player who comes back finds its stream where it was.
const vacantRoomTTL = 10 * time.Second

// evictIfVacant evicts a room early if it has no members and no state. A client can name 60 rooms a second. If each stayed for the usual
// ten minutes, one client would occupy 47 MiB.
func (r *Entity) evictIfVacant(w *shard.Worker) {
	switch {
	case r.members.Len() > 0 || r.hasLastingState():
	case r.HasPanicked():
	case r.changedAt.IsZero() && r.hasNothingToReplicate():
		w.Evict()
	case w.Now().Before(r.changedAt.Add(vacantRoomTTL)):
		r.members.releaseMemory()
		if r.socketsByGateway.Len() == 0 {
			r.socketsByGateway = smallmap.Map[envelope.NodeID, int]{}
		}
		w.WakeAt(r.changedAt.Add(vacantRoomTTL))
	case r.hasNothingToReplicate() && r.relayRetries.isEmpty():
		w.Evict()
	default:
		w.WakeAt(w.Now().Add(vacantRoomTTL))
	}
}

// releaseMemory frees the memory of an empty roster.
func (r *roster) releaseMemory() {
	*r = roster{lastSeq: r.lastSeq, nodes: r.nodes, historyTerm: r.historyTerm}
}
