package core

import (
	"sync"
	"sync/atomic"

	"gamed/internal/base/budget"
	"gamed/internal/base/sched"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// A player whose part has settled is evicted although it still follows its room. A scan first loads such players of its page.

// isScanned reports whether a running scan of a topic covers a player. That player is not evicted meanwhile, or the scan would miss it.
func (c *Core) isScanned(topic, player string) bool {
	for key := range c.collections.Range {
		if attempt := key.(tally.Attempt); attempt.Kind == part.TallyScan && attempt.Topic == topic && attempt.Selects(player) {
			return true
		}
	}
	return false
}

// startScan first lets each worker finish an eviction that it has begun before the scan was known.
func (q *nodeQuery) startScan() {
	load := sync.OnceFunc(func() { sched.AfterFunc(0, q.loadEvictedFollowers) })
	q.Workers.EachUnlessStuck(func(*shard.Worker) {}, func([]*shard.Worker) { load() })
}

func (q *nodeQuery) evictedFollowers() []string {
	return q.Partitions.EvictedFollowers(q.Topic, func(key string) bool {
		name, isPlayer := envelope.PlayerOf(key)
		return isPlayer && q.Selects(name)
	})
}

func (q *nodeQuery) loadEvictedFollowers() {
	if keys := q.evictedFollowers(); len(keys) > 0 {
		q.load(keys)
	} else {
		q.start()
	}
}

// load loads players, a batch at a time, and then starts the query. The room learns how many could not be loaded.
func (q *nodeQuery) load(keys []string) {
	if q.endIfObsolete() {
		return
	}
	if len(keys) == 0 || q.opt.Memory.Level() >= budget.Critical { // a finished show must not keep out the players of a running one
		q.sum.Failed = len(q.evictedFollowers())
		q.start()
		return
	}

	batch := keys[:min(len(keys), maxOpenWakeUps)]
	var finished atomic.Int64
	finish := func() {
		if finished.Add(1) == int64(len(batch)) {
			sched.AfterFunc(0, func() { q.load(keys[len(batch):]) }) // on another goroutine: this one may hold a partition's lock
		}
	}
	for _, key := range batch {
		q.Partitions.LoadEvicted(key, func(key string, isLoaded bool) {
			if isLoaded {
				q.Workers.Activate([]string{key}, finish)
			} else {
				finish()
			}
		})
	}
}
