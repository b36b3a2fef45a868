package room

import (
	"gamed/internal/part"
	"gamed/internal/shard"
)

// updateEndBeforeCommit gives an end to a room whose state only guests have made. Each of their changes postpones it. The room lasts as
// soon as anybody else does something in it.
func (r *Entity) updateEndBeforeCommit(w *shard.Worker, out *part.Outcome) {
	switch m := r.local.Context.Message; {
	case m == nil || !out.Changed && len(out.Effects) == 0:
	case !m.IsFromGuests:
		r.RemoveEnd()
	case r.HasEnd() || out.Changed && !r.hasCommittedState():
		r.ExtendLifeForGuests(w)
	}
}

// closeIfEnded deletes a room of guests whose end has come, unless somebody is still in it.
func (r *Entity) closeIfEnded(w *shard.Worker) {
	if r.HasEnded(w) && r.members.Len() == 0 && r.hasCommittedState() {
		r.ClosePart(w, r.game)
	}
}
