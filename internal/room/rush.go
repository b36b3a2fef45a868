package room

import (
	"bytes"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// rush collects the joins of a crowd, so that they are one change for the copies and their answers share writes. A join that waits here
// is as safe as one in the mailbox: the player's entity keeps it until it is answered.
type rush struct {
	joins []envelope.Envelope // paused, see shard.Pause
	since time.Time           // when the first of them came
	calm  time.Time           // until then no join waits

	// While the joins are executed: the new members whose relays do not know of them yet, and the offset at which all of them joined.
	unattached map[envelope.NodeID]map[string]uint64
	offset     uint64
}

const (
	rushMembers = 128 // a smaller room lets no join wait
	rushJoins   = 32  // so many are executed together
	// If fewer came in Deps.RushWait, there is no rush, or the next players wait for these answers. Then no join waits for so long.
	calmFor = time.Second
)

// joinsLater takes a client's join that is to wait for others.
func (h *Entity) joinsLater(w *shard.Worker, e *envelope.Envelope) bool {
	isJoin := e.Kind == envelope.Call && e.Event == part.JoinEvent && e.Flags.Has(envelope.FlagClient)
	isCrowd := h.deps.RushWait > 0 && h.members.Len() >= rushMembers
	r := &h.rush
	if !isJoin || !isCrowd || w.Now().Before(r.calm) {
		return false
	}

	join := *e
	join.Key = h.Key
	join.Payload = bytes.Clone(e.Payload)
	shard.Pause(&join)
	r.joins = append(r.joins, join)

	switch len(r.joins) {
	case 1:
		r.since = w.Now()
		w.WakeAt(r.since.Add(h.deps.RushWait))
	case rushJoins:
		h.executeJoins(w)
	}
	return true
}

// executeJoins executes the joins that wait. It runs before anything else, so that no later call of a player overtakes its join.
func (h *Entity) executeJoins(w *shard.Worker) {
	joins := h.rush.joins
	if len(joins) == 0 {
		return
	}

	h.rush.joins = nil
	if w.Now().Sub(h.rush.since) >= h.deps.RushWait {
		h.rush.calm = w.Now().Add(calmFor)
	}

	h.start()
	h.rush.unattached = map[envelope.NodeID]map[string]uint64{}
	for i := range joins {
		if shard.Resume(&joins[i]) { // otherwise the player's entity has given it up
			h.called(w, &joins[i])
			h.CloseIfAsked(w)
		}
	}

	h.attachAll()
	h.rush.unattached = nil
	h.finish(w)
}

// attachLater notes a new member for attachAll.
func (r *rush) attachLater(m *member) {
	r.offset = m.joined
	if r.unattached[m.node] == nil {
		r.unattached[m.node] = map[string]uint64{}
	}
	r.unattached[m.node][m.name] = m.conn
}

// attachAll sends one message to each relay with new members. It must leave before any other message to a relay.
func (h *Entity) attachAll() {
	for node, conns := range h.rush.unattached {
		h.Outbox.ToNode(node, stream.Source{Topic: h.topic, Term: h.term()}.AttachAll(node, conns, h.rush.offset))
	}
	clear(h.rush.unattached)
}
