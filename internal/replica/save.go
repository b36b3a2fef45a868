package replica

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// This file decides what is written to the store. An entity's changes accumulate in its Record. The store writer seals them into one batch
// for each partition, and writes it as soon as that is allowed. A partition has one batch at a time, so its batches arrive in order.

// storeQueues is what the partitions of a node share with its store writer.
type storeQueues struct {
	wake  chan struct{} // capacity 1: a partition is urgent
	reads chan readJob

	records    atomic.Int64 // number of records with unpersisted changes
	bytes      atomic.Int64 // size of those changes
	askedWhole atomic.Int64 // outstanding requests to workers for whole states
	recovered  atomic.Int64 // entities that this node has taken from the files of others
	failure    atomic.Pointer[error]
	isStopping atomic.Bool // every change is urgent

	mu          sync.Mutex // guards what follows; locked after a partition's lock, never before it
	due, urgent shard.PartitionSet
	postponed   shard.PartitionSet // partitions that wait until mayAskForWholeState
}

// maxUnsaved bounds the changes that a node buffers, in bytes. Beyond it, a change is not buffered, and its entity is only marked to be
// written in full later. So an outage of the store costs no further memory, however long it lasts.
var maxUnsaved = knob.New("store: unsaved bytes", 128<<20, 256)

// unsavedShare also limits those changes to a fraction of the node's memory.
const unsavedShare = 16

func (ps *Partitions) unsavedLimit() int64 {
	return int64(min(maxUnsaved.Value(), ps.opt.Memory.Share(unsavedShare)))
}

// askedShare limits the full entity states that are requested from workers at one time, to be written to the store. Together they may take
// 1/askedShare of the node's memory.
const askedShare = 128

// mayAskForWholeState reports whether there is memory to request another entity's full state from its worker. A store that has fallen
// behind needs many of them. If all were requested at once, the node would have each entity in memory twice.
func (ps *Partitions) mayAskForWholeState() bool {
	if !ps.opt.Memory.IsCounting() {
		return true
	}
	asked := ps.storeQueues.askedWhole.Load()
	hasRoom := ps.storeQueues.bytes.Load() < ps.unsavedLimit()*5/4
	return hasRoom && asked*ps.fetchedSize.Load() <= int64(ps.opt.Memory.Share(askedShare))
}

// unsavedChanges holds an entity's changes that are not persisted yet.
type unsavedChanges struct {
	kind    unsavedKind
	changes state.Change
	follows store.Version // the base version, for someChanges
	version store.Version // the resulting version
}

type unsavedKind uint8

const (
	someChanges unsavedKind = iota
	allChanges              // they make the whole state from nothing
	needsWhole              // the changes were not buffered, so the whole state must be written
	askedWhole              // as needsWhole, and the entity's worker has been asked
)

// urgency says when a partition needs its next batch.
type urgency uint8

const (
	never urgency = iota
	later
	atOnce
)

func urgencyOf(isDurable bool) urgency {
	if isDurable {
		return atOnce
	}
	return later
}

// writeState is what a partition knows about its writes.
type writeState struct {
	dirty       []*Record // records that have had unsaved set since the last batch
	sealed      *sealedBatch
	sealedCount uint64 // batches so far
	urgency     urgency
	erase       bool
	position    uint64 // this node has written everything up to here
	epoch       uint64 // incremented whenever the numbering of positions restarts, see resetWriteProgress
	serial      uint64 // database: serial of the last accepted batch in this epoch; 0: none
	isFenced    bool   // database: it knows a higher term. The owner keeps what it has, and waits for a table (rule 2)
	isLocked    bool   // database: the sealed batch has waited for a locked row for too long
}

// sealedBatch is a batch that accepts no further changes.
type sealedBatch struct {
	partitionID uint16
	erase       bool
	records     []*Record
	changes     []*unsavedChanges // of these records
	term        uint64            // set when it is taken
	after       uint64
	afterCheck  uint64 // stands in for an after of 0. Only the goroutine that writes the batch uses it, see checkBeforeNewTerms
	serial      uint64
	takenAt     time.Time
	position    uint64
	epoch       uint64
	drops       uint64
	isComplete  bool // it has everything up to position
	isTaken     bool // the store writer is writing it

	isWithdrawn atomic.Bool // it was taken before the database was found to have gone back, and must not be written any more
}

// isPersistedByThisNode reports whether this node writes the partition.
func (p *partition) isPersistedByThisNode() bool {
	kind := p.parent.opt.Store
	isServing := p.owner != nil && !p.owner.isCutOff
	return kind == store.InFiles || kind == store.InDatabase && isServing
}

// scheduleStoreWrite asks for a batch.
func (p *partition) scheduleStoreWrite(u urgency) {
	if u == later && p.parent.storeQueues.isStopping.Load() {
		u = atOnce
	}
	if u > p.writes.urgency && p.isPersistedByThisNode() {
		p.writes.urgency = u
		p.parent.wakeStoreWriter(p.number, u)
	}
}

func (ps *Partitions) wakeStoreWriter(partitionID uint16, u urgency) {
	s := &ps.storeQueues
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due.Add(partitionID)
	if u == atOnce {
		s.urgent.Add(partitionID)
		wait.TrySignal(s.wake)
	}
}

// postpone asks for a batch with the records that the last one has left out, once there is memory for their states. The last batch must be
// complete: while it is sealed, the store writer would use up the request without beginning another one.
func (s *storeQueues) postpone(partitionID uint16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.postponed.Add(partitionID)
}

// resetWriteProgress is called when the positions (sequence numbers) of changes start anew: for a new owner, and in a new replication
// stream. A file store still gets the buffered changes. A database does not, because a new owner rewrites every state that it does not know
// to be persisted.
func (p *partition) resetWriteProgress() {
	s := &p.writes
	s.epoch++
	s.position = 0
	s.serial = 0

	if p.parent.opt.Store == store.InDatabase {
		for _, r := range s.dirty {
			p.discardUnsavedChanges(r)
		}
		s.dirty = nil
		s.urgency = never
		if s.sealed != nil && !s.sealed.isTaken {
			p.clearSealedBatch()
		}
		p.reads.isAllowed = false // until the database has this owner's term (rule 2)
	}

	if p.owner != nil {
		p.scheduleStoreWrite(atOnce)
	}
}

// queueChangeForWrite buffers an encoded change of an entity until it is written to the store. follows is the entity's version before the
// change.
func (p *partition) queueChangeForWrite(r *Record, follows store.Version, change []byte, isWhole bool) {
	if !p.isPersistedByThisNode() {
		return
	}
	if bytes := int(p.parent.storeQueues.bytes.Load()); maxUnsaved.IsExceeded(bytes) || bytes > p.parent.opt.Memory.Share(unsavedShare) {
		p.queueWholeStateForWrite(r)
		return
	}

	isFirst := r.unsaved == nil
	u := p.getOrAddUnsavedChanges(r)
	if isFirst {
		u.follows = follows
	}
	if isWhole {
		p.clearUnsavedChanges(u, allChanges)
	}

	if u.kind <= allChanges {
		before := u.changes.Len()
		u.changes.AddEncoded(change)
		// The last condition keeps the work in proportion to this change.
		if before > 0 && minCompactedChange.IsReached(len(change)) && before <= 8*len(change) {
			u.changes.Compact()
		}
		u.version = r.version
		p.parent.storeQueues.bytes.Add(int64(u.changes.Len() - before))
	}
}

// minCompactedChange is the size in bytes from which a change triggers a compaction of its entity's buffered changes, which drops
// overwritten values. Otherwise a ticking room would queue its state 20 times for each write.
var minCompactedChange = knob.New("store: bytes of a change that compacts", 4<<10, 16)

// queueWholeStateForWrite records that an entity's full state, not only its changes, has to be written to the store.
func (p *partition) queueWholeStateForWrite(r *Record) {
	if !p.isPersistedByThisNode() || r.base == nowhere {
		return
	}
	if u := p.getOrAddUnsavedChanges(r); u.kind != askedWhole {
		p.clearUnsavedChanges(u, needsWhole)
	}
}

func (p *partition) getOrAddUnsavedChanges(r *Record) *unsavedChanges {
	if r.unsaved == nil {
		r.unsaved = new(unsavedChanges)
		p.writes.dirty = append(p.writes.dirty, r)
		p.parent.storeQueues.records.Add(1)
	}
	p.scheduleStoreWrite(later)
	return r.unsaved
}

func (p *partition) clearUnsavedChanges(u *unsavedChanges, newKind unsavedKind) {
	p.parent.storeQueues.bytes.Add(-int64(u.changes.Len()))
	*u = unsavedChanges{kind: newKind}
}

func (p *partition) setUnsavedToWholeState(r *Record, all *state.Change) {
	*r.unsaved = unsavedChanges{kind: allChanges, changes: *all, version: r.version}
	p.parent.storeQueues.bytes.Add(int64(all.Len()))
}

func (p *partition) discardUnsavedChanges(r *Record) {
	if r.unsaved != nil {
		p.clearUnsavedChanges(r.unsaved, someChanges)
		p.parent.storeQueues.records.Add(-1)
		r.unsaved = nil
	}
}

// sealChangesIntoWriteBatch moves the buffered changes into a batch. A running entity whose whole state must first be requested from its
// worker goes into a later batch.
func (p *partition) sealChangesIntoWriteBatch() {
	s := &p.writes
	b := &sealedBatch{partitionID: p.number, erase: s.erase, position: p.copy.position, epoch: s.epoch, drops: p.reads.drops}
	if p.owner != nil {
		b.position = p.lastPosition
	}

	s.dirty = slices.DeleteFunc(s.dirty, func(r *Record) bool {
		if r.unsaved != nil && !p.prepareOrRequestUnsavedChanges(r) {
			return false
		}
		if r.unsaved != nil {
			b.records = append(b.records, r)
			b.changes = append(b.changes, r.unsaved)
			r.unsaved = nil
			r.isBeingWritten = true
		}
		return true
	})

	b.isComplete = len(s.dirty) == 0
	s.sealed = b
	s.sealedCount++
	s.urgency = never
	s.erase = false
}

// prepareOrRequestUnsavedChanges reports whether an entity's unsaved changes are ready to be written. They are not if the full state of a
// running entity is needed. It then requests that state from the entity's worker, if memory allows.
func (p *partition) prepareOrRequestUnsavedChanges(r *Record) bool {
	u := r.unsaved
	queues := &p.parent.storeQueues
	switch {
	case u.kind <= allChanges:
		return true
	case r.phase != running:
		p.setUnsavedToWholeState(r, r.wholeState())
		return true
	case u.kind == needsWhole && p.parent.mayAskForWholeState():
		u.kind = askedWhole
		queues.askedWhole.Add(1)
		p.requestStateFromWorker(r, func(all *state.Change) {
			queues.askedWhole.Add(-1)
			switch {
			case r.unsaved != u || u.kind != askedWhole:
			case all == nil: // the entity may run again by the time of the next batch
				u.kind = needsWhole
			default:
				p.parent.updateFetchedSize(all.Len())
				p.setUnsavedToWholeState(r, all)
			}
			p.scheduleStoreWrite(atOnce)
		})
	}
	return false
}

// clearSealedBatch ends the current batch.
func (p *partition) clearSealedBatch() {
	b := p.writes.sealed
	for i, r := range b.records {
		r.isBeingWritten = false
		p.parent.storeQueues.bytes.Add(-int64(b.changes[i].changes.Len()))
	}
	p.parent.storeQueues.records.Add(-int64(len(b.records)))
	p.writes.sealed = nil
	p.writes.isLocked = false
}

// mayWriteBatch reports whether a batch may go to the store. A database gets only what all copies have (rule 1), and only in a term in
// which they have replied (rule 2). A copy that survives alone can then tell by the database's term whether it has missed something.
func (p *partition) mayWriteBatch(b *sealedBatch) bool {
	if p.parent.opt.Store == store.InFiles {
		return true
	}
	o := p.owner
	if !p.isPersistedByThisNode() || p.writes.isFenced {
		return false
	}
	lags := func(f *follower) bool { return f.status == fullCopy && f.confirmed.term < p.assignment.Term }
	isConfirmed := !o.confirmed.Before(store.Version{Term: o.term, Count: b.position})
	return isConfirmed && !slices.ContainsFunc(o.followers, lags)
}

// batchNeedsWrite reports whether a batch has to go to the store at all. An owner's first batch does even if it is empty, because it raises
// the partition's term in a database.
func (p *partition) batchNeedsWrite(b *sealedBatch) bool {
	needsTerm := p.parent.opt.Store == store.InDatabase && p.writes.serial == 0
	return len(b.records) > 0 || b.erase || needsTerm
}

// One call of Store.Save gets whole partitions, until one of these limits is reached.
var (
	saveRecords = knob.New("store: batch of records", 4096, 1)
	saveBytes   = knob.New("store: bytes in a batch", 8<<20, 64)
)

// saveShare limits a batch to this fraction of the node's memory too, because it is in memory several times while it is written.
const saveShare = 128

// takeBatchesToWrite returns the batches to write next: those of the urgent partitions, or of all that have changed. It starts after
// afterPartition.
func (ps *Partitions) takeBatchesToWrite(includeNonUrgent bool, afterPartition uint16) (batches []*sealedBatch) {
	s := &ps.storeQueues
	s.mu.Lock()
	chosen := s.urgent
	if includeNonUrgent {
		chosen = s.due
		s.due = shard.PartitionSet{}
	}

	if ps.mayAskForWholeState() {
		chosen.AddAll(&s.postponed)
		s.postponed = shard.PartitionSet{}
	}

	s.urgent = shard.PartitionSet{}
	s.mu.Unlock()

	records := 0
	bytes := 0
	for i := range uint16(shard.Partitions) {
		partitionID := (afterPartition + 1 + i) % shard.Partitions
		if !chosen.Has(partitionID) {
			continue
		}
		if saveRecords.IsReached(records) || saveBytes.IsReached(bytes) || bytes >= ps.opt.Memory.Share(saveShare) {
			ps.wakeStoreWriter(partitionID, atOnce)
		} else if b := ps.takeBatchToWrite(partitionID); b != nil {
			batches = append(batches, b)
			records += len(b.records)
			bytes += b.byteSize()
		}
	}
	return batches
}

func (ps *Partitions) takeBatchToWrite(partitionID uint16) *sealedBatch {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()

	if p.writes.sealed == nil {
		if !p.isPersistedByThisNode() {
			p.writes.urgency = never
			return nil
		}
		p.sealChangesIntoWriteBatch()
	}

	b := p.writes.sealed
	switch {
	case b.isTaken: // it waits for a locked row
	case !p.batchNeedsWrite(b):
		p.completeStoreWriteBatch()
	case p.mayWriteBatch(b):
		b.isTaken = true
		b.term = p.assignment.Term
		b.after = p.writes.serial
		return b
	}
	return nil
}

func (b *sealedBatch) byteSize() (bytes int) {
	for _, u := range b.changes {
		bytes += u.changes.Len()
	}
	return bytes
}

// toStoreBatch decodes a batch. It needs no lock, because no other goroutine changes a batch once it is taken.
func (b *sealedBatch) toStoreBatch() store.Batch {
	out := store.Batch{Partition: b.partitionID, Erase: b.erase, Term: b.term, Serial: b.serial, After: cmp.Or(b.after, b.afterCheck),
		Writes: make([]store.Write, len(b.records))}
	for i, u := range b.changes {
		w := store.Write{Key: b.records[i].key, Version: u.version, Follows: u.follows, IsWhole: u.kind == allChanges, Edits: u.changes.Edits()}
		if w.IsWhole {
			w.Edits = slices.DeleteFunc(w.Edits, state.Edit.Deletes)
		}
		out.Writes[i] = w
	}
	return out
}

// handleWriteResult handles the result of writing a batch. refusal is nil if the batch was persisted.
func (ps *Partitions) handleWriteResult(b *sealedBatch, refusal *store.Refusal) {
	p := ps.lockPartition(b.partitionID)
	defer p.mu.Unlock()

	s := &p.writes
	switch {
	case refusal != nil && refusal.Reason == store.Locked:
		s.isLocked = time.Since(b.takenAt) > slowWrite
		return
	case b.epoch != s.epoch:
	case refusal == nil:
		s.serial = b.serial
		if ps.opt.Store == store.InDatabase {
			p.storedBatch = store.Version{Term: b.term, Count: b.serial}
		}
	default:
		b.isComplete = false
		s.serial = 0
		s.isFenced = refusal.Reason == store.Fenced
		p.queueAllRecordsForWrite()
	}
	p.completeStoreWriteBatch()
}

// queueAllRecordsForWrite writes all entities in memory again. A database that was rolled back may be missing any of them.
func (p *partition) queueAllRecordsForWrite() {
	for _, r := range sched.Range(p.records) {
		p.queueWholeStateForWrite(r)
	}
	p.scheduleStoreWrite(atOnce)
}

// completeStoreWriteBatch completes the current batch, which is persisted or needs no write.
func (p *partition) completeStoreWriteBatch() {
	s := &p.writes
	b := p.writes.sealed
	p.clearSealedBatch()

	for _, r := range b.records {
		if r.isEvicted && r.hasNoPendingWrites() && r.phase != removed {
			p.removeRecord(r)
		}
	}

	if s.urgency != never {
		p.parent.wakeStoreWriter(p.number, s.urgency)
	}
	if !b.isComplete && len(s.dirty) > 0 {
		p.parent.storeQueues.postpone(p.number)
	}
	if hasTerm := p.parent.opt.Store == store.InFiles || s.serial != 0; hasTerm && b.drops == p.reads.drops {
		p.unblockReads()
	}
	if b.epoch != s.epoch || !b.isComplete || b.position <= s.position {
		return
	}

	isAwaited := s.position < p.copy.urgent || p.role == shard.Filling
	s.position = b.position
	if p.owner != nil {
		p.releaseCommittedMessages()
	} else if isAwaited && p.acceptsUpdatesFrom(p.ownerNode, p.copy.stream) {
		p.sendConfirmation()
	}
}

// StoreFailure returns why this node's store is failing, or nil.
func (ps *Partitions) StoreFailure() error {
	if err := ps.storeQueues.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// SetStoreFailure records why the store is failing, or nil when it has recovered. Durable changes are rejected while it fails.
func (ps *Partitions) SetStoreFailure(err error) { ps.storeQueues.failure.Store(&err) }
