package shard

import (
	"errors"
	"strings"

	"gamed/internal/shard/actor"
)

// ErrStore refuses messages for an entity whose state is in the store but cannot be read now. The entity is not created empty instead: a
// player would find an empty account.
var ErrStore = errors.New("its state cannot be read now")

// loading is an entity that is being read from the store. Its messages wait in order.
type loading struct{ items []item }

// maxLoading is the largest number of messages that wait for one entity.
const maxLoading = actor.PerReceiver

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
		if w.slots[key] != nil || w.all.opt.Mine != nil && !w.all.opt.Mine(it.env.Part) {
			return false // the entity is in memory, or the method first has to handle the message
		}
		key, part := strings.Clone(key), it.env.Part
		l = &loading{}
		begun := load(part, key, func(err error) {
			_ = w.all.put(key, part, func(w *Worker) error { // the error means that the node ends
				return w.box.PutAlways(item{fn: func(w *Worker) { w.loaded(key, l, err) }})
			})
		})
		if !begun {
			return false
		}
		if w.loads == nil {
			w.loads = map[string]*loading{}
		}
		w.loads[key] = l
	}
	if len(l.items) >= maxLoading {
		w.refuse(it, actor.ErrFull)
		return true
	}
	l.items = append(l.items, *it)
	it.buf = nil // the memory belongs to l from now on
	return true
}

// loaded lets an entity handle the messages that waited while it was read. The first one creates it.
func (w *Worker) loaded(key string, l *loading, err error) {
	if w.loads[key] != l {
		return // the partition has moved to another node meanwhile
	}
	delete(w.loads, key)
	for i := range l.items {
		switch it := &l.items[i]; {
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
		for i := range l.items {
			it := &l.items[i]
			if w.all.opt.Stray != nil {
				Resume(&it.env)
				w.task(func(*Worker) { w.all.opt.Stray(&it.env) })
			}
			it.free()
		}
	}
}
