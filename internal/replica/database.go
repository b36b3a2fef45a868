package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"gamed/internal/store"
)

// This file has the database-specific parts of the store writer. They detect that the database has rolled back or rejects the node, and
// prevent a locked row from blocking other partitions.

const lostWritesInterval = time.Second

var errWentBack = errors.New("the database went back")

// recordWriteResult records the result of writing a batch. refusal is nil if the batch was persisted.
func (sw *StoreWriter) recordWriteResult(b *sealedBatch, refusal *store.Refusal) {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	switch {
	case refusal == nil:
		sw.metrics.written.Add(float64(len(b.records)))
		sw.expectBatch(b.partitionID, store.Version{Term: b.term, Count: b.serial})
	case refusal.Reason == store.Locked:
		sw.locked = append(sw.locked, b)
	case refusal.Reason == store.WentBack:
		sw.isBehind = true
		fallthrough
	default:
		sw.metrics.refused.Inc()
	}
}

// retryBatchesBlockedByLocks retries the batches that were blocked by a locked row. They keep their serial numbers, because an earlier
// attempt to write the same batch may have held the lock, and may have succeeded meanwhile.
func (sw *StoreWriter) retryBatchesBlockedByLocks(ctx context.Context) {
	sw.mu.Lock()
	batches := sw.locked
	sw.locked = nil
	sw.mu.Unlock()
	if len(batches) > 0 && sw.writeOnce(ctx, batches) != nil {
		sw.mu.Lock()
		defer sw.mu.Unlock()
		sw.locked = append(sw.locked, batches...)
	}
}

// checkBeforeNewTerms makes sure that the database still has what former owners have written, before a new owner's first batch. That batch
// would hide the loss. Example: a zone fails with a node and the database's primary, and the standby lacks that node's last deposit.
//
// The database may also go back just after the check. So the batch must follow the last one that the check has seen.
func (sw *StoreWriter) checkBeforeNewTerms(ctx context.Context, batches []*sealedBatch) error {
	var first []*sealedBatch
	for _, b := range batches {
		b.afterCheck = 0
		if b.after == 0 && sw.partitions.opt.Store == store.InDatabase && sw.expectStoredBatch(b.partitionID) {
			first = append(first, b)
		}
	}
	if len(first) == 0 {
		return nil
	}

	if err := sw.checkDatabaseForLostWrites(ctx); err != nil && !errors.Is(err, errWentBack) { // then the batches are withdrawn
		return err
	}

	sw.watching.Lock() // another check that has lowered lastBatches must have withdrawn the batches too
	defer sw.watching.Unlock()
	sw.mu.Lock()
	defer sw.mu.Unlock()
	for _, b := range first {
		b.afterCheck = sw.lastBatches[b.partitionID].Count
	}
	return nil
}

// refusalOf returns why the database has rejected a batch, or nil.
func refusalOf(b *sealedBatch, refused []store.Refusal) *store.Refusal {
	i := slices.IndexFunc(refused, func(r store.Refusal) bool { return r.Partition == b.partitionID })
	switch {
	case i < 0:
		return nil
	case refused[i].Reason == store.WentBack && b.after == 0:
		// The former owner's last batch may have come between the check and this one. So it waits, and is retried after another check.
		return &store.Refusal{Partition: b.partitionID, Reason: store.Locked}
	}
	return &refused[i]
}

// expectStoredBatch records that the database has had a partition's storedBatch. It returns false if there is none.
func (sw *StoreWriter) expectStoredBatch(partitionID uint16) bool {
	sw.watching.Lock() // a check that has found a loss first forgets the batch, so the loss counts once
	defer sw.watching.Unlock()

	p := sw.partitions.lockPartition(partitionID)
	batch := p.storedBatch
	p.mu.Unlock()

	sw.mu.Lock()
	defer sw.mu.Unlock()
	sw.expectBatch(partitionID, batch)
	return !batch.IsZero()
}

// expectBatch records that the database has had a batch. sw.mu must be locked.
func (sw *StoreWriter) expectBatch(partitionID uint16, batch store.Version) {
	if sw.lastBatches[partitionID].Before(batch) {
		sw.lastBatches[partitionID] = batch
	}
}

// checkDatabaseForLostWrites checks that the database still has the batches that it had before, and otherwise writes the state in memory
// again. After a failover to a lagging standby, a busy partition notices the loss because its next write is rejected. An idle partition
// would never notice, and the changes that the database lost would be gone for good when this process exits.
func (sw *StoreWriter) checkDatabaseForLostWrites(outer context.Context) error {
	sw.watching.Lock()
	defer sw.watching.Unlock()

	sw.mu.Lock()
	before := sw.lastBatches // copied first: a write that completes during the query may be missing from the result
	sw.mu.Unlock()

	ctx, cancel := context.WithTimeout(outer, readTimeout)
	defer cancel()

	now, err := sw.opt.Store.(store.Database).LastBatches(ctx)
	if err == nil || errors.Is(err, store.ErrRefused) { // testStore reports the other errors, and sees sooner when they end
		sw.setErrorAndUpdateHealth(&sw.rightsError, err)
	}
	if err != nil || !sw.detectLostBatches(before[:], now) {
		return err
	}

	sw.metrics.wentBack.Inc()
	sw.opt.Log.Error("the database went back: it has lost writes that it had committed. What is in memory is written again")
	for p := range sw.partitions.allLocked {
		p.forgetWhatIsStored() // also on a copy: the owner may die before it has written everything again
		if p.isPersistedByThisNode() {
			p.rewriteAfterRollback()
		}
		if b := p.writes.sealed; b != nil {
			b.isWithdrawn.Store(true)
		}
	}
	return errWentBack
}

// rewriteAfterRollback lets an owner begin its writes anew, with all entities in memory.
//
// Its first batch hides the loss from the copies, and one of them may take over before the last batch. So they must know first that nothing
// is stored. The owner uses up a position for that news, and a database gets only what all copies have confirmed.
func (p *partition) rewriteAfterRollback() {
	p.resetWriteProgress()
	p.queueAllRecordsForWrite()

	p.lastPosition++
	for _, f := range p.owner.followers {
		if f.phase == streamLive { // the others get it when they have caught up
			p.sendUpdate(f, &update{action: progressOnly})
		}
	}
	p.advanceCommitPositions()
}

// detectLostBatches compares two results of store.Database.LastBatches, and reports whether the database is missing batches that it had
// before.
func (sw *StoreWriter) detectLostBatches(before, now []store.Version) bool {
	sw.mu.Lock()
	defer sw.mu.Unlock()

	isBehind := sw.isBehind
	for partitionID := range min(len(before), len(now)) {
		isBehind = isBehind || now[partitionID].Before(before[partitionID])
		if sw.lastBatches[partitionID] == before[partitionID] {
			sw.lastBatches[partitionID] = now[partitionID]
		}
	}

	sw.isBehind = false
	sw.hasWorked = true
	if isBehind {
		sw.wentBack = time.Now()
	}
	return isBehind
}

// Refusal returns why the database has rejected this process ever since it started, or nil. Such a node must not count as ready, or a
// rollout would give all nodes the wrong password. A node that is rejected later stays ready: all nodes are affected then, and games
// continue without a store.
func (sw *StoreWriter) Refusal() error {
	if sw == nil {
		return nil
	}
	sw.mu.Lock()
	defer sw.mu.Unlock()
	if sw.hasWorked {
		return nil
	}
	return sw.rightsError
}
