package entity

import (
	"gamed/internal/entity/deliver"
	"gamed/internal/entity/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// ensurePost returns the entity's Post, and makes it at the first use. Most entities never need one.
func (r *Runtime) ensurePost() *deliver.Post {
	if r.post == nil {
		r.post = &deliver.Post{}
	}
	return r.post
}

// receive lets the parts execute messages that other entities sent with Deliver.
func (r *Runtime) receive(w *shard.Worker, batch *deliver.Batch) {
	if r.IsBusy() {
		return // the senders send them again
	}
	r.ensurePost().Receive(&r.local.Change, w.Now(), r.Key, batch, &r.Outbox, func(m *deliver.Incoming) part.Answer {
		if refusal := r.Quarantined(w); refusal != nil {
			return *refusal
		}
		p, refusal := r.host.Part(m.Topic)
		if p == nil {
			return *refusal
		}
		f := r.Begin(w, p)
		if f.Message, f.Delivery = &m.Message, m.ID; m.IsDurable { // otherwise the sender could forget what the receiver then loses
			r.local.Context.Durable()
		}
		out := r.Call(w, p, false)
		if out.Forward {
			return part.Failed(protocol.CodeInvalid, -1, "a message of another entity was forwarded")
		}
		r.Execute(w, p, out)
		return out.Answer
	})
}

// reportOutcomes tells the parts the outcomes of the messages that they sent with Deliver.
func (r *Runtime) reportOutcomes(w *shard.Worker, answer *deliver.Outcomes) {
	r.ensurePost().Answered(&r.local.Change, w.Now(), r.Key, answer, &r.Outbox, func(topic string, d *part.Delivery) bool {
		p := r.PartOf(topic)
		return p != nil && Invoke(r, w, p, func(h part.Deliverer, c *part.Context) { h.Delivered(c, d) })
	})
}
