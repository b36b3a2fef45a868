package replica

import (
	"sync"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// resume connects an outbox to the record of an entity that was built from a state. If that state is not the record's own, the copies get
// it as a whole: it came from the store, from a split or from before a panic. Its changes are numbered above last.
func (ps *Partitions) resume(o *Outbox, key string, last uint64, whole func(*state.Change)) {
	o.part = shard.PartitionOf(key)
	p := &ps.parts[o.part]
	o.at = p
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.records[key]
	switch {
	case r != nil && r.phase == building:
		o.record, r.phase = r, running
	case p.owner == nil:
		if r != nil && r.phase == running {
			o.record, r.term = r, 0
		}
	default:
		skip := max(last, p.last) - p.last
		p.last += skip
		o.record = ps.change(p, key)
		var c state.Change
		whole(&c)
		for _, f := range p.owner.followers {
			if f.progress == following && skip == 0 && c.Len() <= pieceSize {
				ps.give(p, o.part, f, key, o.record, &c)
			} else if f.progress != lost {
				ps.sendAnew(o.part, f, key)
			}
		}
		ps.release(p)
	}
}

// change gives the next number to a change of a running entity, and returns the entity's record.
func (ps *Partitions) change(p *partition, key string) *Record {
	r := p.records[key]
	if r == nil {
		r = &Record{}
		p.records[key] = r
	}
	p.last++
	r.term, r.seq, r.changed, r.phase, r.sections = p.term, p.last, ps.now.Load(), running, nil
	r.wait.Store(p.last)
	return r
}

// version returns the owner's term and the number of the entity's last change. Both are 0 if the entity has no state, or if this node is
// no longer its owner.
func (o *Outbox) version() (term, count uint64) {
	if o.record == nil {
		return 0, 0
	}
	o.at.mu.Lock()
	defer o.at.mu.Unlock()
	if o.at.owner == nil {
		return 0, 0
	}
	return o.at.term, o.record.seq
}

// commit ends the handling of a message. It adds the entity's change to the committed state. Then the messages that the entity sent leave,
// or wait until the copies have confirmed the change.
func (ps *Partitions) commit(o *Outbox, key string, change *state.Change) {
	if o.at == nil {
		o.part = shard.PartitionOf(key)
		o.at = &ps.parts[o.part]
	}
	p, b := o.at, o.batch
	o.batch = nil
	if change.Empty() && !o.waits() { // the usual read
		if b == nil {
			return
		}
		for i := range b.list {
			ps.opt.Leave(&b.list[i].env, b.list[i].node)
		}
		b.free()
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.owner == nil || p.records[key] != o.record { // the node was replaced as owner: nobody may hear of this change. The worker drops the entity next
		if o.record != nil && !change.Empty() {
			o.record.term = 0 // no other node knows this state, so it must not match any version
		}
		b.free()
		return
	}
	if !change.Empty() {
		o.record = ps.change(p, key)
		if len(p.owner.followers) > 0 {
			p.owner.watch.start(ps, p.last)
			buf := buffers.Get().(*[]byte)
			*buf = change.Append((*buf)[:0])
			ps.spread(p, o.part, key, p.last, 0, *buf)
			buffers.Put(buf)
		}
		ps.release(p)
	}
	if b == nil {
		return
	}
	for i := range b.list {
		ps.let(p, o, &b.list[i])
	}
	b.free()
}

// let sends a message now, or queues it until the copies have confirmed everything before it. The partition must be locked.
func (ps *Partitions) let(p *partition, o *Outbox, s *sending) {
	if !o.waits() {
		ps.opt.Leave(&s.env, s.node)
		return
	}
	h := held{*s, p.last}
	h.env.Payload = append([]byte(nil), s.env.Payload...)
	shard.Pause(&h.env)
	p.owner.bytes += len(h.env.Payload)
	p.owner.held = append(p.owner.held, h)
	o.record.wait.Store(p.last) // so that the entity's next message does not overtake this one
}

// behind sends a message after all others that the entity sent while it handled its current message.
func (ps *Partitions) behind(o *Outbox, n envelope.NodeID, e *envelope.Envelope) {
	if !o.waits() {
		ps.opt.Leave(e, n)
		return
	}
	p := o.at
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.owner != nil && (o.record == nil || o.record.wait.Load() != never) {
		ps.let(p, o, &sending{*e, n})
	}
}

// waits reports whether the entity's messages must not leave now: the copies lack a change, or this node is no longer the owner.
func (o *Outbox) waits() bool {
	if o.record == nil {
		return o.at != nil && !o.at.is(shard.Owner)
	}
	return o.record.wait.Load() > o.at.confirmed.Load()
}

// buffers are for encoded changes, which are needed only until they are sent.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// full reports whether so many messages wait for the copies that the partition should refuse further commands.
func (p *partition) full() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.owner != nil && (len(p.owner.held) >= MaxHeld || p.owner.bytes >= MaxHeldBytes)
}

// drop deletes the record of an entity that has left memory, here and on the copies.
func (ps *Partitions) drop(p *partition, part uint16, key string) {
	delete(p.records, key)
	p.last++
	ps.spread(p, part, key, p.last, envelope.FlagDropped, nil)
	ps.release(p)
}

// Place is the partition of a key together with its term at the time when a call was sent. See Elsewhere.
type Place struct {
	term uint64 // 0: not recorded
	part uint16
}

// PlaceOf returns the current place of a key.
func (p *Policy) PlaceOf(key string) Place {
	part := shard.PartitionOf(key)
	return Place{p.Router.Table().PartTerm[part], part}
}

// Elsewhere reports whether the partition has a new owner, or the same owner with a new term, since at was recorded. A call that was sent
// before may then be lost, or its answer.
func (p *Policy) Elsewhere(at Place) bool {
	return at.term != 0 && p.Router.Table().PartTerm[at.part] != at.term
}

// Safe returns a function that reports whether every copy has all changes that this node, the owner, has made to a partition up to now.
func (ps *Partitions) Safe(part uint16) func() bool {
	p := &ps.parts[part]
	p.mu.Lock()
	defer p.mu.Unlock()
	owner, last := p.owner, p.last
	return func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return owner != nil && p.owner == owner && p.confirmed.Load() >= last
	}
}
