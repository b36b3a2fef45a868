package shard

import (
	"errors"
	"strings"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
)

// ErrStore rejects messages for an entity whose state is in the store but cannot be read now. The entity is not created empty instead: a
// player would find an empty account.
var ErrStore = errors.New("the state of the player or room cannot be read from the store now")

// ErrNoMemory is the error of a load that a higher LoadPriority might have been granted.
var ErrNoMemory = errors.New("there is no memory for this state now: the node cannot load the player or room from the store")

// LoadPriority says how much memory may be spent to load the entity of a message.
type LoadPriority uint8

// The priorities, in ascending order.
const (
	LoadForQuery LoadPriority = iota // a room asks about an absent member, and will ask again
	LoadNormally
	LoadForRole // a client with a role calls, such as the host of a show
)

func (w *Worker) loadPriorityOf(e *envelope.Envelope) LoadPriority {
	switch isPrivileged := w.pool.opt.IsPrivileged; {
	case e.Kind == envelope.AskMember:
		return LoadForQuery
	case isPrivileged != nil && isPrivileged(e.Role):
		return LoadForRole
	}
	return LoadNormally
}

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
		priority := w.loadPriorityOf(&it.env)
		waiting = new([]mailboxItem)
		done := func(err error) { // enqueueing fails only on shutdown
			_ = w.pool.enqueueTaskForKey(key, func(w *Worker) { w.handleMessagesAfterLoad(key, waiting, priority, err) })
		}
		if !load(partition, key, priority, done) {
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

// handleMessagesAfterLoad lets an entity handle the messages that waited while it was read. The first one creates it. If there was no
// memory for the load, a message with a higher priority begins another. Otherwise a guest could keep a host out, by always calling first.
func (w *Worker) handleMessagesAfterLoad(key string, waiting *[]mailboxItem, priority LoadPriority, loadErr error) {
	if w.loads[key] != waiting {
		return // the partition has moved to another node meanwhile
	}

	delete(w.loads, key)
	for i := range *waiting {
		it := &(*waiting)[i]
		if errors.Is(loadErr, ErrNoMemory) && w.loadPriorityOf(&it.env) > priority {
			loadErr = nil // the remaining messages wait behind this one
		}

		switch {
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
