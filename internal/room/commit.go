package room

import (
	"bytes"
	"time"

	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
)

// A room may tick 60 times a second, and update its members on every third tick. The replicas need a state only when something leaves the
// room (rule 1 of docs/how-it-works/architecture.md). Until then the result of a tick stays in the room's snapshot, to which a failed
// handler rolls back.

// lazyCommitDelay is how long replication may be delayed for ticks that have produced no output.
const lazyCommitDelay = time.Second

// Commit implements entity.Host.
func (h host) Commit(w *shard.Worker, game *entity.Part, out *part.Outcome, snapshot []byte) {
	r := h.room
	c := &r.local.Context
	r.updateEndBeforeCommit(w, out)
	if hasEffect := out.Changed || len(out.Effects) > 0; r.incarnation.current == 0 && hasEffect && game.Game().Player != nil {
		r.incarnation.begin(r.clusterTime(w), &r.local.Change)
	}
	if c.IsPendingInput() {
		r.addPendingInput(out)
		return
	}

	r.markViewsDirtyIfChanged(w.Now(), out)
	if out.Changed {
		r.releasePendingInputs(w) // the snapshot has their changes
	}

	isCastBetweenTicks := c.To.Client && !c.Wants && r.tickPeriod() > 0
	switch isLazy := (c.IsTick || isCastBetweenTicks) && !out.Durable; {
	case !out.Changed:
	case isLazy:
		r.deferCommit(w.Now(), snapshot)
	case r.commitAt.IsZero():
		game.Commit(&r.local.Change, snapshot)
	default:
		game.SetSnapshot(snapshot)
		r.commitDeferredSnapshot()
	}
	r.entries.Commit(&r.local.Change)
}

// deferCommit saves the handler's resulting state locally, without replicating it.
func (r *Entity) deferCommit(now time.Time, snapshot []byte) {
	if r.game.HasSnapshot && bytes.Equal(r.game.Snapshot, snapshot) {
		return
	}
	if r.commitAt.IsZero() {
		r.commitAt = now.Add(lazyCommitDelay)
		r.replicatedSnapshot = append(r.replicatedSnapshot[:0], r.game.Snapshot...)
	}
	r.game.SetSnapshot(snapshot)
}

// commitDeferredSnapshotIfNeeded runs at the end of each message. It replicates the game state that ticks have left unreplicated, if that
// is due, or if the room sends or saves anything, which may depend on that state. Example: a tick pays the winner. If the copies had the
// payment without the state, the next owner would pay again.
func (r *Entity) commitDeferredSnapshotIfNeeded(now time.Time) {
	if r.commitAt.IsZero() {
		return
	}
	if r.Outbox.HasMessages() || r.HasChanged() || !r.commitAt.After(now) {
		r.commitDeferredSnapshot()
	}
}

func (r *Entity) commitDeferredSnapshot() {
	r.local.Change.Replace(state.RoomPartSection, r.replicatedSnapshot, r.game.Snapshot)
	r.commitAt = time.Time{}
}
