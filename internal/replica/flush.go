package replica

import (
	"slices"

	"gamed/internal/store"
)

// A flush writes a partition's changes to the store now instead of within a second. It protects against a power cut while the store works,
// and is abandoned when the store fails. So unlike a durable change, it never makes a game wait for a store that is down.

// beginFlush asks this node's store to write all changes so far. With a file store it asks the copies too. It reports whether there is
// anything to wait for.
func (p *partition) beginFlush() bool {
	o := p.owner
	hasStore := p.parent.opt.Store != store.InMemory && p.checkDurableChangesPossible() == nil
	if !hasStore || !p.stored.Before(p.currentVersion()) {
		return false
	}
	if o.flushUpTo == p.currentVersion() {
		return true
	}

	o.flushUpTo = p.currentVersion()
	p.scheduleStoreWrite(atOnce)
	if p.parent.opt.Store == store.InFiles {
		p.sendToFollowers(&update{action: progressOnly, isDurable: true})
	}
	return true
}

func (p *partition) isFlushing() bool { return p.stored.Before(p.owner.flushUpTo) }

// updateFlush abandons the flush while the store fails, and releases the messages that have waited only for it. When the store works again,
// it flushes for those that are still held. Nothing else would: a held message is not resent, and an idle copy does not report its disk.
func (p *partition) updateFlush() {
	switch o := p.owner; {
	case len(o.waiting) == 0 && !p.isFlushing():
	case p.checkDurableChangesPossible() != nil:
		o.flushUpTo = store.Version{}
		p.releaseCommittedMessages()
	case !p.isFlushing() && slices.ContainsFunc(o.waiting, p.holdsMessageForFlush):
		p.beginFlush()
	}
}

func (p *partition) holdsMessageForFlush(r *Record) bool {
	for i := range r.held {
		h := &r.held[i]
		if p.stored.Before(h.flushed) || h.barrier == AfterStore && p.stored.Before(h.durable) {
			return true
		}
	}
	return false
}

// Flush is a flush of all partitions that this node owns. It belongs to one goroutine at a time.
type Flush struct {
	partitions *Partitions
	pending    []flushTarget
}

type flushTarget struct {
	partitionID uint16
	version     store.Version
}

// BeginFlush begins a flush of all partitions that this node owns.
func (ps *Partitions) BeginFlush() *Flush {
	f := &Flush{partitions: ps}
	for p := range ps.allLocked {
		if p.owner != nil && p.beginFlush() {
			f.pending = append(f.pending, flushTarget{p.number, p.owner.flushUpTo})
		}
	}
	return f
}

// IsDone reports whether the store has all changes from before BeginFlush, or has failed.
func (f *Flush) IsDone() bool {
	f.pending = slices.DeleteFunc(f.pending, func(target flushTarget) bool {
		p := f.partitions.lockPartition(target.partitionID)
		defer p.mu.Unlock()
		return p.owner == nil || !p.isFlushing() || !p.stored.Before(target.version)
	})
	return len(f.pending) == 0
}
