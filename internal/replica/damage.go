package replica

import (
	"errors"
	"slices"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// This file has what happens to an entity that the store cannot read. It is refused, and reported until an operator replaces or erases it.

// maySendDamagedPlaceholder reports whether a load has failed for damage, and a filling node may get store.DamagedSection instead of the
// entity. So one entity does not keep its partition from being copied and moved.
//
// That must wait while another node may have the entity. The mark would overwrite it there, or that node would be dropped as a spare.
func (p *partition) maySendDamagedPlaceholder(loadErr error) bool {
	damage, isDamage := errors.AsType[*store.DamagedError](loadErr)
	mayHaveIt := func(s shard.Replica) bool { return s.Role == shard.Copy || s.HeldUntil > 0 }
	return isDamage && (damage.IsMarked || !slices.ContainsFunc(p.assignment.Replicas, mayHaveIt))
}

func (p *partition) sendDamagedPlaceholder(f *follower, key string) {
	p.startSnapshotTransfer(f, &Record{key: key, version: p.currentVersion()}, state.Sections{store.DamagedSection: {1}}.Change())
	p.sendUpdate(f, &update{action: evict, key: key})
}

// isDamaged reports whether a record is only the mark of a damaged entity.
func (r *Record) isDamaged() bool { return r.sections.Get(store.DamagedSection) != nil }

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
		sw.opt.Log.Error("an entity cannot be read: it is refused until its state is replaced or erased", "key", damage.Key)
	}
}

// reportWrittenDamagedEntities reports the marks that this node has written. The node that met the damage may be gone soon.
func (sw *StoreWriter) reportWrittenDamagedEntities(batches []store.Batch) {
	for _, b := range batches {
		for _, w := range b.Writes {
			if len(w.Edits) == 1 && w.Edits[0].Name == store.DamagedSection {
				sw.ReportDamage(&store.DamagedError{Key: w.Key})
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
