// Package replica keeps the state of every entity on several nodes, so that the death of a node loses nothing that was acknowledged.
//
// [Partitions] is a node's share of all state. It is a step machine without a goroutine: tables, messages and ticks go in, messages come
// out. Each running entity has an [Outbox], which is its way into Partitions:
//
//	o.ToNode(gateway, &reply)              // while the entity handles a message: nothing leaves yet
//	o.Finish(p, now, key, &change, whole)  // the change goes to the copies; the reply leaves when all have confirmed it
//
// This package keeps rules 1, 2 and 4 of docs/ARCHITECTURE.md.
package replica

import (
	"sync"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/protocol"
)

// Router is how an outbox sends.
type Router interface {
	Self() envelope.NodeID
	Table() *shard.Table
	Route(e *envelope.Envelope) error
	ToNode(n envelope.NodeID, e *envelope.Envelope) error
}

// Policy is what all outboxes of a node share. Its fields do not change.
type Policy struct {
	Router Router
	Parts  *Partitions
	Store  Saver // gets the states of changed entities; nil: there is no store
}

// Outbox holds back what an entity sends until every copy has the state behind it. It belongs to one entity, and so to one goroutine. The
// zero value is ready.
type Outbox struct {
	at      *partition // nil until the entity has handled something
	record  *Record    // nil: the entity has no state
	batch   *batch     // of the message being handled; nil: it has sent nothing
	saving  saving
	storing []storing // in order
	poisons []byte    // see poisonSection
	part    uint16
	durable bool // the message being handled has changed something durable
	marked  bool // the state has unstoredSection
	behind  bool // what Last sends belongs to the last entry of storing
}

const (
	// MaxHeld is how many messages of one partition may wait for the copies. Beyond it, calls are answered busy.
	MaxHeld = 4096
	// MaxHeldBytes bounds their payloads in the same way.
	MaxHeldBytes = 8 << 20
	// MaxState is the largest state that one entity should have, in bytes.
	MaxState = 64 << 20
	// maxWhole is the largest state that a copy accepts. It is far above MaxState, because a refused state holds up its whole partition.
	maxWhole = 16 * MaxState

	maxChange = 1 << 20 // bytes; instead of a longer change the whole state is sent, in pieces
)

type sending struct {
	env  envelope.Envelope
	node envelope.NodeID // zero: by key
}

// held is a message that leaves when all copies have the change with the number in its field after.
type held struct {
	sending
	after uint64
}

// batch has the messages that an entity sends while it handles one message. Its memory goes from one outbox to the next, so that an
// entity at rest holds none.
type batch struct{ list []sending }

var batches = sync.Pool{New: func() any { return new(batch) }}

// keptBatch is the longest batch whose memory is kept.
const keptBatch = 256

// Route sends by key when the message is done.
func (o *Outbox) Route(e *envelope.Envelope) { o.add(e, envelope.NodeID{}) }

// ToNode sends to a node when the message is done.
func (o *Outbox) ToNode(n envelope.NodeID, e *envelope.Envelope) { o.add(e, n) }

func (o *Outbox) add(e *envelope.Envelope, n envelope.NodeID) {
	if o.batch == nil {
		o.batch = batches.Get().(*batch)
	}
	o.batch.list = append(o.batch.list, sending{env: *e, node: n})
}

// free gives the batch's memory to the next one.
func (b *batch) free() {
	if b == nil {
		return
	}
	clear(b.list)
	if b.list = b.list[:0]; cap(b.list) <= keptBatch {
		batches.Put(b)
	}
}

// Full reports whether the copies are so far behind that the entity should refuse calls.
func (o *Outbox) Full() bool { return o.waits() && o.at.full() }

// Waits reports whether a copy lacks a change of the entity, or the store lacks a durable one.
func (o *Outbox) Waits() bool { return len(o.storing) > 0 || o.waits() }

// Finish ends the handling of a message. The change goes to the copies. The messages that the entity sent leave, or wait for the copies.
// whole writes the entity's whole state, with the change.
func (o *Outbox) Finish(p *Policy, now time.Time, key string, change *state.Change, whole func(*state.Change)) {
	if p.Store == nil {
		p.Parts.commit(o, key, change)
		return
	}
	b, changed := o.batch, !change.Empty()
	if o.behind, o.durable = o.durable, false; o.behind {
		o.batch = nil // its messages wait for the store
	} else if len(o.storing) > 0 && b != nil {
		o.keepDelivers(b)
	}
	o.mark(change)
	p.Parts.commit(o, key, change)
	o.schedule(p, now, changed)
	if o.behind {
		o.keepBack(p, now, key, b, whole)
		b.free()
	} else if p.Parts.stopping.Load() {
		o.Flush(p, key, whole)
	}
}

// Last sends to a node after everything else that the message sent. Call it after Finish. It copies e only if e has to wait.
func (o *Outbox) Last(p *Policy, n envelope.NodeID, e *envelope.Envelope) {
	if o.behind {
		o.storing[len(o.storing)-1].add(sending{*e, n})
		return
	}
	p.Parts.behind(o, n, e)
}

// Restored is called when an entity has been built from the state s, before it changes anything.
func (o *Outbox) Restored(p *Policy, now time.Time, key string, s state.Sections, whole func(*state.Change)) {
	o.poisons = s[poisonSection]
	count, stored := s[storedSection]
	c := protocol.NewCursor(count)
	last, _ := c.Uint()
	_, marked := s[unstoredSection]
	o.marked = marked && !stored && p.Store != nil
	p.Parts.resume(o, key, last, whole)
	if stored {
		o.saving.term, _ = o.version()
	} else if o.marked {
		o.keepBack(p, now, key, nil, whole)
		o.storing[0].inherited = true
	}
}

// Drop tells the copies that the entity has left memory. If stored is false, it has no state, and the store forgets it too.
func (o *Outbox) Drop(p *Policy, key string, stored bool) {
	if term, count := o.version(); !stored && p.Store != nil && term != 0 {
		p.Store.Put(store.Record{Part: o.part, Key: key, Term: term, Count: count + 1}, nil) // if this fails, a record stays that nothing needs
	}
	if o.record == nil {
		return
	}
	o.at.mu.Lock()
	defer o.at.mu.Unlock()
	if o.at.owner != nil && o.at.records[key] == o.record {
		p.Parts.drop(o.at, o.part, key)
	}
	o.record = nil
}
