package core

import (
	"context"
	"sync/atomic"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/knob"
	"gamed/internal/base/wait"
	"gamed/internal/replica"
	"gamed/internal/shard"
)

// A million timers may be due at midnight. Their entities are loaded in small batches, so that the calls of online players never queue
// behind many of them.
var (
	wakeUpBatch    = knob.New("core: batch of wake-ups", 8, 1)
	maxOpenWakeUps = knob.New("core: open wake-ups", 32, 1) // a slow store or a busy worker slows the wake-ups down
)

// wakeUpPause follows each batch, so a node loads at most 2,000 entities a second.
const wakeUpPause = 4 * time.Millisecond

// waker loads the evicted entities whose alarms are due.
type waker struct {
	core      *Core
	partition uint16       // where the next batch begins
	open      atomic.Int64 // entities that wait for the store or for their worker
}

func (k *waker) run(ctx context.Context) {
	for pause := wait.Tick; wait.Sleep(ctx, pause); {
		pause = k.wakeBatch()
	}
}

// wakeBatch starts the next wake-ups. Memory pressure slows them down but never stops them, because a timer may be what frees the memory.
func (k *waker) wakeBatch() (pause time.Duration) {
	c := k.core
	if c.isFailingOver() || c.Partitions.StoreFailure() != nil { // without a store, nothing could be evicted again
		return wait.AlignToTick(wait.Tick)
	}
	if maxOpenWakeUps.IsReached(int(k.open.Load())) {
		return wakeUpPause
	}

	now := c.opt.Clock.Of(time.Now())
	activate := k.activate
	count := 0
	for range shard.Partitions {
		count += c.Partitions.LoadDue(k.partition, now, wakeUpBatch.Value()-count, activate)
		k.partition = (k.partition + 1) % shard.Partitions
		if wakeUpBatch.IsReached(count) {
			break
		}
	}
	k.open.Add(int64(count))

	switch level := c.opt.Memory.Level(); {
	case count < wakeUpBatch.Value() || level >= budget.Short:
		return wait.AlignToTick(wait.Tick)
	case level == budget.Tight:
		return 5 * wakeUpPause
	}
	return wakeUpPause
}

func (k *waker) activate(key string, result replica.WakeUp) {
	if result == replica.NotLoaded {
		k.open.Add(-1)
		return
	}

	k.core.wakeUps.Inc()
	if result == replica.SessionExpired {
		k.core.expireStoredSession(key, func() { k.open.Add(-1) })
		return
	}
	k.core.Workers.Activate([]string{key}, func() { k.open.Add(-1) })
}
