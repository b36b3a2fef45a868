package core

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/queries"
	"gamed/internal/replica"
	"gamed/internal/shard"
)

// A player whose part has settled is evicted although it still follows its room, and leaves an alarm. So a scan has two steps. First it is
// a query of the players in memory. Then it reads all other players whose alarms say that they may follow the room. An alarm stays while
// its player is back in memory, so a player who is loaded or evicted meanwhile is still read exactly once.

// scanBatch is the number of absent players that a scan has in memory at a time.
var scanBatch = knob.New("core: batch of a scan", 64, 1)

const (
	// scanPause is the time between two checks of a scan that waits for the store.
	scanPause = 10 * time.Millisecond
	// maxScanLoads is how often a scan loads a player that another scan evicts before this one has read it.
	maxScanLoads = 16
)

// absentScan is the second step of a scan. It loads, reads and evicts the absent players, a batch at a time.
type absentScan struct {
	tallyCollection // its Number and deadline are those of the attempt that began the scan

	sum       part.Tally
	read      map[string]struct{} // the players that the first step has read
	partition uint16              // the next one whose alarms are listed
	queue     []string            // the players that are listed, and not read yet

	hasAdvanced atomic.Bool // since the room's last attempt
}

// scanBatchResult is what the workers have read of one batch.
type scanBatchResult struct {
	mu      sync.Mutex // guards what follows, and the uncommitted changes of the scan
	pending int
	sum     part.Tally
	isStale bool
	stayed  []string // the players that were loaded for the scan, and are still in memory
}

// continueScan lets a room's new attempt take over the running scan, and reports whether it has. A room retries after a backoff, however
// long the scan takes, and a scan that started over would load all its players again. One that has not advanced may be stuck.
func (c *Core) continueScan(identity tally.Attempt) bool {
	running, isRunning := c.scans.Load(identity)
	if !isRunning {
		return false
	}

	s := running.(*absentScan)
	if s.hasAdvanced.Swap(false) && s.table == c.ownersTable.Load() {
		return true
	}
	c.scans.CompareAndDelete(identity, s)
	return false
}

func (s *absentScan) start() {
	s.scans.Store(s.identity(), s)
	s.readNextBatch()
}

// isObsolete reports whether a new table or another scan has replaced this one.
func (s *absentScan) isObsolete() bool {
	running, _ := s.scans.Load(s.identity())
	return running != s || s.ownersTable.Load() != s.table || s.closed.Load()
}

// stop ends the scan, and makes it the reply to the room's latest attempt. It returns false if another scan has replaced it.
func (s *absentScan) stop() (isCurrent bool) {
	if !s.scans.CompareAndDelete(s.identity(), s) {
		return false
	}
	if latest, isAsked := s.collections.Load(s.identity()); isAsked {
		s.Number = latest.(uint64)
	}
	s.deadline = time.Now().Add(maxCollectTime)
	return true
}

// abandon ends the scan without a reply. The room retries.
func (s *absentScan) abandon() {
	if s.stop() {
		s.end()
	}
}

// isUnread reports whether the page may need an entity. Those after the last row that fits are left to the next page.
func (s *absentScan) isUnread(key string) bool {
	name, isPlayer := envelope.PlayerOf(key)
	if !isPlayer || !s.Selects(name) {
		return false
	}
	_, isRead := s.read[key]
	return !isRead && (s.sum.Page.CutAt == 0 || part.ScanPosition(name) < s.sum.Page.CutAt)
}

func (s *absentScan) readNextBatch() {
	if s.isObsolete() {
		s.abandon()
		return
	}

	for ; len(s.queue) < scanBatch.Value() && s.partition < shard.Partitions; s.partition++ {
		s.queue = slices.Concat(s.queue, s.Partitions.AbsentFollowers(s.partition, s.Topic, s.isUnread))
	}
	if len(s.queue) == 0 {
		if s.stop() {
			s.sendSumOnceFlushed(&s.sum)
		}
		return
	}

	batch := s.queue[:scanBatch.Clamp(len(s.queue))]
	s.queue = s.queue[len(batch):]
	result := &scanBatchResult{pending: len(batch)}
	for _, key := range batch {
		s.readPlayer(key, maxScanLoads, result)
	}
}

// readPlayer adds one player to result. The room learns how many could not be loaded.
func (s *absentScan) readPlayer(key string, loadsLeft int, result *scanBatchResult) {
	var run *queries.Run
	var uncommitted []replica.Checkpoint
	read := func(w *shard.Worker, wasInMemory bool) {
		players := w.Local.(*workerState).player
		run = queries.StartWith(players.Subscribers, s.Attempt, s.lastStanding, key)
		run.Step(w)
		if wasInMemory {
			uncommitted = players.Recorder.Uncommitted(s.Topic)
		}
	}

	s.Partitions.LoadEvicted(key, func(_ string, isLoaded bool) {
		if !isLoaded {
			failed := 0
			sched.AfterFunc(0, func() { // on another goroutine: this one holds the partition's lock
				if s.Partitions.HasAlarm(key) { // otherwise the player no longer exists
					failed = 1
				}
				s.finishPlayer(result, func() { result.sum.Failed += failed })
			})
			return
		}
		s.Workers.Visit(key, read, func(stays bool) {
			switch {
			case run != nil:
				s.finishPlayer(result, func() {
					s.uncommitted = append(s.uncommitted, uncommitted...)
					result.sum.Merge(run.Tally())
					result.isStale = result.isStale || run.IsStale()
					if stays {
						result.stayed = append(result.stayed, key)
					}
				})
			case loadsLeft > 1:
				sched.AfterFunc(0, func() { s.readPlayer(key, loadsLeft-1, result) })
			default:
				s.finishPlayer(result, func() { result.sum.Failed++ })
			}
		})
	})
}

// finishPlayer calls update under the lock of result. After the batch's last player it continues the scan.
func (s *absentScan) finishPlayer(result *scanBatchResult, update func()) {
	result.mu.Lock()
	defer result.mu.Unlock()
	update()
	result.pending--
	if result.pending > 0 {
		return
	}

	s.sum.Merge(result.sum)
	s.hasAdvanced.Store(true)
	switch { // on another goroutine: this one may hold a worker's lock
	case result.isStale:
		sched.AfterFunc(0, s.abandon)
	case len(result.stayed) > 0 && s.opt.Memory.Level() >= budget.Short:
		sched.AfterFunc(0, func() { s.evictOnceStored(s.Partitions.BeginFlush(), result.stayed) })
	default:
		sched.AfterFunc(0, s.readNextBatch)
	}
}

// evictOnceStored evicts the players that have changed when they were loaded, and continues the scan. Without this wait, the batches would
// pile up in memory while the store is slow or its disk is full.
func (s *absentScan) evictOnceStored(flush *replica.Flush, keys []string) {
	isStored := flush.IsDone() && s.Partitions.StoreFailure() == nil
	if !isStored && !s.isObsolete() {
		s.hasAdvanced.Store(true) // a scan that started over would load one more batch
		sched.AfterFunc(scanPause, func() { s.evictOnceStored(flush, keys) })
		return
	}

	for _, key := range keys {
		s.Workers.EvictEarly(key)
	}
	s.readNextBatch()
}
