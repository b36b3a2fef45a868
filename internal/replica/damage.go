package replica

import (
	"cmp"
	"errors"
	"slices"

	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// This file handles an entity that the store cannot read. With a file store, it is restored from another replica. If none has it, it is
// rejected, and reported until an operator replaces or erases it.

// unrepairableError means that all other replicas have replied, and none has a version of a damaged entity that may be served.
type unrepairableError struct{ *store.DamagedError }

func (e unrepairableError) Unwrap() error { return e.DamagedError }

// repair fetches an entity that is damaged in this node's file store from the other replicas, one after the other.
//
// It takes the damaged version, or a later one, from the first replica that has it. But the damaged version may never have been
// acknowledged: in a power cut, a deposit reaches only the owner's disk. So in the end it takes a lower version from a disk without which
// nothing was acknowledged. Any other lower version may lack acknowledged changes, and is kept but never served (rule 8).
type repair struct {
	partition *partition
	damage    *store.DamagedError
	isWanted  func() bool // it must turn false when the entity comes into memory by another way: that state is newer
	done      func(store.Record, error)

	unasked   []otherReplica
	isAnyDown bool          // a replica's node is not up
	isAnyLate bool          // a node that is up has not replied. It may have the damaged version, so the next repair asks it again
	lower     *store.Record // the highest lower version that may be served; nil: there is none. It has no sections if the entity is new
	outdated  store.Record  // the highest version that may not be served; zero: there is none
}

// repairEntity repairs an entity, and writes it to this node's store. done is called once, under the partition's lock. If the repair fails,
// done gets the argument damage as its error, or an unrepairableError.
func (p *partition) repairEntity(damage *store.DamagedError, isWanted func() bool, done func(store.Record, error)) {
	r := &repair{partition: p, damage: damage, isWanted: isWanted, done: done, unasked: p.otherReplicas(), outdated: damage.Outdated}
	r.askNext()
}

func (r *repair) askNext() {
	if len(r.unasked) == 0 {
		r.finish()
		return
	}

	other := r.unasked[0]
	r.unasked = r.unasked[1:]
	if other.node.IsZero() {
		r.isAnyDown = true
		r.askNext()
		return
	}
	r.partition.fetchFromFiles(other.node, r.damage.Key, func(found fetched) { r.handleReply(other, &found) })
}

func (r *repair) handleReply(other otherReplica, found *fetched) {
	p := r.partition
	damaged := r.damage.Version
	isSame := found.Version == damaged && !damaged.IsZero()
	isComparable := other.IsHolder() || other.wasLastHolder && !damaged.IsZero()
	isLater := isComparable && damaged.Before(found.Version)
	// A copy has caught up with the owner's files. If it has a lower version, or none, it is its disk that is wrong.
	isOwner := p.owner != nil && !p.owner.isCutOff
	mayBeUnacknowledged := isOwner && !p.isKnownAsAcknowledged(damaged)
	mayBeLower := mayBeUnacknowledged && !other.IsHolder() && p.hasAllUpTo(other, damaged)

	switch {
	case !r.isWanted():
		r.done(store.Record{}, r.damage)
		return
	case found.result == fetchFailed:
		r.isAnyLate = true
	case found.result == fetchDamaged:
	case found.result == fetchComplete && (isSame || isLater):
		r.take(&found.Record)
		return
	case mayBeLower && !found.isIncomplete:
		if r.lower == nil || r.lower.Version.Before(found.Version) {
			r.lower = &found.Record
		}
	case r.outdated.Version.Before(found.Version):
		r.outdated = found.Record
	}
	r.askNext()
}

func (r *repair) finish() {
	switch {
	case r.isAnyLate || r.isAnyDown && r.lower == nil:
		r.done(store.Record{}, r.damage)
	case r.lower != nil: // a node that is down must not keep the partition from getting its second disk
		r.take(r.lower)
	default:
		r.done(store.Record{}, unrepairableError{&store.DamagedError{Key: r.damage.Key, Version: r.damage.Version, Outdated: r.outdated}})
	}
}

func (r *repair) take(found *store.Record) {
	r.partition.writeToOwnFiles(found, true)
	r.done(*found, nil)
}

// isKnownAsAcknowledged reports whether a version in the owner's files was restored, or has been on the disks of all holders.
func (p *partition) isKnownAsAcknowledged(v store.Version) bool {
	isStored := v.Term >= p.assignment.StartTerm && !p.stored.Before(v)
	return !v.IsZero() && (isStored || v.Term <= p.parent.Table().ImportedTerm)
}

// hasAllUpTo reports whether another replica's disk has every acknowledged change up to a version of this node's files, which is zero if it
// is unknown. An owner that needs only one disk acknowledges alone after a start from files. Those who were holders until that start
// still have all that came before it.
func (p *partition) hasAllUpTo(other otherReplica, v store.Version) bool {
	a := &p.assignment
	if isLeaderOld := a.LoneSince == 0 && !a.CanAcknowledge(); isLeaderOld && p.start != nil { // 0.5.0 knows no better
		return other.wasLastHolder
	}
	isFromBeforeStart := p.start != nil || !v.IsZero() && v.Term < a.StartTerm
	return a.HasMissedNothing(other.Replica) || isFromBeforeStart && other.HeldUntil == a.StartTerm
}

// repairInBackground repairs an entity that nobody is waiting for. A node that is not an in-sync replica does nothing: it gets the entity
// when it catches up.
func (ps *Partitions) repairInBackground(damage *store.DamagedError) {
	p := ps.lockPartition(shard.PartitionOf(damage.Key))
	defer p.mu.Unlock()

	key := damage.Key
	isRepairable := ps.opt.Store == store.InFiles && p.role.IsHolder() && p.start == nil
	switch r := p.records[key]; {
	case !isRepairable || p.reads.repairs[key] != nil || !store.ValidKey(key):
	case r == nil:
		if p.reads.repairs == nil {
			p.reads.repairs = map[string]*store.DamagedError{}
		}
		p.reads.repairs[key] = damage
		isWanted := func() bool { return p.reads.repairs[key] == damage }
		p.repairEntity(damage, isWanted, func(store.Record, error) {
			if isWanted() {
				delete(p.reads.repairs, key)
			}
		})
	case r.base == shared && !r.version.IsZero() && !r.isDamaged():
		p.queueWholeStateForWrite(r)
	}
}

// sendDamagedPlaceholder sends the replica f a store.DamageMark for an entity that cannot be repaired. So one damaged entity does not keep
// its partition from being copied and moved. The mark has the best state that is left, and the replica's store keeps a better one.
func (p *partition) sendDamagedPlaceholder(f *follower, damage *store.DamagedError) {
	mark := &Record{key: damage.Key, version: cmp.Or(damage.Version, p.currentVersion())}
	p.startSnapshotTransfer(f, mark, store.DamageSections(damage.Outdated).Change())
	p.sendUpdate(f, &update{action: evict, key: damage.Key})
}

// isDamaged reports whether r holds only the placeholder for a damaged entity, instead of the entity's state.
func (r *Record) isDamaged() bool { return r.sections.Get(state.DamagedSection) != nil }

// maxDamaged bounds the damaged entities that a StoreWriter remembers. It learns of the others again when somebody asks for them.
const maxDamaged = 1000

// ReportDamage reports the entity of a *store.DamagedError to operators. It ignores other errors.
func (sw *StoreWriter) ReportDamage(err error) {
	damage, isDamage := errors.AsType[*store.DamagedError](err)
	if !isDamage {
		return
	}
	sw.mu.Lock()
	defer sw.mu.Unlock()
	if len(sw.damaged) < maxDamaged && !slices.Contains(sw.damaged, damage.Key) {
		sw.damaged = append(sw.damaged, damage.Key)
		sw.opt.Log.Error(
			"an entity cannot be read: it is refused until another node has supplied it, or its state is replaced or erased", "key", damage.Key)
	}
}

// reportWrittenDamagedEntities reports the damaged entities for which this node has written a placeholder, because the node that found the
// damage may be gone soon. An entity that was written whole is not damaged any more.
func (sw *StoreWriter) reportWrittenDamagedEntities(batches []store.Batch) {
	sw.mu.Lock()
	hasDamaged := len(sw.damaged) > 0
	sw.mu.Unlock()

	for _, b := range batches {
		for i := range b.Writes {
			if w := &b.Writes[i]; w.IsDamageMark() {
				sw.ReportDamage(&store.DamagedError{Key: w.Key})
			} else if w.IsWhole && hasDamaged {
				sw.unmarkKeyAsDamaged(w.Key)
			}
		}
	}
}

// nextDamagedKey returns the keys of the damaged entities in turn, or "".
func (sw *StoreWriter) nextDamagedKey() string {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	if len(sw.damaged) == 0 {
		return ""
	}
	key := sw.damaged[0]
	sw.damaged = append(sw.damaged[1:], key)
	return key
}

// unmarkKeyAsDamaged forgets a key that the store can read.
func (sw *StoreWriter) unmarkKeyAsDamaged(key string) {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	sw.damaged = slices.DeleteFunc(sw.damaged, func(damaged string) bool { return damaged == key })
}
