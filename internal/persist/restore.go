package persist

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"gamed/internal/entity/deliver"
	"gamed/internal/entity/tasks"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/internal/store"
)

const (
	restoreRate = 20_000           // entities that one node builds per second, so that players who are back already are served meanwhile
	scanWait    = 30 * time.Second // for the records of one partition
)

// restore reads the partitions that no node had in memory. With --restore eager it builds all their entities. Otherwise it builds those
// with unfinished work: a transfer that a power cut has interrupted must not wait until its sender logs in again.
func (k *Keeper) restore(ctx context.Context) {
	t := k.n.Router.Table()
	parts := k.unrestored(t)[k.n.Router.Self()]
	if parts.Empty() || k.files == nil && k.fence(ctx, t, parts) != nil {
		return
	}
	limit := rate.NewLimiter(restoreRate, 256)
	began, told, entities := time.Now(), time.Now(), 0
	for p := range each(parts) {
		if k.isFenced(p) || k.files != nil && !k.files.isOpen(p) {
			continue
		}
		n, err := k.restorePart(ctx, p, t.PartTerm[p], limit)
		if entities += n; err != nil {
			k.log.Debug("a partition is not restored yet", "partition", p, "err", err)
			if k.files == nil {
				break
			}
			continue // one bad page of a file must not hold up the other partitions
		}
		k.mu.Lock()
		k.restoring.Remove(p)
		k.mu.Unlock()
		if entities > 0 && time.Since(told) >= time.Second {
			told = time.Now()
			k.log.Info("restoring entities from the store", "entities", entities, "percent", 100*int(p)/shard.Partitions)
		}
	}
	if entities > 0 {
		k.log.Info("entities are restored from the store", "entities", entities, "took", time.Since(began).Round(time.Millisecond))
	}
}

// unrestored returns the partitions on this node that may not be restored yet, by owner.
func (k *Keeper) unrestored(t *shard.Table) map[shard.NodeID]shard.PartSet {
	k.mu.Lock()
	restoring := k.restoring
	k.mu.Unlock()
	byOwner, roles := map[shard.NodeID]shard.PartSet{}, t.Roles(k.n.Router.Self())
	for p := range each(restoring) {
		if owner, ok := t.OwnerOf(p); ok && roles[p] != shard.Nothing {
			parts := byOwner[owner]
			parts.Add(p)
			byOwner[owner] = parts
		}
	}
	return byOwner
}

// watchRestore asks the owners which partitions they have restored. If an owner dies, its copy reads only the others. Reading all would
// slow down every failover.
func (k *Keeper) watchRestore(ctx context.Context) {
	t := k.n.Router.Table()
	byOwner := k.unrestored(t)
	delete(byOwner, k.n.Router.Self())
	answers := k.askAll(ctx, slices.Collect(maps.Keys(byOwner)), &question{Verb: askRestore})
	k.mu.Lock()
	defer k.mu.Unlock()
	for owner, a := range answers {
		for p := range each(byOwner[owner]) {
			if a.Table == t.Hash && k.table == t.Hash && !a.Restoring.Has(p) {
				k.restoring.Remove(p)
			}
		}
	}
}

// fence makes the database refuse the earlier owners of this node's partitions.
func (k *Keeper) fence(ctx context.Context, t *shard.Table, parts shard.PartSet) error {
	if err := k.queue.Failure(); err != nil {
		return err
	}
	terms := map[uint16]uint64{}
	for p := range each(parts) {
		if !k.isFenced(p) {
			terms[p] = t.PartTerm[p]
		}
	}
	ctx, cancel := context.WithTimeout(ctx, openWait)
	defer cancel()
	return k.queue.Fence(ctx, terms)
}

func (k *Keeper) restorePart(ctx context.Context, part uint16, term uint64, limit *rate.Limiter) (built int, err error) {
	ctx, cancel := context.WithTimeout(ctx, scanWait)
	defer cancel()
	err = k.queue.Scan(ctx, part, func(r store.Record, err error) error {
		if r.Key == "" || k.n.Parts.Knows(r.Key, part) {
			return nil
		}
		s, _ := k.decode(r.Key, &r, err) // it reports a damaged record
		if s == nil || !k.eager && !hasWork(s) {
			return nil
		}
		built++
		return errors.Join(limit.Wait(ctx), k.build(r.Key, s, term))
	})
	return built, err
}

// hasWork reports whether an entity has something to do without a message.
func hasWork(s state.Sections) bool {
	return len(s[actor.TimersSection]) > 0 || len(s[tasks.Section]) > 0 || deliver.Pending(s)
}

// build creates an entity from a state that was read in a term. An entity that is in memory is newer and stays.
func (k *Keeper) build(key string, s state.Sections, term uint64) error {
	part, t := shard.PartitionOf(key), k.n.Router.Table()
	err := errors.New("the table has changed")
	k.n.WithTable(t, func() {
		if t.PartTerm[part] != term || !k.n.Parts.Owns(part) {
			return
		}
		err = errors.Join(k.n.Workers.Restore(key, s), k.n.Workers.Tell(key, func(w *shard.Worker, e shard.Entity) {
			if e != nil {
				e.Rebase(w, t.Has) // the sockets that the state names were closed when their nodes stopped
			}
		}))
	})
	return err
}
