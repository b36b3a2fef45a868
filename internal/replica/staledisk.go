package replica

import (
	"slices"

	"gamed/internal/envelope"
	"gamed/internal/wire"
	"gamed/protocol"
)

// A disk is stale if it may have a former owner's change that was never acknowledged, and that the present owner lacks. A start from files
// brings such a change back, unless another disk has a higher version. Example: an owner writes Ann's bid, and dies before a copy has it.
// The next owner rejects her retry, because the auction has ended. If the power fails now, her bid counts.
//
// So while a disk is stale, a rejection leaves only when the holders have written the entity's first change in the present term. Like a
// flush, the wait ends if this node's store fails. See docs/adr/0199-a-rejection-outranks-stale-disks.md.

// trackHoldersFiles updates how far the holders have written, and whether a disk is stale. Every other replica's disk counts as stale until
// it is a copy that has written the state with which this term began.
func (p *partition) trackHoldersFiles() {
	o := p.owner
	o.written = p.writes.position
	staleDisks := len(p.assignment.Replicas) - 1
	for _, f := range o.followers {
		if f.status < reported {
			continue
		}
		if !f.confirmed.isDiskFailing {
			o.written = min(o.written, f.confirmed.disk)
		}
		if f.confirmed.disk >= o.firstPosition {
			staleDisks--
		}
	}

	if isStale := staleDisks > 0; isStale != p.hasStaleDisk.Load() { // workers read it for each message
		p.hasStaleDisk.Store(isStale)
	}
}

// resetFirstChange prepares a record for a new ownerState, whose first position stands for the versions that it has given.
func (p *partition) resetFirstChange(r *Record) {
	o := p.owner
	r.firstChange = 0
	if r.version.Term == o.term && r.hasCommittedVersion() {
		r.firstChange = o.firstPosition
	}
	if slices.ContainsFunc(r.held, func(h heldMessage) bool { return h.awaitsFiles }) {
		o.rejectionNeeds = o.firstPosition
	}
}

// mayHoldRejection returns false if holdIfRejection certainly would. It needs no lock.
func (o *Outbox) mayHoldRejection(e *envelope.Envelope) bool {
	return o.record != nil && o.partition.hasStaleDisk.Load() && mayBeRejection(e)
}

func (o *Outbox) mayHoldAnyRejection(b *messageBatch) bool {
	for i := 0; b != nil && i < len(b.list); i++ {
		if o.mayHoldRejection(&b.list[i].env) {
			return true
		}
	}
	return false
}

// holdIfRejection reports whether a message of an entity must wait for the holders' files. If so, it asks them to write now. That is no
// flush, which a lone holder never completes, and which would prolong the wait of other entities.
func (p *partition) holdIfRejection(r *Record, e *envelope.Envelope) bool {
	if !p.hasStaleDisk.Load() || !p.isWritingFirstChange(r) || !mayBeRejection(e) {
		return false
	}

	p.startHoldingMessages(r)
	if o := p.owner; o.rejectionNeeds < r.firstChange {
		o.rejectionNeeds = p.lastPosition
		p.scheduleStoreWrite(atOnce)
		p.sendToFollowers(&update{action: progressOnly, isDurable: true})
	}
	return true
}

// isWritingFirstChange reports whether the holders have yet to write an entity's first change in this term, and can.
func (p *partition) isWritingFirstChange(r *Record) bool {
	return p.owner.written < r.firstChange && !p.owner.isCutOff && p.parent.StoreFailure() == nil
}

func (o *ownerState) isWritingForRejection() bool { return o.written < o.rejectionNeeds }

// mayBeRejection reports whether a message tells a client or another entity that its call has failed for good. The outcomes of a Deliver
// always count, because this package cannot read them.
func mayBeRejection(e *envelope.Envelope) bool {
	if e.Kind != envelope.Out {
		return e.Kind == envelope.Delivered || e.Kind == envelope.Reply && isRejection(protocol.Code(e.Event))
	}

	for frame, rest := envelope.CutFrame(e.Payload); frame != nil; frame, rest = envelope.CutFrame(rest) {
		if reply, ok := wire.ParseReply(frame[wire.LengthSize:]); ok && isRejection(reply.Status) {
			return true
		}
	}
	return false
}
