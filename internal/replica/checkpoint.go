package replica

import (
	"slices"

	"gamed/internal/shard"
	"gamed/internal/store"
)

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

// IsCommitted reports whether the copies have the state, and the store its durable changes. The result is only valid while the partition
// has not changed its owner.
func (c Checkpoint) IsCommitted() bool {
	if c.partition == nil {
		return false
	}
	c.partition.mu.Lock()
	defer c.partition.mu.Unlock()
	return c.partition.owner != nil && !c.partition.isAwaitingCopiesOrStore(c.version, c.toStore)
}

// Partition returns the partition of a checkpoint from [Partitions.Unreplicated].
func (c Checkpoint) Partition() uint16 { return c.partition.number }

// IsSettled reports whether the checkpoint is committed, or this node no longer owns its partition.
func (c Checkpoint) IsSettled() bool { return c.IsCommitted() || !c.partition.isOwned.Load() }

// Unreplicated returns a checkpoint for each partition in which messages wait for the copies. The checkpoints ignore the store.
func (ps *Partitions) Unreplicated() (list []Checkpoint) {
	for number := range uint16(shard.Partitions) {
		p := ps.lockPartition(number)
		if p.owner != nil && slices.ContainsFunc(p.owner.waiting, func(r *Record) bool { return len(r.held) > 0 }) {
			list = append(list, Checkpoint{partition: p, version: p.currentVersion()})
		}
		p.mu.Unlock()
	}
	return list
}
