package room

import (
	"bytes"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// joinBatch batches a burst of joins, so that they replicate as one change and their replies share writes. A join that waits here is as
// safe as one in the mailbox: the player's entity retains it until the reply arrives.
type joinBatch struct {
	joins         []envelope.Envelope
	firstAt       time.Time // when the first join arrived
	disabledUntil time.Time // joins are not batched before this time

	// While the joins are executed: the new members whose relays do not know of them yet, and the offset at which all of them joined.
	unattached map[envelope.NodeID]map[string]uint64
	offset     uint64
}

// If a batch does not fill within Deps.JoinBatchWait, either there is no burst, or the next joins are sent only after the replies to the
// queued ones. Batching is then disabled for this long.
const batchingPause = time.Second

// joinBatchSize is the number of joins that are executed together.
var joinBatchSize = knob.New("room: batch of joins", 32, 2)

var minMembersForBatching = knob.New("room: members before joins are batched", 128, 1)

// tryQueueJoinForBatch adds a client's join to the batch, if batching applies.
func (r *Entity) tryQueueJoinForBatch(w *shard.Worker, e *envelope.Envelope) bool {
	isJoin := e.Kind == envelope.Call && e.Event == part.JoinEvent && e.Flags.Has(envelope.FlagClient)
	isCrowd := r.deps.JoinBatchWait > 0 && minMembersForBatching.IsReached(r.members.Len())
	if !isJoin || !isCrowd {
		return false
	}

	if r.joinBatch == nil {
		r.joinBatch = &joinBatch{}
	}
	batch := r.joinBatch
	if w.Now().Before(batch.disabledUntil) {
		return false
	}

	join := *e
	join.Key = r.Key
	join.Payload = bytes.Clone(e.Payload)
	batch.joins = append(batch.joins, join)

	switch {
	case len(batch.joins) == 1:
		batch.firstAt = w.Now()
		w.WakeAt(batch.firstAt.Add(r.deps.JoinBatchWait))
	case joinBatchSize.IsReached(len(batch.joins)):
		r.executeBatchedJoins(w)
	}
	return true
}

// executeBatchedJoins executes the queued joins. It runs before anything else, so that no later call of a player overtakes its join.
func (r *Entity) executeBatchedJoins(w *shard.Worker) {
	if r.joinBatch == nil || len(r.joinBatch.joins) == 0 {
		return
	}

	joins := r.joinBatch.joins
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

func (b *joinBatch) isExecuting() bool { return b != nil && b.unattached != nil }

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
	if !r.joinBatch.isExecuting() {
		return
	}
	for node, connByMember := range sched.Range(r.joinBatch.unattached) {
		r.Outbox.ToNode(node, r.relayMessageBuilder().AttachAll(node, connByMember, r.joinBatch.offset))
	}
	clear(r.joinBatch.unattached)
}
