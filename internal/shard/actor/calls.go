package actor

import (
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
)

// Calls tracks an entity's pending calls. The zero value is empty. It belongs to one goroutine.
//
// References begin at a random number. The entity may have made calls before it was restored, perhaps on another node. Their late replies
// must not be mistaken for replies to new calls.
type Calls[T any] struct {
	lastRef          uint64 // the last reference that Add returned; 0: none
	open             map[uint64]pendingCall[T]
	earliestDeadline time.Time // the earliest deadline of the pending calls, or a time before it; zero: none is pending
}

type pendingCall[T any] struct {
	value    T
	deadline time.Time
}

// MaxCalls is the largest number of calls that one entity may wait for at a time.
var MaxCalls = knob.New("entity: open calls", 4096, 4)

// Add registers a call and returns its reference, which is never 0. ok is false if too many calls are pending.
func (c *Calls[T]) Add(value T, deadline time.Time) (ref uint64, ok bool) {
	if MaxCalls.IsReached(len(c.open)) {
		return 0, false
	}
	if c.open == nil {
		c.open = make(map[uint64]pendingCall[T])
		c.lastRef = sched.Rand().Uint64N(1 << 62)
	}
	c.lastRef++
	c.open[c.lastRef] = pendingCall[T]{value, deadline}
	c.updateEarliestDeadline(deadline)
	return c.lastRef, true
}

// Take removes a call and returns it. ok is false if the call is not pending, for example because its deadline has passed.
func (c *Calls[T]) Take(ref uint64) (value T, ok bool) {
	o, ok := c.open[ref]
	delete(c.open, ref)
	if len(c.open) == 0 {
		c.earliestDeadline = time.Time{}
	}
	return o.value, ok
}

func (c *Calls[T]) updateEarliestDeadline(deadline time.Time) {
	if c.earliestDeadline.IsZero() || deadline.Before(c.earliestDeadline) {
		c.earliestDeadline = deadline
	}
}

// Expired returns the references of the calls whose deadline has passed, in the order in which they were made. The calls stay pending until
// Take removes them.
func (c *Calls[T]) Expired(now time.Time) []uint64 {
	if len(c.open) == 0 || c.earliestDeadline.After(now) {
		return nil
	}

	var refs []uint64
	c.earliestDeadline = time.Time{}
	for ref, o := range sched.Range(c.open) {
		c.updateEarliestDeadline(o.deadline)
		if !o.deadline.After(now) {
			refs = append(refs, ref)
		}
	}

	slices.Sort(refs)
	return refs
}

// Next returns when to call Expired: at the earliest deadline, or before it if that call was taken meanwhile. In that case, calling Expired
// recomputes the earliest deadline. ok is false if no call is pending. Next runs in constant time.
func (c *Calls[T]) Next() (at time.Time, ok bool) { return c.earliestDeadline, len(c.open) > 0 }

// Each calls f with every pending call, in no particular order.
func (c *Calls[T]) Each(f func(value T)) {
	for _, o := range sched.Range(c.open) {
		f(o.value)
	}
}

// Len returns the number of pending calls.
func (c *Calls[T]) Len() int { return len(c.open) }
