package player

import (
	"time"

	"gamed/internal/entity/deliver"
	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// undone decides whether what a handler did has to be undone although the handler returned. nil: it stays. Otherwise the result has the
// answer. The reasons are, in this order:
//   - The change must be in the store, and the store is not available.
//   - The handler sends messages to a receiver for which too many wait already.
//   - The part refused the message in a way that promises that nothing was changed, see [part.Outcome.Undone].
func (p *Entity) undone(out *part.Outcome) *part.Outcome {
	m := p.l.ctx.Message
	once := m != nil && m.Once
	switch {
	case out.Durable && p.d.Replica.Storable(p.key) != nil:
		return p.failed(protocol.CodeUnavailable, time.Second, "the store is not available, and this change must be in it; nothing was changed")
	case out.HasDelivered && p.post.FullFor(out.Effects, once):
		return p.failed(protocol.CodeBusy, time.Second, "too many messages wait for a player or room that cannot be reached")
	case out.Undone(m):
		p.l.failure.Answer = out.Answer
		return &p.l.failure
	case p.l.replay && m != nil && m.Client && (out.Changed || out.HasDelivered) && !out.Forward:
		// The client may have the first answer, for example "not enough money". If not, it sends the call again.
		return p.failed(protocol.CodeBusy, 0, "the call was interrupted: send it again")
	}
	return nil
}

// undo returns a part to its committed state. The effects of the handler have not been executed yet.
func (p *Entity) undo(pt *topicPart) {
	p.l.Tallies.Undo()
	p.l.added = p.l.added[:0]
	_, id, _ := protocol.SplitTopic(pt.topic)
	pt.impl = pt.game.Player(id)
	if pt.kept {
		var err error
		if pt.impl, err = state.Restore(pt.impl, pt.snapshot); err != nil {
			p.d.Log.Error("committed state cannot be restored", "key", p.key, "topic", pt.topic, "err", err)
		}
	}
}

// posted returns the player's Post, and makes it at the first use. Most players never need one.
func (p *Entity) posted() *deliver.Post {
	if p.post == nil {
		p.post = &deliver.Post{}
	}
	return p.post
}

// receive lets the parts execute messages that other entities sent with Context.Deliver.
func (p *Entity) receive(w *shard.Worker, e *envelope.Envelope) {
	if p.o.Full() || p.post.Full() {
		return // the senders send them again
	}
	p.posted().Receive(&p.l.change, w.Now(), p.key, e, &p.o, func(m *deliver.Incoming) part.Answer { return p.once(w, m) })
}

// once lets a part execute a delivered message.
func (p *Entity) once(w *shard.Worker, m *deliver.Incoming) part.Answer {
	if left := p.q.Left(w.Now()); left > 0 {
		return failed(protocol.CodeUnavailable, left, "quarantined after repeated failures")
	}
	pt, _, fail := p.target([]byte(m.Topic))
	switch {
	case fail != nil:
		return *fail
	case pt == nil:
		return noPart
	}
	f := p.begin(w, pt)
	f.Message, f.Delivery = &m.Message, m.ID
	out := p.handle(w, pt)
	if out.Forward {
		return failed(protocol.CodeInvalid, -1, "a message of another entity was forwarded")
	}
	a := out.Answer
	p.effects(w, pt, out.Effects)
	return a
}

// outcomes tells the parts the outcomes of the messages that they sent with Context.Deliver.
func (p *Entity) outcomes(w *shard.Worker, e *envelope.Envelope) {
	p.posted().Answered(&p.l.change, w.Now(), p.key, e, &p.o, func(topic string, d *part.Delivery) bool {
		pt := p.partOf(topic)
		if pt == nil {
			return false
		}
		h, ok := pt.impl.(part.Deliverer)
		return !ok || p.invoke(w, pt, func(c *part.Context) {
			h.Delivered(c, d)
		})
	})
}
