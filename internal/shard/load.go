package shard

import (
	"errors"
	"strings"

	"gamed/internal/shard/actor"
)

// ErrStore refuses messages for an entity whose state is in the store but cannot be read now. The entity is not created empty instead: a
// player would find an empty account.
var ErrStore = errors.New("its state cannot be read now")

// awaitsLoad queues a message if its entity is being read from the store, or must be read first. It returns false when the entity can
// handle the message now.
func (w *Worker) awaitsLoad(it *item) bool {
	load := w.all.opt.Load
	if load == nil {
		return false
	}

	key := it.env.Key
	l := w.loads[key]
	if l == nil {
		if w.slots[key] != nil || !w.owns(it.env.Partition) {
			return false // the entity is in memory, or the method first has to handle the message
		}
		key := strings.Clone(key)
		part := it.env.Partition
		l = new([]item)
		done := func(err error) {
			_ = w.all.run(key, func(w *Worker) { w.loaded(key, l, err) }) // the error means that the node ends
		}
		if !load(part, key, done) {
			return false
		}
		w.loads[key] = l
	}

	if len(*l) >= actor.PerReceiver {
		w.refuse(it, actor.ErrFull)
		return true
	}

	*l = append(*l, *it)
	it.buf = nil // the memory belongs to l from now on
	return true
}

// loaded lets an entity handle the messages that waited while it was read. The first one creates it.
func (w *Worker) loaded(key string, l *[]item, err error) {
	if w.loads[key] != l {
		return // the partition has moved to another node meanwhile
	}

	delete(w.loads, key)
	for i := range *l {
		switch it := &(*l)[i]; {
		case err != nil && w.slots[key] == nil:
			w.refuse(it, errors.Join(ErrStore, err))
		case !w.park.leased:
			w.keepBack(it)
		case !w.awaitsLoad(it):
			w.entityMessage(it)
			it.free()
		}
	}
}

// strayLoading forgets the loads for partitions that this node no longer owns, and routes their messages. The new owner reads the entity
// itself.
func (w *Worker) strayLoading(mine func(part uint16) bool) {
	for key, l := range w.loads {
		if mine(PartitionOf(key)) {
			continue
		}
		delete(w.loads, key)
		for i := range *l {
			w.stray(&(*l)[i])
		}
	}
}
