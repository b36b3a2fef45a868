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

// unrepairableError means that no other replica has an intact version of a damaged entity.
type unrepairableError struct{ *store.DamagedError }

func (e unrepairableError) Unwrap() error { return e.DamagedError }

// repairEntity fetches an entity that is damaged in this node's file store from another replica, and writes it to that store. done is
// called once, under the partition's lock. If the repair fails, done gets the argument damage as its error, or an unrepairableError if all
// replicas have replied.
//
// isWanted must turn false when the entity comes into memory by another way: that state is newer.
func (p *partition) repairEntity(damage *store.DamagedError, isWanted func() bool, done func(store.Record, error)) {
	var failure error = unrepairableError{damage}
	var askNext func(others []otherReplica)
	askNext = func(others []otherReplica) {
		for len(others) > 0 && others[0].node.IsZero() {
			failure = damage
			others = others[1:]
		}
		if len(others) == 0 {
			done(store.Record{}, failure)
			return
		}

		p.fetchFromFiles(others[0].node, damage.Key, func(found store.Record, result fetchResult) {
			isCurrent := !found.Version.Before(damage.Version) && (others[0].wasLastHolder || found.Version == damage.Version)
			switch {
			case !isWanted():
				done(store.Record{}, damage)
			case result == fetchComplete && isCurrent:
				p.writeToOwnFiles(&found, true)
				done(found, nil)
			case result == fetchFailed:
				failure = damage
				askNext(others[1:])
			default:
				askNext(others[1:])
			}
		})
	}
	askNext(p.otherReplicas())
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

// sendDamagedPlaceholder sends the replica f a placeholder (state.DamagedSection) for an entity of which no replica has an intact state. So
// one damaged entity does not keep its partition from being copied and moved.
func (p *partition) sendDamagedPlaceholder(f *follower, damage *store.DamagedError) {
	mark := &Record{key: damage.Key, version: cmp.Or(damage.Version, p.currentVersion())}
	p.startSnapshotTransfer(f, mark, state.Sections{state.DamagedSection: {1}}.Change())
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
