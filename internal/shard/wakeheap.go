package shard

import (
	"container/heap"
	"time"
)

// wakeHeap contains the slots of one worker that are to be woken, each once, the earliest first.
type wakeHeap []*entitySlot

// schedule sets the time at which a slot is woken. An earlier time that was set before stays.
func (h *wakeHeap) schedule(s *entitySlot, at time.Time) {
	switch {
	case s.heapIndex == 0:
		s.wakeAt = at
		heap.Push(h, s)
	case at.Before(s.wakeAt):
		s.wakeAt = at
		heap.Fix(h, s.heapIndex-1)
	}
}

// popDue removes and returns the earliest slot if it is due. Otherwise it returns nil.
func (h *wakeHeap) popDue(now time.Time) *entitySlot {
	if len(*h) == 0 || (*h)[0].wakeAt.After(now) {
		return nil
	}
	return heap.Pop(h).(*entitySlot)
}

// remove deletes a slot from the heap, if it is there.
func (h *wakeHeap) remove(s *entitySlot) {
	if s.heapIndex != 0 {
		heap.Remove(h, s.heapIndex-1)
	}
}

func (h wakeHeap) Len() int           { return len(h) }
func (h wakeHeap) Less(i, j int) bool { return h[i].wakeAt.Before(h[j].wakeAt) }
func (h wakeHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex = i + 1
	h[j].heapIndex = j + 1
}
func (h *wakeHeap) Push(x any) {
	s := x.(*entitySlot)
	*h = append(*h, s)
	s.heapIndex = len(*h)
}
func (h *wakeHeap) Pop() any {
	old := *h
	n := len(old) - 1
	s := old[n]
	old[n] = nil
	*h = old[:n]
	s.heapIndex = 0
	return s
}
