package shard

import (
	"errors"
	"strings"

	"gamed/internal/base/sched"
	"gamed/internal/shard/actor"
)

// ErrStore rejects messages for an entity whose state is in the store but cannot be read now. The entity is not created empty instead: a
// player would find an empty account.
var ErrStore = errors.New("the state of the player or room cannot be read from the store now")

// queueUntilEntityLoaded queues a message if its entity is being read from the store, or must be read first. It returns false when the
// entity can handle the message now.
func (w *Worker) queueUntilEntityLoaded(it *mailboxItem) (isTaken bool) {
	w.holdIfNeeded(it.env.Key, it.env.Partition)
	load := w.pool.opt.Load
	if load == nil && len(w.loads) == 0 {
		return false
	}

	key := it.env.Key
	waiting := w.loads[key]
	if waiting == nil {
		if load == nil || w.slots[key] != nil || !w.ownsPartition(it.env.Partition) {
			return false // the entity is in memory, or dispatchToEntity has to reroute the message
		}
		key := strings.Clone(key)
		partition := it.env.Partition
		waiting = new([]mailboxItem)
		done := func(err error) {
			_ = w.pool.enqueueTaskForKey(key, func(w *Worker) { w.handleMessagesAfterLoad(key, waiting, err) }) // fails only on shutdown
		}
		if !load(partition, key, done) {
			return false
		}
		w.loads[key] = waiting
	}

	if actor.PerReceiver.IsReached(len(*waiting)) {
		w.refuseAndFree(it, actor.ErrFull)
		return true
	}

	*waiting = append(*waiting, *it)
	it.buf = nil // the memory belongs to the waiting list from now on
	return true
}

// handleMessagesAfterLoad lets an entity handle the messages that waited while it was read. The first one creates it.
func (w *Worker) handleMessagesAfterLoad(key string, waiting *[]mailboxItem, loadErr error) {
	if w.loads[key] != waiting {
		return // the partition has moved to another node meanwhile
	}

	delete(w.loads, key)
	for i := range *waiting {
		switch it := &(*waiting)[i]; {
		case loadErr != nil && w.slots[key] == nil:
			w.refuseAndFree(it, errors.Join(ErrStore, loadErr))
		case !w.parked.hasLease:
			w.parkUntilLease(it)
		case !w.queueUntilEntityLoaded(it):
			w.dispatchToEntity(it)
			it.freeBuffer()
		}
	}
}

// cancelLoadsOfLostPartitions cancels the loads for partitions that this node no longer owns, and routes their messages. The new owner
// reads the entity itself.
func (w *Worker) cancelLoadsOfLostPartitions(isOwned func(partition uint16) bool) {
	for key, waiting := range sched.Range(w.loads) {
		if isOwned(PartitionOf(key)) {
			continue
		}
		delete(w.loads, key)
		for i := range *waiting {
			w.rerouteToOwner(&(*waiting)[i])
		}
	}
}
