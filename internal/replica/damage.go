package replica

import (
	"errors"
	"slices"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// This file has what happens to an entity that the store cannot read. It is refused, and reported until an operator replaces or erases it.

// mayMark reports whether a load has failed for damage, and a filling node may get store.DamagedSection instead of the entity. So one
// entity does not keep its partition from being copied and moved.
//
// That must wait while another node may have the entity. The mark would overwrite it there, or that node would be dropped as a spare.
func (p *partition) mayMark(err error) bool {
	damage, isDamage := errors.AsType[*store.DamagedError](err)
	mayHaveIt := func(s shard.Replica) bool { return s.Role == shard.Copy || s.HeldUntil > 0 }
	return isDamage && (damage.IsMarked || !slices.ContainsFunc(p.line.Replicas, mayHaveIt))
}

func (p *partition) giveMark(f *follower, key string) {
	p.give(f, &Record{key: key, version: p.presentVersion()}, state.Sections{store.DamagedSection: {1}}.Change())
	p.send(f, &update{action: evict, key: key})
}

// isDamaged reports whether a record is only the mark of a damaged entity.
func (r *Record) isDamaged() bool { return r.sections.Get(store.DamagedSection) != nil }

// maxDamaged bounds the damaged entities that a Keeper remembers. It learns of the others again when somebody asks for them.
const maxDamaged = 1000

// NoteDamage reports the entity of a *store.DamagedError to operators. It ignores other errors.
func (k *StoreWriter) NoteDamage(err error) {
	damage, isDamage := errors.AsType[*store.DamagedError](err)
	if !isDamage {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.damaged) < maxDamaged && !slices.Contains(k.damaged, damage.Key) {
		k.damaged = append(k.damaged, damage.Key)
		k.opt.Log.Error("an entity cannot be read: it is refused until its state is replaced or erased", "key", damage.Key)
	}
}

// noteMarks reports the marks that this node has written. The node that met the damage may be gone soon.
func (k *StoreWriter) noteMarks(batches []store.Batch) {
	for _, b := range batches {
		for _, w := range b.Writes {
			if len(w.Edits) == 1 && w.Edits[0].Name == store.DamagedSection {
				k.NoteDamage(&store.DamagedError{Key: w.Key})
			}
		}
	}
}

// nextDamaged returns the keys of the damaged entities in turn, or "".
func (k *StoreWriter) nextDamaged() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.damaged) == 0 {
		return ""
	}
	key := k.damaged[0]
	k.damaged = append(k.damaged[1:], key)
	return key
}

// noteRepair forgets a key that the store can read.
func (k *StoreWriter) noteRepair(key string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.damaged = slices.DeleteFunc(k.damaged, func(damaged string) bool { return damaged == key })
}
