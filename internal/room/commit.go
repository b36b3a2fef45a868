package room

import (
	"bytes"
	"time"

	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// A room that ticks 20 times a second would send its state to the copies 20 times a second, and each push would wait for them. But nobody
// has been promised the result of a tick or of a cast. So these changes stay in the room's snapshot, to which a failed handler returns. The
// copies get the snapshot after lazyCommitDelay, or with the next change that somebody relies on.

// lazyCommitDelay is how much of a ticking room's past is lost when the room gets another owner.
const lazyCommitDelay = time.Second

// needsImmediateCommit reports whether a handler did more than change the state and send pushes outside the stream. Example: a tick pays
// the winner. If the copies had the payment without the state, the next owner would pay again.
func (r *Entity) needsImmediateCommit(out *part.Outcome) bool {
	for i := range out.Effects {
		if out.Effects[i].Kind != part.EffectAnnounce {
			return true
		}
	}
	return out.Durable || r.entries.HasEdits()
}

// Commit implements entity.Host.
func (h host) Commit(w *shard.Worker, game *entity.Part, out *part.Outcome, snapshot []byte) {
	r := h.room
	r.updateEndBeforeCommit(w, out)
	r.markViewsDirtyIfChanged(out)
	if out.Changed && r.isTickOrCastToTickingRoom() && !r.needsImmediateCommit(out) {
		r.deferCommit(w.Now(), snapshot)
		out.Changed = false
	}

	switch {
	case out.Changed && r.commitAt.IsZero():
		game.Commit(&r.local.Change, snapshot)
	case out.Changed:
		game.SetSnapshot(snapshot)
		r.commitDeferredSnapshot()
	case !r.commitAt.IsZero() && r.needsImmediateCommit(out):
		r.commitDeferredSnapshot()
	}
	r.entries.Commit(&r.local.Change)
}

// isTickOrCastToTickingRoom reports whether the handler is a tick, or that of a client's cast to a room that ticks.
func (r *Entity) isTickOrCastToTickingRoom() bool {
	c := &r.local.Context
	isCast := c.To.Client && !c.Wants
	return c.IsTick || isCast && r.Timers.Period("", actor.Tick) > 0
}

// deferCommit keeps the state that the handler left behind, without sending it to the copies.
func (r *Entity) deferCommit(now time.Time, snapshot []byte) {
	if bytes.Equal(r.game.Snapshot, snapshot) {
		return
	}
	if r.commitAt.IsZero() {
		r.commitAt = now.Add(lazyCommitDelay)
		r.replicatedSnapshot = append(r.replicatedSnapshot[:0], r.game.Snapshot...)
	}
	r.game.SetSnapshot(snapshot)
}

func (r *Entity) commitDeferredSnapshot() {
	r.local.Change.Replace(entity.RoomSection, r.replicatedSnapshot, r.game.Snapshot)
	r.commitAt = time.Time{}
}
