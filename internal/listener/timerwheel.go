package listener

import (
	"context"
	"iter"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/wait"
)

// The length of a tick and the number of slots in the wheel.
const (
	tick       = wait.Tick / 2
	wheelSlots = 512 // 25.6 s; for a later deadline the connection is checked once on the way and put into the wheel again
)

// Heartbeats go before other work. Go has no priorities, and gives each busy goroutine the same time. So the timer wheel uses several
// goroutines for each processor. If it is late nevertheless, input and TLS handshakes wait for it.
const (
	checksPerBatch  = 64 // take under 1 ms if each one writes a heartbeat
	checkersPerProc = 4
	maxLateness     = 200 * time.Millisecond
)

// timeSource drives the timerWheel. Tests replace it, because package synctest cannot fake the time of goroutines that wait for sockets.
type timeSource interface {
	elapsed() time.Duration
	ticks(ctx context.Context, interval func() time.Duration) iter.Seq[time.Time]
}

// systemTime is the system's monotonic clock.
type systemTime struct{ start time.Time }

func (s *systemTime) elapsed() time.Duration { return time.Since(s.start) }

func (*systemTime) ticks(ctx context.Context, interval func() time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		for pause := tick; wait.Sleep(ctx, pause); {
			began := time.Now()
			next := began.Add(wait.AlignToTick(tick))
			if !yield(began) {
				return
			}
			if pause = time.Until(next); pause > 0 { // otherwise the wheel is late, and continues at once
				pause = wait.AlignToTick(interval())
			}
		}
	}
}

// timerWheel is the only source of time for all connections. It is called the clock in this package. It schedules the deadline checks, so a
// connection needs no timer of its own.
type timerWheel struct {
	source timeSource

	caughtUp atomic.Pointer[chan struct{}] // set while many connections' checks are overdue; closed when they are done

	mu       sync.Mutex // guards the fields below and the wheel fields of every Conn
	slots    [wheelSlots]connList
	lastTick int64 // the last tick that has been handled
}

func newTimerWheel() *timerWheel {
	w := &timerWheel{source: &systemTime{start: time.Now()}}
	for i := range w.slots {
		w.slots[i].kind = inWheel
	}
	return w
}

// now returns the nanoseconds since the start. It is never 0.
func (w *timerWheel) now() int64 { return max(int64(w.source.elapsed()), 1) }

// scheduleCheck makes the clock check c at this time or a little later. An earlier time that is already set stays.
func (w *timerWheel) scheduleCheck(c *Conn, deadline int64) {
	w.mu.Lock()
	defer w.mu.Unlock()

	t := min(max(deadline/int64(tick)+1, w.lastTick+1), w.lastTick+wheelSlots-1)
	if w.slots[c.wheelSlot].contains(c) {
		if int32(uint32(t)-c.checkTick) >= 0 {
			return
		}
		w.slots[c.wheelSlot].remove(c)
	}

	c.checkTick = uint32(t)
	c.wheelSlot = uint16(t % wheelSlots)
	w.slots[c.wheelSlot].add(c)
}

// cancelCheck removes c from the wheel.
func (w *timerWheel) cancelCheck(c *Conn) {
	w.mu.Lock()
	if slot := &w.slots[c.wheelSlot]; slot.contains(c) {
		slot.remove(c)
	}
	w.mu.Unlock()
}

// collectDue advances the wheel and appends the expired connections to due.
func (w *timerWheel) collectDue(now time.Duration, due []*Conn) []*Conn {
	w.mu.Lock()
	defer w.mu.Unlock()

	last := int64(now / tick)
	if last-w.lastTick > wheelSlots { // the process did not run for a while: check all slots
		w.lastTick = last - wheelSlots
	}

	for w.lastTick < last {
		w.lastTick++
		slot := &w.slots[w.lastTick%wheelSlots]
		for c := slot.head; c != nil; c = slot.head {
			slot.remove(c)
			due = append(due, c)
		}
	}
	return due
}

// interval skips the wheel's tick between two ticks of the node if nothing is due in either. That delays no check that is scheduled at
// least a tick ahead.
func (w *timerWheel) interval() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.slots[(w.lastTick+1)%wheelSlots].head == nil && w.slots[(w.lastTick+2)%wheelSlots].head == nil {
		return wait.Tick
	}
	return tick
}

// run ticks until ctx is done. For each connection that is due it calls checkDeadlines, which returns the time of the next check, or 0 for
// never. checkDeadlines must be safe for concurrent use with different connections.
func (w *timerWheel) run(ctx context.Context, checkDeadlines func(*Conn, int64) int64) {
	var due []*Conn
	for range w.source.ticks(ctx, w.interval) {
		dueSince := (w.lastTick + 1) * int64(tick) // only this goroutine writes it
		due = w.collectDue(w.source.elapsed(), due[:0])
		w.checkConns(due, dueSince, checkDeadlines)
		clear(due)
		if cap(due) > 1<<16 {
			due = nil
		}
	}
}

// checkConns checks connections of which the first were due at dueSince.
func (w *timerWheel) checkConns(due []*Conn, dueSince int64, checkDeadlines func(*Conn, int64) int64) {
	began := w.now()
	check := func(batch []*Conn) {
		for _, c := range batch {
			if at := checkDeadlines(c, began); at > 0 {
				w.scheduleCheck(c, at)
			}
		}
	}
	if len(due) <= checksPerBatch {
		check(due)
		return
	}

	batches := make(chan []*Conn, len(due)/checksPerBatch+1)
	for batch := range slices.Chunk(due, checksPerBatch) {
		batches <- batch
	}
	close(batches)

	caughtUp := make(chan struct{})
	var checkers sync.WaitGroup
	for range min(len(batches), checkersPerProc*runtime.GOMAXPROCS(0)) {
		checkers.Go(func() {
			for batch := range batches {
				if w.now()-dueSince > int64(maxLateness) {
					w.caughtUp.Store(&caughtUp)
				}
				check(batch)
			}
		})
	}

	checkers.Wait()
	w.caughtUp.Store(nil)
	close(caughtUp)
}

// waitWhileLate blocks while the timer wheel is late with the checks of many connections. Otherwise handling input would starve
// the wheel, which sends the PULSE heartbeats.
func (w *timerWheel) waitWhileLate() {
	if caughtUp := w.caughtUp.Load(); caughtUp != nil {
		<-*caughtUp
	}
}
