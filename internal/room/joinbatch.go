package room

import (
	"bytes"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/sched"
	"gamed/internal/shard"
)

// joinBatch collects the joins of a crowd, so that they are one change for the copies and their answers share writes. A join that waits
// here is as safe as one in the mailbox: the player's entity keeps it until it is answered.
type joinBatch struct {
	joins         []envelope.Envelope
	firstAt       time.Time // when the first of them came
	disabledUntil time.Time // until then no join waits

	// While the joins are executed: the new members whose relays do not know of them yet, and the offset at which all of them joined.
	unattached map[envelope.NodeID]map[string]uint64
	offset     uint64
}

const (
	minMembersForBatching = 128 // a smaller room lets no join wait
	joinBatchSize         = 32  // so many are executed together
	// If fewer came in Deps.JoinBatchWait, there is no crowd, or the next players wait for these answers. Then no join waits for so long.
	batchingPause = time.Second
)

// tryQueueJoinForBatch takes a client's join that is to wait for others.
func (r *Entity) tryQueueJoinForBatch(w *shard.Worker, e *envelope.Envelope) bool {
	isJoin := e.Kind == envelope.Call && e.Event == part.JoinEvent && e.Flags.Has(envelope.FlagClient)
	isCrowd := r.deps.JoinBatchWait > 0 && r.members.Len() >= minMembersForBatching
	batch := &r.joinBatch
	if !isJoin || !isCrowd || w.Now().Before(batch.disabledUntil) {
		return false
	}

	join := *e
	join.Key = r.Key
	join.Payload = bytes.Clone(e.Payload)
	batch.joins = append(batch.joins, join)

	switch len(batch.joins) {
	case 1:
		batch.firstAt = w.Now()
		w.WakeAt(batch.firstAt.Add(r.deps.JoinBatchWait))
	case joinBatchSize:
		r.executeBatchedJoins(w)
	}
	return true
}

// executeBatchedJoins executes the joins that wait. It runs before anything else, so that no later call of a player overtakes its join.
func (r *Entity) executeBatchedJoins(w *shard.Worker) {
	joins := r.joinBatch.joins
	if len(joins) == 0 {
		return
	}

	r.joinBatch.joins = nil
	if w.Now().Sub(r.joinBatch.firstAt) >= r.deps.JoinBatchWait {
		r.joinBatch.disabledUntil = w.Now().Add(batchingPause)
	}

	r.beginMessage()
	r.joinBatch.unattached = map[envelope.NodeID]map[string]uint64{}
	for i := range joins {
		r.handleCall(w, &joins[i])
		r.CloseIfAsked(w)
	}

	r.flushQueuedAttaches()
	r.joinBatch.unattached = nil
	r.finishMessage(w)
}

// queueAttach records a new member for flushQueuedAttaches.
func (b *joinBatch) queueAttach(m *member) {
	b.offset = m.joinOffset
	if b.unattached[m.node] == nil {
		b.unattached[m.node] = map[string]uint64{}
	}
	b.unattached[m.node][m.name] = m.conn
}

// flushQueuedAttaches sends one message to each relay with new members. It must leave before any other message to a relay.
func (r *Entity) flushQueuedAttaches() {
	for node, connByMember := range sched.Range(r.joinBatch.unattached) {
		r.Outbox.ToNode(node, stream.Source{Topic: r.topic, Term: r.ownerTerm()}.AttachAll(node, connByMember, r.joinBatch.offset))
	}
	clear(r.joinBatch.unattached)
}
