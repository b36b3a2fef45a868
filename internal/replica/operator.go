package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// This file implements operator actions on a running node: inspecting an entity, erasing one, and taking a snapshot of all.

var errNotOwner = errors.New("the partition has another owner now")

// pollWhileOwner polls isDone under a partition's lock until it returns true. It fails if this node does not own the partition, or has lost
// contact with the cluster's majority.
func (ps *Partitions) pollWhileOwner(ctx context.Context, partitionID uint16, isDone func(*partition) bool) error {
	for {
		p := ps.lockPartition(partitionID)
		isOwner := p.owner != nil && !p.owner.isCutOff
		done := isOwner && isDone(p)
		p.mu.Unlock()
		switch {
		case done:
			return nil
		case !isOwner:
			return errNotOwner
		}
		if !wait.Sleep(ctx, 2*time.Millisecond) {
			return fmt.Errorf("partition %d is still waiting for its store, or for a replica on another node: %w",
				partitionID, errors.Join(ps.StoreFailure(), ctx.Err()))
		}
	}
}

// Read returns the persisted state of an entity that this node owns, and that is not in memory.
func (sw *StoreWriter) Read(ctx context.Context, key string) (state.Sections, error) {
	partitionID := shard.PartitionOf(key)
	isReadable := func(p *partition) bool { return p.reads.isAllowed && p.start == nil }
	if err := sw.partitions.pollWhileOwner(ctx, partitionID, isReadable); err != nil {
		return nil, err
	}
	r, err := sw.opt.Store.Load(ctx, partitionID, key, 0)
	sw.ReportDamage(err)
	return r.Sections, err
}

// Erase deletes the state of an entity as a durable change. It does not read the state, which may be damaged. Call it on the entity's
// worker, while the entity is not in memory.
func (ps *Partitions) Erase(key string) error {
	p := ps.lockPartition(shard.PartitionOf(key))
	defer p.mu.Unlock()

	if p.owner == nil {
		return errNotOwner
	}
	if p.start != nil {
		return errStarting
	}
	if err := p.checkDurableChangesPossible(); err != nil {
		return err
	}

	r := p.records[key]
	if r == nil {
		r = p.addRecord(key)
	}

	delete(p.reads.loads, key) // a read in flight must not bring the state back
	p.deleteEntityState(r, true)
	return nil
}

// AwaitRestored waits until all entities of a partition that have unfinished work are in memory.
func (ps *Partitions) AwaitRestored(ctx context.Context, partitionID uint16) error {
	return ps.pollWhileOwner(ctx, partitionID, func(p *partition) bool { return p.isRestored || ps.opt.Store == store.InMemory })
}

// Snapshot returns a snapshot of the store that has every change which this node has made so far in the chosen partitions.
func (sw *StoreWriter) Snapshot(ctx context.Context, chosen shard.PartitionSet) (store.Scanner, error) {
	began := time.Now()
	var last [shard.Partitions]uint64
	for p := range sw.partitions.allLocked {
		last[p.number] = p.lastPosition
		if chosen.Has(p.number) && p.writes.position < p.lastPosition {
			p.scheduleStoreWrite(atOnce)
		}
	}

	for partitionID := range chosen.All {
		isWritten := func(p *partition) bool { return p.writes.position >= last[partitionID] && p.start == nil }
		if err := sw.partitions.pollWhileOwner(ctx, partitionID, isWritten); err != nil {
			return nil, err
		}
	}

	snapshot, err := sw.opt.Store.Snapshot(ctx)
	if err != nil || sw.partitions.opt.Store != store.InDatabase {
		return snapshot, err
	}

	// The snapshot may be that of a standby which has just been promoted, and is missing acknowledged changes.
	err = sw.checkDatabaseForLostWrites(ctx)
	sw.mu.Lock()
	if sw.wentBack.After(began) {
		err = errWentBack
	}
	sw.mu.Unlock()

	if err != nil {
		return nil, errors.Join(err, snapshot.Close())
	}
	return snapshot, nil
}
