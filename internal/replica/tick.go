package replica

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// Periodic work skips idle partitions. Nobody has to announce new work: a partition changes only under its lock, and taking the lock makes
// it active. Only Tick makes it idle again, when it waits for nothing.

// activity is zero while a partition is active. For an idle one it is the time of its next alarm, in Unix milliseconds on the cluster's
// clock. It is written under the partition's lock.
type activity struct{ idleUntil atomic.Int64 }

func (a *activity) isActive() bool { return a.idleUntil.Load() == 0 }

func (a *activity) mayHaveDueAlarm(now time.Time) bool { return a.idleUntil.Load() <= now.UnixMilli() }

// partitionMutex is a mutex that makes its partition active.
type partitionMutex struct {
	mutex    sync.Mutex
	activity *activity
}

func (m *partitionMutex) Lock() {
	m.mutex.Lock()
	if !m.activity.isActive() { // a store for each message would move the cache line between processors
		m.activity.idleUntil.Store(0)
	}
}

func (m *partitionMutex) Unlock() { m.mutex.Unlock() }

// active yields the numbers of the active partitions.
func (ps *Partitions) active(yield func(partitionID uint16) bool) {
	for partitionID := range uint16(shard.Partitions) {
		if ps.activity[partitionID].isActive() && !yield(partitionID) {
			return
		}
	}
}

// census counts what one or all partitions hold.
type census struct{ entities, alarms, usedPartitions int }

func (p *partition) census() census {
	return census{entities: len(p.records), alarms: len(p.alarms.byKey), usedPartitions: min(len(p.records), 1)}
}

func (c *census) replace(old, current census) {
	c.entities += current.entities - old.entities
	c.alarms += current.alarms - old.alarms
	c.usedPartitions += current.usedPartitions - old.usedPartitions
}

// Tick retries the requests that have timed out. One goroutine calls it, about ten times a second. It returns the average number of
// entities in the partitions that have any.
func (ps *Partitions) Tick(now time.Time) (entities int) {
	ps.now.Store(int64(now.Sub(ps.epoch)))
	for partitionID := range ps.active {
		p := ps.lockPartition(partitionID)
		p.tick(now)
		ps.total.replace(p.counted, p.census())
		p.counted = p.census()
		if !p.isWaiting() {
			ps.activity[partitionID].idleUntil.Store(p.nextAlarmAt())
		}
		p.mu.Unlock()
	}
	ps.opt.Memory.SetAlarms(ps.total.alarms)
	return ps.total.entities / max(ps.total.usedPartitions, 1)
}

// tick does a partition's periodic work. Each step needs its condition in isWaiting.
func (p *partition) tick(now time.Time) {
	p.expireBlockedReads(now)
	p.failQueries(func(q pendingQuery) bool { return now.Sub(q.sentAt) >= queryTimeout })
	p.failStartWaiters(func(r readJob) bool { return now.Sub(r.since) >= blockedReadTimeout })
	p.continueStart()
	if p.fork.hasOwned {
		p.askToUndoFork(now)
	}
	if p.owner != nil {
		p.retryOrUpdateFollowers(now)
		p.evictDeletedRecords()
		p.evictFetchedRecords()
		p.updateFlush()
	} else if since := p.copy.releasingSince; !since.IsZero() && now.Sub(since) >= AnswerTimeout {
		p.copy.releasingSince = time.Time{} // a worker is blocked: get its states from the new owner
		p.askToRepeatVersionCheck()
	} else if !p.copy.hasReportedDiskFailure && p.isDiskFailing() {
		p.sendConfirmation()
	}
}

// isWaiting reports whether periodic work may become due without a change of the partition: because time passes, or the store fails. It
// must read only what the partition's lock guards.
func (p *partition) isWaiting() bool {
	if len(p.reads.blocked)+len(p.queries) > 0 || p.start != nil || p.fork.hasOwned {
		return true
	}

	o := p.owner
	if o == nil {
		return !p.copy.releasingSince.IsZero() || p.isDiskBehind()
	}

	needsRestore := p.parent.opt.Store != store.InMemory && !p.isRestored
	hasQueuedWork := len(o.waiting)+len(o.deleted)+len(o.fetched) > 0 || p.isFlushing()
	return needsRestore || hasQueuedWork || slices.ContainsFunc(o.followers, func(f *follower) bool {
		return f.phase != streamLive || f.owesAnswer() || p.needsProgressUpdate(f, math.MaxInt64)
	})
}

// nextAlarmAt returns the time before which LoadDue has nothing to do. It is positive.
func (p *partition) nextAlarmAt() (unixMilli int64) {
	switch {
	case p.owner == nil:
		return math.MaxInt64
	case len(p.owner.wakeUps.due) > 0:
		return 1
	}
	return max(p.owner.wakeUps.searchAt, 1)
}

// CheckIdle counts the idle partitions, and returns an error if one of them has work. It is for simulations. It also ticks
// them as if an hour had passed: if that sends a message, isWaiting has missed a timeout.
func (ps *Partitions) CheckIdle() (idle int, err error) {
	for i := range ps.partitions {
		p := &ps.partitions[i]
		p.mu.mutex.Lock() // the check must not make it active
		if until := ps.activity[i].idleUntil.Load(); until != 0 {
			idle++
			wasWaiting := p.isWaiting()
			p.tick(ps.opt.Now().Add(time.Hour))
			if wasWaiting || p.counted != p.census() || until != p.nextAlarmAt() {
				err = fmt.Errorf("partition %d is idle, but has work", i)
			}
		}
		p.mu.Unlock()
	}
	return idle, err
}
