package replica

import "gamed/internal/store"

// Checkpoint is the state that an entity had at some moment. Later changes of the entity do not delay its commit. Any goroutine may use it.
type Checkpoint struct {
	partition        *partition // nil if the state can never be committed
	version, toStore store.Version
}

// Checkpoint returns the state that must be committed before a message that the entity produced now, with the barrier b, could leave the
// outbox. Call it only while MustHold is true.
func (o *Outbox) Checkpoint(b Barrier) Checkpoint {
	o.partition.mu.Lock()
	defer o.partition.mu.Unlock()
	if o.record == nil || !o.mayCommit(o.record.key) {
		return Checkpoint{}
	}
	return Checkpoint{partition: o.partition, version: o.record.version, toStore: o.record.versionToStore(b)}
}

// IsCommitted reports whether the in-sync replicas have the checkpoint's state, and the store has persisted the durable changes in it. The
// result is only valid while the partition has not changed its owner.
func (c Checkpoint) IsCommitted() bool {
	if c.partition == nil {
		return false
	}
	c.partition.mu.Lock()
	defer c.partition.mu.Unlock()
	return c.partition.owner != nil && !c.partition.isAwaitingCopiesOrStore(c.version, c.toStore)
}
