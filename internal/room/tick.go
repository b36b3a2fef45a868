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
// copies get the snapshot after commitEvery, or with the next change that somebody relies on.

// commitEvery is how much of a ticking room's past is lost when the room gets another owner.
const commitEvery = time.Second

// counts reports whether a handler did more than change the state and send pushes outside the stream. Example: a tick pays the winner. If
// the copies had the payment without the state, the next owner would pay again.
func (h *Entity) counts(out *part.Outcome) bool {
	for i := range out.Effects {
		if out.Effects[i].Kind != part.EffectAnnounce {
			return true
		}
	}
	return out.Durable || h.entries.Edited()
}

// Commit implements entity.Host.
func (o host) Commit(w *shard.Worker, game *entity.Part, out *part.Outcome, snapshot []byte) {
	h := o.home
	h.noteChange(out)
	if out.Changed && h.mayCommitLater() && !h.counts(out) {
		h.commitLater(w.Now(), snapshot)
		out.Changed = false
	}

	switch {
	case out.Changed && h.commitAt.IsZero():
		game.Commit(&h.local.Change, snapshot)
	case out.Changed:
		game.Keep(snapshot)
		h.recordSnapshot()
	case !h.commitAt.IsZero() && h.counts(out):
		h.recordSnapshot()
	}
	h.entries.Commit(&h.local.Change)
}

// mayCommitLater reports whether the handler is a tick, or that of a client's cast to a room that ticks.
func (h *Entity) mayCommitLater() bool {
	c := &h.local.Context
	isCast := c.To.Client && !c.Wants
	return c.IsTick || isCast && h.Timers.Period("", actor.Tick) > 0
}

// commitLater keeps the state that the handler left behind, without sending it to the copies.
func (h *Entity) commitLater(now time.Time, snapshot []byte) {
	if bytes.Equal(h.game.Snapshot, snapshot) {
		return
	}
	if h.commitAt.IsZero() {
		h.commitAt = now.Add(commitEvery)
		h.recorded = append(h.recorded[:0], h.game.Snapshot...)
	}
	h.game.Keep(snapshot)
}

func (h *Entity) recordSnapshot() {
	h.local.Change.Replace(entity.RoomSection, h.recorded, h.game.Snapshot)
	h.commitAt = time.Time{}
}
