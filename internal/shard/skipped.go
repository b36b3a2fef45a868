package shard

import (
	"slices"
	"sync"

	"gamed/internal/base/sched"
)

// Skipped lists the entities whose messages wait beside the mailboxes, or behind a stuck worker. A probe overtakes those messages, so its
// return says nothing about them.
type Skipped struct {
	Partitions PartitionSet `msgpack:"partitions"`
	Keys       []string     `msgpack:"keys"` // sorted
}

// maxSkippedKeys bounds Skipped.Keys. Further entities are listed by their partitions.
const maxSkippedKeys = 1024

// Has reports whether an entity is listed. It returns false for the empty key.
func (s *Skipped) Has(key string) bool {
	_, isListed := slices.BinarySearch(s.Keys, key)
	return key != "" && (isListed || s.Partitions.Has(PartitionOf(key)))
}

func (s *Skipped) addKey(key string) {
	if len(s.Keys) < maxSkippedKeys {
		s.Keys = append(s.Keys, key)
	} else {
		s.Partitions.Add(PartitionOf(key))
	}
}

func (s *Skipped) addWorker(w *Worker) {
	if w.pool.opt.Dispatch == PerPlayer {
		s.addKey(w.dedicatedKey)
		return
	}
	for partition := slices.Index(w.pool.workers, w); partition < Partitions; partition += len(w.pool.workers) {
		s.Partitions.Add(uint16(partition))
	}
}

// AfterQueued calls done once, on a new goroutine, when the workers have handled all that is queued now. It does not wait for a stuck
// worker, a lease or the store, and reports those messages as skipped.
func (ws *Workers) AfterQueued(done func(Skipped)) {
	var mu sync.Mutex
	skipped := &Skipped{} // nil once it is reported
	ws.EachUnlessStuck(func(w *Worker) {
		mu.Lock()
		defer mu.Unlock()
		if skipped == nil {
			return
		}
		if len(w.parked.items) > 0 {
			skipped.addWorker(w)
		}
		for key := range sched.Range(w.loads) {
			skipped.addKey(key)
		}
	}, func(stuck []*Worker) {
		mu.Lock()
		defer mu.Unlock()
		if result := skipped; result != nil {
			skipped = nil
			for _, w := range stuck {
				result.addWorker(w)
			}
			slices.Sort(result.Keys)
			sched.Go(func() { done(*result) })
		}
	})
}
