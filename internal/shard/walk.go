package shard

import (
	"slices"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
)

// WalkSlice is about the number of entities and their items that a worker visits before it handles other messages again.
var WalkSlice = knob.New("worker: slice of a walk", 1024, 1)

// Visit is one step of [Workers.Walk].
type Visit struct {
	Key       string
	Partition uint16
	Entity    Entity
	From      int // the number of the entity's items that earlier steps have visited
}

// Walk calls visit for the entities in memory of some partitions, on their workers, and then done, which may be nil. Unlike Each it works
// in slices, so that no worker pauses for long. An entity that comes or goes meanwhile may be missed.
//
// visit returns how many items of the entity it has visited, such as the members of a room. If that is WalkSlice, it is called again.
func (ws *Workers) Walk(partitions PartitionSet, visit func(w *Worker, at Visit) (items int), done func()) {
	targets := ws.allWorkers()
	finish := countDown(len(targets), done)
	for _, w := range targets {
		start := func(w *Worker) {
			own := slices.DeleteFunc(slices.Collect(sched.Keys(w.byPartition)), func(p uint16) bool { return !partitions.Has(p) })
			(&walk{partitions: own, visit: visit, done: finish}).step(w)
		}
		if w.mailbox.PutAlways(mailboxItem{fn: start}) != nil {
			finish()
		}
	}
}

// walk is what one worker still has to visit.
type walk struct {
	partitions []uint16
	unfinished []walkCursor
	visit      func(*Worker, Visit) int
	done       func()
}

type walkCursor struct {
	slot *entitySlot
	from int
}

func (k *walk) step(w *Worker) {
	defer func() { // also after a panic
		if len(k.partitions)+len(k.unfinished) == 0 {
			k.done()
		} else {
			w.Later(k.step)
		}
	}()

	if len(k.unfinished) > 0 {
		next := k.unfinished[0]
		k.unfinished = k.unfinished[1:]
		k.visitFrom(w, next)
		return
	}
	for cost := 0; len(k.partitions) > 0 && !WalkSlice.IsReached(cost); {
		slot := w.byPartition[k.partitions[0]]
		k.partitions = k.partitions[1:]
		for ; slot != nil; slot = slot.next {
			cost += 1 + k.visitFrom(w, walkCursor{slot: slot})
		}
	}
}

func (k *walk) visitFrom(w *Worker, c walkCursor) (items int) {
	if c.slot.isRemoved {
		return 0
	}

	w.cursor.markProgress()
	items = k.visit(w, Visit{Key: c.slot.key, Partition: c.slot.partition, Entity: c.slot.entity, From: c.from})
	if WalkSlice.IsReached(items) {
		k.unfinished = append(k.unfinished, walkCursor{slot: c.slot, from: c.from + items})
	}
	return items
}

// partitionIndex links the entities of each partition in a list. It holds the first of each.
type partitionIndex map[uint16]*entitySlot

func (index partitionIndex) add(s *entitySlot) {
	s.next = index[s.partition]
	if s.next != nil {
		s.next.previous = s
	}
	index[s.partition] = s
}

// remove leaves s.next as it is, so that a walk can continue from s. It does nothing if s was never added.
func (index partitionIndex) remove(s *entitySlot) {
	switch {
	case s.previous != nil:
		s.previous.next = s.next
	case index[s.partition] != s:
	case s.next != nil:
		index[s.partition] = s.next
	default:
		delete(index, s.partition)
	}
	if s.next != nil {
		s.next.previous = s.previous
	}
}
