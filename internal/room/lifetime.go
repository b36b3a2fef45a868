package room

import (
	"gamed/internal/part"
	"gamed/internal/shard"
)

// updateEndBeforeCommit sets an expiry time on a room whose state only guests have written. Each change by a guest postpones the expiry.
// The room becomes permanent as soon as anybody else acts in it.
func (r *Entity) updateEndBeforeCommit(w *shard.Worker, out *part.Outcome) {
	switch m := r.local.Context.Message; {
	case m == nil || !out.Changed && len(out.Effects) == 0:
	case !m.IsFromGuests:
		r.RemoveEnd()
	case r.HasEnd() || out.Changed && !r.hasCommittedState():
		r.ExtendLifeForGuests(w)
	}
}

// closeIfEnded deletes an expired guest room, unless somebody is still in it.
func (r *Entity) closeIfEnded(w *shard.Worker) {
	if r.HasEnded(w) && r.members.Len() == 0 && r.hasCommittedState() {
		r.ClosePart(w, r.game)
	}
}
