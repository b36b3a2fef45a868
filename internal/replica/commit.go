package replica

import (
	"bytes"
	"slices"
	"sync"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// held is a message that leaves when the copies have one version of its entity, and the store has another.
type held struct {
	sending
	version, durable store.Version
}

// buffers are for encoded changes, which are needed only until they are sent.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// commit makes a change part of the committed state of a record, and passes it on to the followers and the store.
func (p *partition) commit(r *Record, c *state.Change, a action, isDurable bool) {
	o := p.owner
	if r.base == nowhere {
		a = whole
	}

	p.last++
	r.version = p.presentVersion()
	r.changed = p.all.now.Load()
	r.base = shared

	if isDurable {
		p.makeDurable(r)
	}

	if len(o.followers) > 0 || p.writes() && !o.isCutOff {
		buf := buffers.Get().(*[]byte)
		*buf = c.Append((*buf)[:0])
		if len(o.followers) > 0 {
			o.watch.start(p.all, r.version)
		}
		body := *buf
		end := len(*buf)
		if a == edit && c.HasPatches() {
			*buf = c.AppendShort(*buf)
			body = (*buf)[end:]
		}
		p.spread(&update{action: a, key: r.key, version: r.version, isDurable: isDurable || a == whole && p.stored.Before(r.durable), body: body})
		p.saveChange(r, (*buf)[:end], a == whole)
		buffers.Put(buf)
	}

	p.raise()
	p.awaitIfNeeded(r)
}

// makeDurable notes that nothing may leave an entity before the store has its present state. Without a store, the copies are the store.
func (p *partition) makeDurable(r *Record) {
	r.durable = r.version
	if r.version.IsZero() {
		r.durable = endless // until the state gets a version, see renumber
	}
	if p.owner != nil && p.stored.Before(r.durable) {
		p.owner.durable = p.presentVersion()
		p.save(atOnce)
	}
}

func (p *partition) awaitIfNeeded(r *Record) {
	if p.mustWait(r.version, r.durable) {
		p.await(r)
	}
}

// mustWait reports whether the copies lack one version, or the store another.
func (p *partition) mustWait(version, durable store.Version) bool {
	return p.owner.confirmed.Before(version) || p.stored.Before(durable)
}

// await makes the messages of an entity wait, until release finds that they need not.
func (p *partition) await(r *Record) {
	if !r.isAwaited {
		r.isAwaited = true
		r.waits.Store(true)
		p.owner.waiting = append(p.owner.waiting, r)
	}
}

// let sends a message of an entity now, or queues it behind the entity's last change.
func (p *partition) let(r *Record, s *sending) {
	switch {
	case r == nil || !r.isAwaited:
		p.all.opt.Leave(&s.env, s.node)
	case len(r.held) < maxHeldEver: // beyond that it is lost, as on a full link
		h := held{sending: *s, version: r.version, durable: r.durable}
		h.env.Payload = bytes.Clone(s.env.Payload)
		shard.Pause(&h.env)
		r.held = append(r.held, h)
	}
}

// raise updates how far the copies and the store are.
func (p *partition) raise() {
	o := p.owner
	if o.isCutOff {
		o.confirmed = endless
		return
	}

	memory := p.last
	disk := p.saving.position
	if p.all.opt.Store == store.InMemory {
		disk = p.last
	}

	for _, f := range o.followers {
		if f.standing == filling {
			continue
		}
		memory = min(memory, f.has.memory)
		if p.all.opt.Store == store.InFiles {
			disk = min(disk, f.has.disk)
		}
	}

	lift := func(v *store.Version, position uint64) {
		if next := (store.Version{Term: o.term, Count: position}); position >= o.first && v.Before(next) {
			*v = next
		}
	}

	lift(&o.confirmed, memory)
	lift(&p.stored, min(memory, disk))
}

// release sends the messages that need not wait any longer.
func (p *partition) release() {
	o := p.owner
	p.raise()
	o.watch.stop(p.all, o.confirmed)
	o.waiting = slices.DeleteFunc(o.waiting, p.releaseRecord)
	if s := p.saving.sealed; s != nil && !s.isTaken && p.mayWrite(s) {
		p.all.wakeKeeper(p.number, atOnce)
	}
}

// releaseRecord sends those messages of an entity whose time has come. It reports whether nothing of the entity waits any more.
func (p *partition) releaseRecord(r *Record) (isFree bool) {
	sent := 0
	for ; sent < len(r.held) && !p.mustWait(r.held[sent].version, r.held[sent].durable); sent++ {
		h := &r.held[sent]
		shard.Resume(&h.env)
		p.all.opt.Leave(&h.env, h.node)
	}

	clear(r.held[:sent])
	r.held = r.held[sent:]
	if len(r.held) > 0 || p.mustWait(r.version, r.durable) {
		return false
	}

	r.held = nil
	r.isAwaited = false
	r.waits.Store(r.phase == forgotten) // set last: until now new messages of the entity queue up behind those that have just left
	return true
}

// evict takes a record out of memory, here and on the followers. The store keeps what it has.
func (p *partition) evict(r *Record) {
	p.forget(r)
	p.spread(&update{action: evict, key: r.key})
}

// abandon evicts the record of an entity that has ended without giving its state back. The next entity begins with what the store has.
func (p *partition) abandon(r *Record) {
	if p.owner == nil {
		p.forget(r)
	} else {
		p.evict(r)
	}
	p.readAfterWrites()
}

// end deletes the state of an entity. Its record stays until the store has followed, or a load would bring the state back.
func (p *partition) end(r *Record, isDurable bool) {
	r.phase = resting
	r.sections = state.Packed{}
	p.commit(r, new(state.Change), whole, isDurable)
	p.owner.ended = append(p.owner.ended, r)
}

func (p *partition) evictEnded() {
	p.owner.ended = slices.DeleteFunc(p.owner.ended, func(r *Record) bool {
		if r.phase != resting || !r.isEmpty() {
			return true // it has begun again
		}
		if p.all.opt.Store != store.InMemory && !p.isStored(r) {
			return false
		}
		p.evict(r)
		return true
	})
}
