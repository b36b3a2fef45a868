package replica

import (
	"bytes"
	"cmp"
	"slices"
	"sync"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// heldMessage is an entity's outgoing message. It is held until the entity's state is replicated up to version, and persisted up to
// durable.
type heldMessage struct {
	outgoingMessage
	version, durable store.Version
	flushed          store.Version // with wantsFlush: the state to persist first
	number           uint64        // its sequence number among the partition's held messages
	awaitsFiles      bool          // it waits, with all later ones, until the entity's first change is written; see holdIfRejection
}

// buffers are for encoded changes, which are needed only until they are sent.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// commitChange makes a change part of the committed state of a record, and passes it on to the followers and the store.
func (p *partition) commitChange(r *Record, c *state.Change, a action, isDurable bool) {
	o := p.owner
	if r.base == nowhere {
		a = whole
	}

	follows := r.version
	p.lastPosition++
	r.version = p.currentVersion()
	r.changedAt = p.parent.now.Load()
	r.base = shared
	r.firstChange = cmp.Or(r.firstChange, p.lastPosition)

	if isDurable {
		p.requireStoreWriteBeforeSending(r)
	}

	if len(o.followers) > 0 || p.isPersistedByThisNode() && !o.isCutOff {
		buf := buffers.Get().(*[]byte)
		*buf = c.Append((*buf)[:0])
		if len(o.followers) > 0 {
			o.commitTimer.startMeasuring(p.parent, r.version)
		}
		body := *buf
		end := len(*buf)
		if a == edit && c.HasPatches() {
			*buf = c.AppendPatched(*buf)
			body = (*buf)[end:]
		}
		needsStore := isDurable || a == whole && p.stored.Before(r.durable)
		p.sendToFollowers(&update{action: a, key: r.key, version: r.version, isDurable: needsStore, body: body})
		p.queueChangeForWrite(r, follows, (*buf)[:end], a == whole)
		buffers.Put(buf)
	}

	p.advanceCommitPositions()
	p.holdMessagesIfUncommitted(r)
}

// requireStoreWriteBeforeSending records that an entity may send nothing until its current state is persisted. Without a store, a state
// counts as persisted once the copies have it.
func (p *partition) requireStoreWriteBeforeSending(r *Record) {
	r.durable = r.version
	if r.version.IsZero() {
		r.durable = maxVersion // until the state gets a version, see moveWaitersToNewVersion
	}
	if p.owner != nil && p.stored.Before(r.durable) {
		p.owner.durable = p.currentVersion()
		p.scheduleStoreWrite(atOnce)
	}
}

func (p *partition) holdMessagesIfUncommitted(r *Record) {
	if p.isAwaitingCopiesOrStore(r.version, r.durable) {
		p.startHoldingMessages(r)
	}
}

// isAwaitingCopiesOrStore reports whether toReplicate is not replicated yet, or toStore is not persisted yet.
func (p *partition) isAwaitingCopiesOrStore(toReplicate, toStore store.Version) bool {
	return p.owner.confirmed.Before(toReplicate) || p.stored.Before(toStore)
}

// startHoldingMessages holds back an entity's messages until releaseCommittedMessages releases them.
func (p *partition) startHoldingMessages(r *Record) {
	if !r.isWaiting {
		r.isWaiting = true
		r.mustHold.Store(true)
		p.owner.waiting = append(p.owner.waiting, r)
	}
}

// sendOrHoldMessage sends a message of an entity now, or queues it behind the entity's last change.
func (p *partition) sendOrHoldMessage(r *Record, s *outgoingMessage) {
	awaitsFiles := r != nil && p.holdIfRejection(r, &s.env)
	switch {
	case r == nil || !r.isWaiting:
		p.parent.opt.SendCommitted(&s.env, s.node)
	case maxHeldEver.IsReached(len(r.held)):
		if reject := p.parent.opt.Reject; reject != nil {
			reject(&s.env, shard.ErrBusy)
		}
	default:
		h := heldMessage{outgoingMessage: *s, version: r.version, durable: r.versionToStore(s.barrier), number: p.lastHeld.Add(1)}
		h.awaitsFiles = awaitsFiles
		if s.wantsFlush {
			h.flushed = r.versionToStore(AfterStore)
		}
		h.env.Payload = bytes.Clone(s.env.Payload)
		r.held = append(r.held, h)
		if !p.isAwaitingCopiesOrStore(h.version, h.durable) { // h is committed, and no later confirmation may come to release it
			p.sendReadyHeldMessages(r)
		}
	}
}

// advanceCommitPositions recomputes up to which of the partition's changes everything is replicated, and up to which it is persisted.
func (p *partition) advanceCommitPositions() {
	o := p.owner
	if p.parent.opt.Store == store.InFiles {
		p.trackHoldersFiles()
	}
	if o.isCutOff {
		o.confirmed = maxVersion
		return
	}

	memory := p.lastPosition
	disk := p.writes.position
	if p.parent.opt.Store == store.InMemory {
		disk = p.lastPosition
	}

	for _, f := range o.followers {
		if f.status == filling {
			continue
		}
		memory = min(memory, f.confirmed.memory)
		if p.parent.opt.Store == store.InFiles {
			disk = min(disk, f.confirmed.disk)
		}
	}

	advance := func(v *store.Version, position uint64) {
		if next := (store.Version{Term: o.term, Count: position}); position >= o.firstPosition && v.Before(next) {
			*v = next
		}
	}

	advance(&o.confirmed, memory)
	if !o.isLone() {
		advance(&p.stored, min(memory, disk))
	}
}

// releaseCommittedMessages sends the messages that need not wait any longer.
func (p *partition) releaseCommittedMessages() {
	o := p.owner
	p.advanceCommitPositions()
	o.commitTimer.stopIfConfirmed(p.parent, o.confirmed)
	o.waiting = slices.DeleteFunc(o.waiting, p.releaseRecord)
	if s := p.writes.sealed; s != nil && !s.isTaken && p.mayWriteBatch(s) {
		p.parent.wakeStoreWriter(p.number, atOnce)
	}
}

// sendReadyHeldMessages sends an entity's held messages whose changes are committed.
func (p *partition) sendReadyHeldMessages(r *Record) {
	if r.awaitsFlush && p.isFlushing() {
		return
	}

	r.awaitsFlush = false
	seen := 0
	kept := 0
	for ; seen < len(r.held) && !p.owner.confirmed.Before(r.held[seen].version); seen++ {
		h := &r.held[seen]
		if h.awaitsFiles && p.isWritingFirstChange(r) {
			break
		}

		isUnsaved := p.stored.Before(h.flushed)
		awaitsFlush := isUnsaved && p.checkDurableChangesPossible() == nil
		if !p.stored.Before(h.durable) && !awaitsFlush {
			if isUnsaved {
				h.env.Flags |= envelope.FlagUnsaved
			}
			p.parent.opt.SendCommitted(&h.env, h.node)
			continue
		}
		if kept != seen {
			r.held[kept] = *h
		}
		kept++
	}

	if kept == 0 {
		clear(r.held[:seen])
		r.held = r.held[seen:]
	} else if kept < seen {
		r.held = slices.Delete(r.held, kept, seen)
	}
}

// releaseRecord is sendReadyHeldMessages, and reports whether nothing of the entity waits any more.
func (p *partition) releaseRecord(r *Record) (isDoneWaiting bool) {
	p.sendReadyHeldMessages(r)
	if len(r.held) > 0 || r.awaitsFlush || p.isAwaitingCopiesOrStore(r.version, r.durable) {
		return false
	}

	r.held = nil
	r.isWaiting = false
	r.mustHold.Store(r.phase == removed) // set last: until now new messages of the entity queue up behind those that have just left
	return true
}

// evictRecord evicts an entity's state from memory, here and on the followers. The store is unchanged.
func (p *partition) evictRecord(r *Record) {
	p.removeRecord(r)
	p.sendToFollowers(&update{action: evict, key: r.key})
}

// evictCrashedEntity evicts the Record of an entity that has stopped without handing its state back to the Record. When the entity is next
// loaded, it starts from the persisted state.
func (p *partition) evictCrashedEntity(r *Record) {
	if p.owner == nil {
		p.removeRecord(r)
	} else {
		if p.parent.opt.Store != store.InMemory {
			p.setAlarm(r.key, unknownTimers)
		}
		p.evictRecord(r)
	}
	p.blockReadsUntilWritten()
}

// deleteEntityState deletes the state of an entity. Its Record stays in memory until the deletion is persisted. Otherwise a load from the
// store would bring the state back.
func (p *partition) deleteEntityState(r *Record, isDurable bool) {
	r.phase = inactive
	r.sections = state.Packed{}
	r.needsVersion = false
	p.commitChange(r, new(state.Change), whole, isDurable)
	p.owner.deleted = append(p.owner.deleted, r)
}

func (p *partition) evictDeletedRecords() {
	p.owner.deleted = slices.DeleteFunc(p.owner.deleted, func(r *Record) bool {
		if r.phase != inactive || !r.isEmpty() {
			return true // the entity has been recreated
		}
		if p.parent.opt.Store != store.InMemory && !p.isStoredAndEvictable(r) {
			return false
		}
		p.setAlarm(r.key, 0)
		p.evictRecord(r)
		return true
	})
}
