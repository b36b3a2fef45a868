package replica

import (
	"slices"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// storing contains the messages that an entity sent together with a durable change. They leave when both the copies and the store have the
// change. Later messages do not wait for them, so the game goes on while a database hangs.
type storing struct {
	seq       uint64 // of the change
	since     time.Time
	told      bool // the callers have been told that it takes long
	inherited bool // the change was made before the entity was built, so its messages are not known
	list      []sending
}

// Durable marks the change of the message being handled as durable. The store must have it before any message reveals it.
func (o *Outbox) Durable() { o.durable = true }

// unstoredSection is in a state while the store lacks a durable change of it. The next owner then waits for the store, too.
const unstoredSection = "fu"

// mark adds or removes unstoredSection.
func (o *Outbox) mark(c *state.Change) {
	waits := o.behind || len(o.storing) > 0
	if waits && !o.marked {
		c.Put(unstoredSection, []byte{1})
	} else if !waits && o.marked {
		c.Delete(unstoredSection)
	}
	o.marked = waits
}

// Repeats says that the message being handled gets a kept answer. If that may be the answer to a durable change that the store lacks, it
// waits for the store. checked means that the caller has looked for the first answer with Unstored.
func (o *Outbox) Repeats(checked bool) {
	o.durable = o.durable || len(o.storing) > 0 && (!checked || o.storing[0].inherited)
}

// maxKeptDelivers bounds what keepDelivers keeps. It drops further messages, and their senders try again.
const maxKeptDelivers = 64

// keepDelivers makes the retries of Deliver and their answers wait for the store. Otherwise a power cut could leave the credit of a
// transfer in the store without its debit, or the other way round.
func (o *Outbox) keepDelivers(b *batch) {
	last := &o.storing[len(o.storing)-1]
	b.list = slices.DeleteFunc(b.list, func(x sending) bool {
		waits := x.env.Kind == envelope.Deliver || x.env.Kind == envelope.Delivered
		if waits && len(last.list) < maxKeptDelivers {
			last.add(x)
		}
		return waits
	})
}

// Storable returns nil when durable changes are possible now. Otherwise a durable change must not be started, because it could not be
// acknowledged.
func (p *Policy) Storable(key string) error {
	if p.Store == nil {
		return nil
	}
	return p.Store.Ready(shard.PartitionOf(key))
}

// keepBack makes the messages in a batch wait for the store.
func (o *Outbox) keepBack(p *Policy, now time.Time, key string, b *batch, whole func(*state.Change)) {
	_, seq := o.version()
	s := storing{seq: seq, since: now}
	if b != nil {
		for i := range b.list {
			s.add(b.list[i])
		}
	}
	if n := len(o.storing); n >= maxKeptDelivers && o.storing[n-2].seq == seq {
		o.storing = o.storing[:n-1] // only retries wait for the same change; the older one can be dropped, because its caller asks again
	}
	o.storing = append(o.storing, s)
	o.saveNow(p, now, key, whole)
}

func (s *storing) add(x sending) {
	x.env.Payload = append([]byte(nil), x.env.Payload...)
	shard.Pause(&x.env)
	s.list = append(s.list, x)
}

// storeAgain is how long the outbox waits for the store's answer before it gives the state to the store again.
const storeAgain = time.Second

// saveNow gives the state to the store. When the store has it, the entity gets a message through its mailbox.
func (o *Outbox) saveNow(p *Policy, now time.Time, key string, whole func(*state.Change)) {
	term, seq := o.version()
	word := envelope.Envelope{Kind: envelope.Acked, Key: key, Part: shard.PartitionOf(key), Conn: term, Ref: seq}
	o.Save(p, key, whole, func() { _ = p.Router.Route(&word) }) // a full mailbox loses this message; the state is then saved again
	o.saving.due = now.Add(storeAgain)
}

// Acked handles the store's confirmation, and releases the messages that waited for it.
func (o *Outbox) Acked(p *Policy, e *envelope.Envelope) {
	term, seq := o.version()
	if e.Conn != term {
		return // the state is saved again with the present term
	}
	n := 0
	for ; n < len(o.storing) && o.storing[n].seq <= e.Ref; n++ {
		for i := range o.storing[n].list {
			x := &o.storing[n].list[i]
			shard.Resume(&x.env)
			p.Parts.behind(o, x.node, &x.env)
		}
	}
	if n == 0 {
		return
	}
	if o.storing = append([]storing(nil), o.storing[n:]...); len(o.storing) == 0 {
		if o.storing = nil; e.Ref >= seq {
			o.saving.due = time.Time{}
		} else {
			o.saving.due = time.Now().Add(saveAfter)
		}
	}
}

// Unstored looks for a message that waits for the store. It returns since when the message has waited.
func (o *Outbox) Unstored(which func(e *envelope.Envelope) bool) (since time.Time, waits bool) {
	for _, s := range o.storing {
		for i := range s.list {
			if which(&s.list[i].env) {
				return s.since, true
			}
		}
	}
	return since, false
}

// StoreWait is how long an answer waits for the store before the caller is told to ask again.
const StoreWait = 3 * time.Second

// Overdue calls f once for each message that has waited for the store for StoreWait. The message continues to wait.
func (o *Outbox) Overdue(now time.Time, f func(e *envelope.Envelope)) {
	for n := range o.storing {
		if s := &o.storing[n]; !s.told && now.Sub(s.since) >= StoreWait {
			s.told = true
			for i := range s.list {
				f(&s.list[i].env)
			}
		}
	}
}
