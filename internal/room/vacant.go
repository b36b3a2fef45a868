package room

import (
	"time"

	"gamed/internal/shard"
)

// vacantFor is how long a room without members and state stays in memory. It still has the answer to the last leave. The player's owner may
// ask for that again while the call is open, which is 10 s at most.
const vacantFor = 10 * time.Second

// evictIfVacant lets a room leave memory early if it has no members and no state. A client can name 60 rooms a second. If each stayed for
// the usual ten minutes, one client would occupy 47 MiB.
func (h *Entity) evictIfVacant(w *shard.Worker) {
	switch {
	case h.members.Len() > 0 || h.hasState():
	case h.Quarantine.HasPanicked():
	case h.changedAt.IsZero() && h.empty():
		w.Evict()
	case w.Now().Before(h.changedAt.Add(vacantFor)):
		h.members.shrink()
		if len(h.nodes) == 0 {
			h.nodes = nil
		}
		w.WakeAt(h.changedAt.Add(vacantFor))
	case h.empty() && len(h.late) == 0:
		w.Evict()
	default:
		w.WakeAt(w.Now().Add(vacantFor))
	}
}

// trimIfVacant lets a room without members and state forget the answers that are older than vacantFor. A client that returns every 9 s
// keeps such a room in memory, and would fill hundreds of them with answers.
func (h *Entity) trimIfVacant(now time.Time) {
	if h.members.Len() == 0 && !h.hasState() {
		h.deleteCalls(h.members.past.trim(now.Add(-vacantFor), 0))
	}
}

// shrink frees the memory of an empty roster.
func (r *roster) shrink() { *r = roster{past: r.past, next: r.next, nodes: r.nodes} }
