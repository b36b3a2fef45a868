package shard

import (
	"bytes"
	"cmp"
	"fmt"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
)

// Delay reports a message that occupies its worker for a long time.
type Delay struct {
	Worker string
	Level  actor.Level   // the level reached; actor.Fine: the message has ended
	Was    actor.Level   // the level before
	Key    string        // the entity; "" when no entity is running
	What   string        // the message's kind, topic and event
	For    time.Duration // the time so far, or the whole time once the message has ended; the true time may be watchInterval longer
	Stack  string        // stack of the worker when it became slow or blocked; "" if stack traces are being rate-limited
}

// WorkerStatus describes a worker as the watchdog sees it, without asking the worker.
type WorkerStatus struct {
	Name      string
	Entities  int
	Waiting   int // messages in its mailbox
	Restarts  uint64
	Refusing  bool // callers are told that the worker is busy
	Level     actor.Level
	Key, What string        // the entity and the description of the slow message
	For       time.Duration // how long so far
}

// watchInterval is the time between two checks of a worker, with up to workersPerInterval workers. With more workers the time is longer.
const (
	watchInterval      = actor.CheckInterval
	workersPerInterval = 256
)

// Taking a stack trace stops all goroutines twice. That usually costs milliseconds, but up to a second on a machine that is short of CPU,
// where every handler looks slow. So traces are at least minStackInterval apart, and take at most one stackShare-th of the time unless a
// worker is blocked.
const (
	minStackInterval = time.Second
	maxStackInterval = time.Minute // in case the process was paused during a trace
	stackShare       = 200
)

// watchdog checks all workers from outside and finds those that are stuck. This costs the workers nothing beyond advancing their
// batchCursor.
//
// It uses the clock of Options.LocalHealth, because no handler is to blame for a stall of the process.
type watchdog struct {
	hasWork atomic.Bool   // an entity has run since the last check
	wake    chan struct{} // capacity 1: hasWork has become true

	lastStackAt   time.Time // when the last stack was taken
	lastStackCost time.Duration
}

// observation is what the watchdog knows of a worker that is handling something.
type observation struct {
	actor.Watch
	lastRefusedAt time.Time
}

// restAfter is the time without any work of an entity after which the watchdog checks only on the node's tick.
const restAfter = time.Second

// alert ends the watchdog's rest. A worker calls it before it runs an entity's code.
func (d *watchdog) alert() {
	if !d.hasWork.Load() && !d.hasWork.Swap(true) {
		wait.TrySignal(d.wake)
	}
}

// run checks the workers until they are closed.
func (d *watchdog) run(ws *Workers) {
	timer := time.NewTimer(watchInterval)
	defer timer.Stop()

	var restAt time.Time
	for wake := d.wake; sched.Await(ws.stop, wake, timer.C) != sched.Stopped; {
		now := ws.opt.LocalHealth.Now()
		all := ws.allWorkers()
		isAnyBusy := false
		for _, w := range all {
			d.checkWorker(now, w)
			_, isIdle := w.cursor.position()
			isAnyBusy = isAnyBusy || !isIdle
		}
		if d.hasWork.Swap(false) {
			restAt = now.Add(restAfter)
		}

		interval := watchInterval * time.Duration(1+len(all)/workersPerInterval)
		wake = nil
		if !isAnyBusy && now.After(restAt) {
			interval = max(interval, wait.Tick)
			wake = d.wake
		}
		timer.Reset(wait.AlignToTick(interval))
	}
}

// allWorkers returns the workers that exist now.
func (ws *Workers) allWorkers() []*Worker {
	ws.mu.RLock()
	defer ws.mu.RUnlock()
	return slices.AppendSeq(slices.Clone(ws.workers), sched.Values(ws.dedicated))
}

// checkWorker reports when a worker's actor.Level changes, which says how long it has been busy with one message. If the worker is stuck,
// it rejects the calls that are queued for it.
func (d *watchdog) checkWorker(now time.Time, w *Worker) {
	position, isIdle := w.cursor.position()
	lasted, was, level := w.observation.Observe(now, position, isIdle)
	if level == actor.Fine && was == actor.Fine {
		return
	}

	delay := *cmp.Or(w.delay.Load(), &Delay{Worker: w.pool.displayName(w)})
	delay.Level = level
	delay.Was = was
	delay.For = lasted
	delay.Stack = ""

	if level > was {
		d.diagnoseSlowWorkerAndShedCalls(now, w, position, &delay)
	} else if level < was && was >= actor.Stuck {
		w.isRefusing.Store(false)
	}

	w.delay.Store(&delay)
	if f := w.pool.opt.Delayed; f != nil && level != was {
		f(delay)
	}
	if level < actor.Stuck {
		return
	}
	for _, task := range w.pool.allWorkersTasks.list() {
		task.markStuck(w)
	}
	if now.Sub(w.observation.lastRefusedAt) >= refuseInterval {
		w.observation.lastRefusedAt = now
		w.refuseQueuedCalls()
	}
}

// diagnoseSlowWorkerAndShedCalls acts on a worker that has been busy with one message for long enough to reach a higher actor.Level. It
// adds to delay what the worker is doing, and rejects the calls that a stuck worker holds up.
func (d *watchdog) diagnoseSlowWorkerAndShedCalls(now time.Time, w *Worker, position uint64, delay *Delay) {
	if delay.Level >= actor.Stuck {
		w.isRefusing.Store(true)
	}

	found := w.inspectAndRemoveBlockedCalls(position, delay.Level)
	delay.Key = found.key
	delay.What = found.activity
	if found.timedOut != nil {
		w.pool.notifySenderOfRefusal(found.timedOut, ErrNoOwner)
	}
	for i := range found.removedCalls {
		w.refuseAndFree(&found.removedCalls[i], actor.ErrFull)
	}
	if d.shouldTakeStack(now, delay) {
		began := time.Now()
		delay.Stack = stackOf(w.profileLabel())
		d.lastStackAt = now
		d.lastStackCost = time.Since(began)
	}
}

func (d *watchdog) shouldTakeStack(now time.Time, delay *Delay) bool {
	age := now.Sub(d.lastStackAt)
	isAffordable := delay.Was == actor.Fine && age >= min(stackShare*d.lastStackCost, maxStackInterval)
	return age >= minStackInterval && (isAffordable || delay.Level == actor.Blocked)
}

// inspection is what a worker was doing when the watchdog stopped it.
type inspection struct {
	key, activity string
	timedOut      *envelope.Envelope // a copy of the running message, when its caller has waited for too long
	removedCalls  []mailboxItem      // items taken out of the worker's batch whose callers wait for a reply
}

// inspectAndRemoveBlockedCalls finds out what the worker is doing. From actor.Stuck on, it also removes from the worker's batch the
// messages that are queued behind the running one, if their senders wait for a reply. At actor.Blocked it also returns a copy of the
// running message, so that its sender can be told to retry.
func (w *Worker) inspectAndRemoveBlockedCalls(cursorPosition uint64, level actor.Level) (found inspection) {
	w.cursor.pauseWorkerAndRun(cursorPosition, func(running *mailboxItem, rest []mailboxItem) {
		switch s := w.waking.Load(); {
		case running != nil && running.fn != nil:
			found.activity = "task"
		case running != nil:
			e := running.env.Clone()
			found.key = e.Key
			found.activity = e.Summary()
			if level == actor.Blocked && isSheddable(&e) {
				found.timedOut = &e
			}
		case s != nil:
			found.key = s.key
			found.activity = "wake"
		}

		if level < actor.Stuck {
			return
		}

		for i := range rest {
			if it := &rest[i]; it.buf != nil && isSheddable(&it.env) {
				found.removedCalls = append(found.removedCalls, *it)
				*it = mailboxItem{}
			}
		}
	})
	return found
}

// stackOf returns the stack of the worker with a label, in the format of profiles. It returns "" when the worker is not found.
func stackOf(label string) string {
	var all bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&all, 1); err != nil {
		return ""
	}

	mark := fmt.Sprintf("# labels: {%q:%q}", workerLabel, label)
	for one := range strings.SplitSeq(all.String(), "\n\n") {
		_, stack, found := strings.Cut(one, mark+"\n")
		if found && strings.Contains(stack, ".supervise+") {
			return stack
		}
	}
	return ""
}

// maxDedicatedListed is the largest number of workers with a single entity that Status lists.
const maxDedicatedListed = 100

// Status describes the workers without waiting for any of them. Of workers with a single entity it lists only those that are slow, have
// died or reject messages.
func (ws *Workers) Status() (list []WorkerStatus) {
	dedicated := 0
	for i, w := range ws.allWorkers() {
		st := WorkerStatus{Name: ws.displayName(w), Entities: int(w.entityCount.Load()), Waiting: w.mailbox.Len(), Restarts: w.restarts.Load(),
			Refusing: w.isRefusing.Load()}
		if d := w.delay.Load(); d != nil && d.Level > actor.Fine {
			st.Level = d.Level
			st.Key = d.Key
			st.What = d.What
			st.For = d.For
		}
		if i >= len(ws.workers) {
			if st.Level == actor.Fine && st.Restarts == 0 && !st.Refusing || dedicated >= maxDedicatedListed {
				continue
			}
			dedicated++
		}
		list = append(list, st)
	}
	return list
}
