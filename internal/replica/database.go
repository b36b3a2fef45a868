package replica

import (
	"context"
	"errors"
	"time"

	"gamed/internal/store"
)

// This file has what the Keeper does only for a database: it notices when the database goes back or refuses the node, and it keeps a
// locked row from stopping the other partitions.

const watchEvery = time.Second

var errWentBack = errors.New("the database went back")

// noteAnswer records the store's answer to a batch. refusal is nil if it has the batch now.
func (k *StoreWriter) noteAnswer(b *sealedBatch, refusal *store.Refusal) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case refusal == nil:
		k.metrics.written.Add(float64(len(b.records)))
		if v := (store.Version{Term: b.term, Count: b.serial}); k.lastBatches[b.part].Before(v) {
			k.lastBatches[b.part] = v
		}
	case refusal.Reason == store.Locked:
		k.locked = append(k.locked, b)
	case refusal.Reason == store.WentBack:
		k.isBehind = true
		fallthrough
	default:
		k.metrics.refused.Inc()
	}
}

// retryLocked writes the batches again that have met a locked row. They keep their serials, because the lock may have been that of an
// earlier attempt which has succeeded meanwhile.
func (k *StoreWriter) retryLocked(ctx context.Context) {
	k.mu.Lock()
	batches := k.locked
	k.locked = nil
	k.mu.Unlock()
	if len(batches) > 0 && k.attempt(ctx, batches) != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.locked = append(k.locked, batches...)
	}
}

// watchDatabase compares the database with what it had before. After a failover to a standby that lags, a partition that writes nothing
// would never be refused, and its lost changes would end with this process.
func (k *StoreWriter) watchDatabase(outer context.Context) error {
	k.watching.Lock()
	defer k.watching.Unlock()

	k.mu.Lock()
	before := k.lastBatches // copied first: a write that ends during the question may be missing in the answer
	k.mu.Unlock()

	ctx, cancel := context.WithTimeout(outer, readWait)
	defer cancel()

	now, err := k.opt.Store.(store.Database).LastBatches(ctx)
	if err == nil || errors.Is(err, store.ErrRefused) { // probe reports the other errors, and sees sooner when they end
		k.note(&k.rightsError, err)
	}
	if err != nil || !k.hasGoneBack(before[:], now) {
		return err
	}

	k.metrics.wentBack.Inc()
	k.opt.Log.Error("the database went back: it has lost writes that it had committed. What is in memory is written again")
	for p := range k.parts.each {
		p.stored = store.Version{} // also on a copy: the owner may die before it has written everything again
		if p.writes() {
			p.saving.position = 0
			p.saveAll()
		}
	}
	return errWentBack
}

// hasGoneBack takes the database's answer, and reports whether it lacks something that it had before.
func (k *StoreWriter) hasGoneBack(before, now []store.Version) bool {
	k.mu.Lock()
	defer k.mu.Unlock()

	isBehind := k.isBehind
	for part := range min(len(before), len(now)) {
		isBehind = isBehind || now[part].Before(before[part])
		if k.lastBatches[part] == before[part] {
			k.lastBatches[part] = now[part]
		}
	}

	k.isBehind = false
	k.hasWorked = true
	if isBehind {
		k.wentBack = time.Now()
	}
	return isBehind
}

// Refusal returns why the database has refused this process ever since it started, or nil. Such a node must not count as ready, or a
// rollout would give all nodes the wrong password. A node that is refused later stays ready: all nodes are then, and games go on without a
// store.
func (k *StoreWriter) Refusal() error {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.hasWorked {
		return nil
	}
	return k.rightsError
}
