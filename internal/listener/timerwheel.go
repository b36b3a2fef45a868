package listener

import (
	"context"
	"sync"
	"time"

	"gamed/internal/wait"
)

// The length of a tick and the number of slots in the wheel.
const (
	tick       = 50 * time.Millisecond
	wheelSlots = 512 // 25.6 s; for a later deadline the connection is checked once on the way and put into the wheel again
)

// timerWheel is the only source of time for all connections. It is called the clock in this package. It says when to check which
// connection, so a connection needs no timer of its own.
type timerWheel struct {
	start time.Time

	mu       sync.Mutex // guards the fields below and the wheel fields of every Conn
	slots    [wheelSlots]connList
	lastTick int64 // the last tick that has been handled
}

func newTimerWheel() *timerWheel {
	w := &timerWheel{start: time.Now()}
	for i := range w.slots {
		w.slots[i].kind = inWheel
	}
	return w
}

// now returns the nanoseconds since the start. It is never 0.
func (w *timerWheel) now() int64 { return max(int64(time.Since(w.start)), 1) }

// scheduleCheck makes the clock check c at this time or a little later. An earlier time that is already set stays.
func (w *timerWheel) scheduleCheck(c *Conn, deadline int64) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.slots[c.wheelSlot].contains(c) {
		if c.checkAt <= deadline {
			return
		}
		w.slots[c.wheelSlot].remove(c)
	}

	t := min(max(deadline/int64(tick)+1, w.lastTick+1), w.lastTick+wheelSlots-1)
	c.checkAt = deadline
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

// collectDue turns the wheel and appends the connections whose time has come to due.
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

// run ticks until ctx ends. For each connection whose time has come it calls checkDeadlines, which returns the time of the next check, or 0
// for never.
func (w *timerWheel) run(ctx context.Context, checkDeadlines func(*Conn, int64) int64) {
	var due []*Conn
	for range wait.Ticks(ctx, tick) {
		due = w.collectDue(time.Since(w.start), due[:0])
		now := w.now()
		for i, c := range due {
			if at := checkDeadlines(c, now); at > 0 {
				w.scheduleCheck(c, at)
			}
			due[i] = nil
		}
		if cap(due) > 1<<16 {
			due = nil
		}
	}
}
