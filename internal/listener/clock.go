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
	wheelSlots = 512 // 25.6 s; for a later deadline the connection is looked at once on the way and put into the wheel again
)

// clock is the only source of time for all connections. Its timer wheel says when to look at which connection, so a
// connection needs no timer of its own.
type clock struct {
	start time.Time

	mu    sync.Mutex // guards the fields below and the wheel fields of every Conn
	slots [wheelSlots]list
	done  int64 // the last tick that has been handled
}

func newClock() *clock {
	k := &clock{start: time.Now()}
	for i := range k.slots {
		k.slots[i].kind = inWheel
	}
	return k
}

// now returns the nanoseconds since the start. It is never 0.
func (k *clock) now() int64 { return max(int64(time.Since(k.start)), 1) }

// put makes the clock look at c at this time or a little later. An earlier time that is already set stays.
func (k *clock) put(c *Conn, at int64) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.slots[c.tick].has(c) {
		if c.due <= at {
			return
		}
		k.slots[c.tick].remove(c)
	}

	t := min(max(at/int64(tick)+1, k.done+1), k.done+wheelSlots-1)
	c.due = at
	c.tick = uint16(t % wheelSlots)
	k.slots[c.tick].add(c)
}

// drop removes c from the wheel.
func (k *clock) drop(c *Conn) {
	k.mu.Lock()
	if slot := &k.slots[c.tick]; slot.has(c) {
		slot.remove(c)
	}
	k.mu.Unlock()
}

// advance turns the wheel and appends the connections whose time has come to due.
func (k *clock) advance(now time.Duration, due []*Conn) []*Conn {
	k.mu.Lock()
	defer k.mu.Unlock()

	last := int64(now / tick)
	if last-k.done > wheelSlots { // the process did not run for a while: look at all slots
		k.done = last - wheelSlots
	}

	for k.done < last {
		k.done++
		slot := &k.slots[k.done%wheelSlots]
		for c := slot.head; c != nil; c = slot.head {
			slot.remove(c)
			due = append(due, c)
		}
	}
	return due
}

// run ticks until ctx ends. For each connection whose time has come it calls look, which returns the next time to look, or 0 for never.
func (k *clock) run(ctx context.Context, look func(*Conn, int64) int64) {
	var due []*Conn
	for range wait.Ticks(ctx, tick) {
		due = k.advance(time.Since(k.start), due[:0])
		now := k.now()
		for i, c := range due {
			if at := look(c, now); at > 0 {
				k.put(c, at)
			}
			due[i] = nil
		}
		if cap(due) > 1<<16 {
			due = nil
		}
	}
}
