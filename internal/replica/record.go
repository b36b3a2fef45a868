package replica

import (
	"math"
	"strings"
	"sync/atomic"

	"gamed/internal/store"
	"gamed/internal/store/state"
)

// Record is the committed state of one entity. Its partition's lock guards it.
//
// Invariants:
//   - The state is in one place: in sections, or in the entity while the phase is running.
//   - held is empty unless isWaiting, and only an owner's records wait. isWaiting implies mustHold, and so does the phase removed.
//   - A held message leaves when the copies have its version, and the store has what its barrier asks for.
//   - isEvicted is set only on a follower. The record then goes when hasNoPendingWrites, unless another change comes first.
//   - While the version is zero, the state counts as neither replicated nor stored, so the entity is not evicted.
type Record struct {
	key         string
	version     store.Version // zero: no other node knows this state, because it was made while cut off, or after this node was replaced
	durable     store.Version // version of its last durable change
	firstChange uint64        // on the owner: the position of its earliest known version in the owner's term; 0: it has none
	changedAt   int64         // when it last changed, see Partitions.now
	sections    state.Packed  // the state, unless the phase is running
	phase       phase
	base        followerBase

	mustHold atomic.Bool   // messages of the entity must be held. Its worker reads this without the lock
	held     []heldMessage // on the owner: the messages that wait, in order

	unsaved        *unsavedChanges // changes that are not persisted yet; nil: none
	isBeingWritten bool            // a batch with one of its changes is in flight
	isEvicted      bool            // on a follower: evict it as soon as it is persisted
	needsVersion   bool            // read from the file store with no version, or with one from before the partition's last reload
	awaitsFlush    bool            // its messages wait until the partition is flushed, see Outbox.FlushFirst
	isWaiting      bool            // it is in ownerState.waiting
}

// phase says where the state of a Record's entity currently is: in the Record, or in the running entity.
type phase uint8

const (
	inactive phase = iota // in the record
	building              // in the record, and a worker is building the entity from it
	running               // in the entity
	removed               // the record is not in its partition any more. If a worker still has the entity, it may send nothing
)

// followerBase describes the base state to which the partition's other replicas apply an entity's next change.
type followerBase uint8

const (
	shared     followerBase = iota // the entity's current state, which they have in memory
	storedOnly                     // nothing in memory: the owner has just read it from the store
	nowhere                        // nothing, and the store has nothing either. So its first change is its whole state
)

// maxVersion comes after all versions.
var maxVersion = store.Version{Term: math.MaxUint64}

// versionToStore returns the version of the entity's state that must be persisted before the entity may send a new message with barrier b.
func (r *Record) versionToStore(b Barrier) store.Version {
	switch {
	case b == AfterCopies:
		return store.Version{}
	case b == AfterDurable || r.base != shared:
		return r.durable
	case r.version.IsZero():
		return maxVersion // until the state gets a version, see moveWaitersToNewVersion
	}
	return r.version
}

// hasCommittedVersion reports whether r.version is that of a change which this node has written, or will write. An owner also gives a
// provisional version to an entity that its store does not have, or has without a valid one. No file has that version, so no change may
// follow it.
func (r *Record) hasCommittedVersion() bool {
	return !r.version.IsZero() && r.base != nowhere && !r.needsVersion
}

// isEmpty reports whether r belongs to an entity that is not running and has no state.
func (r *Record) isEmpty() bool { return r.phase != running && r.sections.IsEmpty() }

// isReservedAndEmpty reports whether r is kept for a worker, and has no state. r may be nil.
func (r *Record) isReservedAndEmpty() bool { return r != nil && r.phase == building && r.isEmpty() }

// wholeState returns the state of a record whose entity is not running, as a change that builds it from nothing.
func (r *Record) wholeState() *state.Change { return r.sections.Sections().Change() }

// addRecord adds an empty Record for the entity with this key to the partition.
func (p *partition) addRecord(key string) *Record {
	r := &Record{key: strings.Clone(key), changedAt: p.parent.now.Load()}
	if p.records == nil {
		p.records = map[string]*Record{}
	}
	p.records[r.key] = r
	delete(p.reads.repairs, key)
	return r
}

// removeRecord removes an entity's Record from the partition, and discards its unpersisted changes.
func (p *partition) removeRecord(r *Record) {
	delete(p.records, r.key)
	if len(p.records) == 0 {
		p.records = nil // a map never shrinks, and a catch-up passes all stored entities through it
	}

	r.phase = removed
	r.mustHold.Store(true)
	p.discardUnsavedChanges(r)
}

// hasNoPendingWrites reports whether this node has no change of the entity left to write to the store.
func (r *Record) hasNoPendingWrites() bool { return r.unsaved == nil && !r.isBeingWritten }

// isStoredAndEvictable reports whether this node and every later owner can reload an entity's state from the store. Until the scan that
// restores the partition from the store has finished, nothing counts as stored, because the scan may bring back an older state. The owner
// checks this before it evicts the entity's Record from memory.
func (p *partition) isStoredAndEvictable(r *Record) bool {
	if !p.isRestored || r.version.IsZero() {
		return false
	}
	if r.base == shared && p.owner.evictionWaitsFor.Before(r.version) {
		p.owner.evictionWaitsFor = r.version
	}
	// A lone owner's changes never count as stored. Its memory would fill up, so its own disk is enough for those that nothing waits for.
	isOnEnoughDisks := !p.stored.Before(r.version) || p.owner.isLone() && !r.isWaiting
	return r.base != shared || r.hasNoPendingWrites() && isOnEnoughDisks
}
