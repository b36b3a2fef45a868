package room

import (
	"time"

	"gamed/internal/entity/deliver"
	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// undone decides whether what a handler did has to be undone although the handler returned. Then why is the answer. The reasons are, in
// this order:
//   - The change must be in the store, and the store is not available.
//   - The handler sends messages to a receiver for which too many wait already.
//   - The room refused the message in a way that promises that nothing was changed, see [part.Outcome.Undone].
func (h *Home) undone(out *part.Outcome) (why part.Answer, yes bool) {
	m := h.l.ctx.Message
	switch {
	case out.Durable && h.d.Replica.Storable(h.key) != nil:
		return failed(protocol.CodeUnavailable, time.Second, "the store is not available, and this change must be in it; nothing was changed"), true
	case out.HasDelivered && h.post.FullFor(out.Effects, m.Once):
		return failed(protocol.CodeBusy, time.Second, "too many messages wait for a player or room that cannot be reached"), true
	case out.Undone(m):
		return out.Answer, true
	}
	return why, false
}

// undo returns the room to its committed state. The effects of the handler have not been executed yet.
func (h *Home) undo() {
	h.members.undo()
	h.entries.Undo()
	_, id, _ := protocol.SplitTopic(h.topic)
	h.impl = h.game.Room(id)
	if h.kept {
		var err error
		if h.impl, err = state.Restore(h.impl, h.snapshot); err != nil {
			h.d.Log.Error("committed state cannot be restored", "key", h.key, "err", err)
		}
	}
}

// posted returns the room's Post, and makes it at the first use.
func (h *Home) posted() *deliver.Post {
	if h.post == nil {
		h.post = &deliver.Post{}
	}
	return h.post
}

// receive lets the room execute messages that other entities sent with Context.Deliver.
func (h *Home) receive(w *shard.Worker, e *envelope.Envelope) {
	if h.o.Full() || h.post.Full() {
		return // the senders send them again
	}
	h.posted().Receive(&h.l.change, w.Now(), h.key, e, &h.o, func(m *deliver.Incoming) part.Answer { return h.once(w, m) })
}

// once lets the room execute a delivered message.
func (h *Home) once(w *shard.Worker, m *deliver.Incoming) part.Answer {
	h.closeIfAsked(w)
	switch left := h.q.Left(w.Now()); {
	case h.impl == nil || m.Topic != h.topic:
		return failed(protocol.CodeNotFound, -1, "no such topic")
	case left > 0:
		return failed(protocol.CodeUnavailable, left, "quarantined after repeated failures")
	}
	c := h.begin(w, &m.Message, nil)
	c.Delivery = m.ID
	if failure := h.run(w, func() { h.impl.Call(c, &m.Message) }); failure != nil {
		return failed(failure.Code, -1, failure.Text)
	}
	out := c.Outcome()
	if why, yes := h.undone(out); yes {
		h.undo()
		return why
	}
	h.commit(out)
	h.effects(w, out.Effects)
	if !out.Answer.Set {
		return part.Answer{Set: true, Code: protocol.CodeOK}
	}
	return out.Answer
}

// outcomes tells the room the outcomes of the messages that it sent with Context.Deliver.
func (h *Home) outcomes(w *shard.Worker, e *envelope.Envelope) {
	h.posted().Answered(&h.l.change, w.Now(), h.key, e, &h.o, func(_ string, d *part.Delivery) bool {
		h.closeIfAsked(w)
		r, ok := h.impl.(part.Deliverer)
		return !ok || h.invoke(w, func(c *part.Context) {
			r.Delivered(c, d)
		})
	})
}
