package actor

import (
	"slices"
	"time"
	"unicode/utf8"

	"gamed/internal/cluster/clock"
	"gamed/internal/wire"
)

// Timers holds an entity's named timers. The zero value is empty. It belongs to one goroutine. An entity has only a few timers, so a plain
// list is enough.
type Timers struct{ list []Timer }

// Timer is a named point in time.
type Timer struct {
	Scope, Name string // Scope: the topic of the part it belongs to
	At          time.Time
	Period      time.Duration // of the Expiry and Tick timers. A Closing timer has a period until the part's last handler has run

	isHeld bool // nobody can handle it now, so it is not due until Release or a restore

	Failures uint8 // how often its handler has failed in a row. It is not persisted
}

// IsHeld reports whether t waits for [Timers.Release] or a restore.
func (t Timer) IsHeld() bool { return t.isHeld }

// IsParked reports whether t stands in for a play timer of an empty room. No other timer of a game has a period.
func (t Timer) IsParked() bool { return t.Period > 0 && utf8.ValidString(t.Name) }

// The names of the runtime's own timers. They are not valid UTF-8, so they cannot collide with a game's timer names, which are valid text.
const (
	Expiry       = "\xff" // expires a part's state when the part has been idle for its period
	Tick         = "\xfe" // fires once in each period
	Closing      = "\xfd" // the part has been closed, and is deleted when it has the outcomes of its messages
	NeedsOnClose = "\xfc" // never fires. It records that only a version of the game with OnClose may let the part expire
)

// SetPeriod sets a timer that fires after a period, and remembers the period. If that is 0 or less, it cancels the timer.
func (t *Timers) SetPeriod(scope, name string, now time.Time, period time.Duration) {
	t.Cancel(scope, name)
	if period > 0 {
		t.list = append(t.list, Timer{Scope: scope, Name: name, At: now.Add(period), Period: period})
	}
}

// Parked returns the timers that stand in for play timers.
func (t *Timers) Parked() (parked []Timer) {
	for _, e := range t.list {
		if e.IsParked() {
			parked = append(parked, e)
		}
	}
	return parked
}

// Period returns the period of a timer; 0: it has none, or is not set.
func (t *Timers) Period(scope, name string) time.Duration {
	if i := t.indexOf(scope, name); i >= 0 {
		return t.list[i].Period
	}
	return 0
}

// IsDue reports whether a timer is set and due.
func (t *Timers) IsDue(scope, name string, now time.Time) bool {
	i := t.indexOf(scope, name)
	return i >= 0 && !t.list[i].isHeld && !t.list[i].At.After(now)
}

// Pop removes and returns a timer, which must be set.
func (t *Timers) Pop(scope, name string) Timer {
	timer := t.list[t.indexOf(scope, name)]
	t.Cancel(scope, name)
	return timer
}

func (t *Timers) indexOf(scope, name string) int {
	return slices.IndexFunc(t.list, func(e Timer) bool { return e.Scope == scope && e.Name == name })
}

// Repeat sets a timer that PopDue returned to its next time after now. The timer does not drift, however late it was handled.
func (t *Timers) Repeat(due Timer, now time.Time) {
	if due.Period > 0 {
		due.At = now.Add(due.Period - now.Sub(due.At)%due.Period)
		t.list = append(t.list, due)
	}
}

// Touch postpones the Expiry timer of a scope (a topic), because a message has arrived. It reports whether the timers have to be persisted.
// It postpones the timer by a sixteenth more than its period, so that the messages that follow soon after need no write.
func (t *Timers) Touch(scope string, now time.Time) bool {
	for i := range t.list {
		e := &t.list[i]
		if e.Name != Expiry || e.Scope != scope {
			continue
		}
		if isAhead := e.At.After(now) || e.isHeld; isAhead && e.Period > max(e.At.Sub(now), 0) {
			e.At = now.Add(e.Period).Add(e.Period / 16)
			e.isHeld = false
			return true
		}
	}
	return false
}

// CancelAll removes the timers of a scope.
func (t *Timers) CancelAll(scope string) {
	t.list = slices.DeleteFunc(t.list, func(e Timer) bool { return e.Scope == scope })
}

// Set sets or replaces a timer.
func (t *Timers) Set(scope, name string, at time.Time) {
	if i := t.indexOf(scope, name); i >= 0 {
		t.list[i].At = at
		t.list[i].isHeld = false
		return
	}
	t.list = append(t.list, Timer{Scope: scope, Name: name, At: at})
}

// Hold puts back a timer that PopDue returned, because nobody can handle it now. It is saved like the others, but is not due again until
// Release, or until the entity is restored. Another version of the game may know the timer then.
func (t *Timers) Hold(due Timer) {
	due.isHeld = true
	t.list = append(t.list, due)
}

// Release ends Hold for the timers with this name.
func (t *Timers) Release(name string) {
	for i := range t.list {
		t.list[i].isHeld = t.list[i].isHeld && t.list[i].Name != name
	}
}

// HasHeld reports whether any timer is held.
func (t *Timers) HasHeld() bool {
	return slices.ContainsFunc(t.list, func(e Timer) bool { return e.isHeld })
}

// HasTickOrClosing reports whether any scope ticks, or is being closed.
func (t *Timers) HasTickOrClosing() bool {
	return slices.ContainsFunc(t.list, func(e Timer) bool { return e.Name == Tick || e.Name == Closing })
}

// Has reports whether a timer is set.
func (t *Timers) Has(scope, name string) bool { return t.indexOf(scope, name) >= 0 }

// Cancel removes a timer.
func (t *Timers) Cancel(scope, name string) {
	if i := t.indexOf(scope, name); i >= 0 {
		t.list = slices.Delete(t.list, i, i+1)
	}
}

// PopDue removes and returns the earliest timer that is due.
func (t *Timers) PopDue(now time.Time) (Timer, bool) {
	i := t.indexOfEarliest()
	if i < 0 || t.list[i].At.After(now) {
		return Timer{}, false
	}
	due := t.list[i]
	t.list = append(t.list[:i], t.list[i+1:]...)
	return due, true
}

// Next returns when the earliest timer is due; false if there is none.
func (t *Timers) Next() (time.Time, bool) {
	i := t.indexOfEarliest()
	if i < 0 {
		return time.Time{}, false
	}
	return t.list[i].At, true
}

// Len returns the number of timers.
func (t *Timers) Len() int { return len(t.list) }

// InScope reports whether a timer of this scope is set.
func (t *Timers) InScope(scope string) bool {
	return slices.ContainsFunc(t.list, func(e Timer) bool { return e.Scope == scope })
}

func (t *Timers) indexOfEarliest() int {
	best := -1
	for i := range t.list {
		if !t.list[i].isHeld && (best < 0 || t.list[i].At.Before(t.list[best].At)) {
			best = i
		}
	}
	return best
}

// Append encodes the timers for another node. It uses the cluster's clock, because the other machine's own clock may be wrong. Fractions
// of a millisecond are rounded up: after a move a timer may fire late, but never early.
func (t *Timers) Append(dst []byte, c *clock.Clock) []byte {
	for _, e := range t.list {
		dst = wire.AppendStr(dst, e.Scope)
		dst = wire.AppendStr(dst, e.Name)
		dst = wire.AppendInt(dst, c.Of(e.At).Add(time.Millisecond-1).UnixMilli())
		if e.Period > 0 {
			dst = wire.AppendInt(dst, int64(e.Period))
		}
	}
	return dst
}

// ParseTimers reads what Append wrote. now is the current time on this machine; clusterClock converts it to the cluster's time. If the
// bytes are corrupt, it returns the timers decoded so far.
func ParseTimers(b []byte, now time.Time, clusterClock *clock.Clock) (t Timers) {
	c := wire.NewCursor(b)
	for len(c.Rest()) > 0 {
		scope, ok1 := c.Text()
		name, ok2 := c.Text()
		at, ok3 := c.Int()
		if !ok1 || !ok2 || !ok3 {
			return t
		}
		in := time.UnixMilli(at).Sub(clusterClock.Of(now).Round(0)) // the difference saturates at ±292 years
		period, _ := c.Int()                                        // most timers have none
		t.list = append(t.list, Timer{Scope: string(scope), Name: string(name), At: now.Add(in), Period: time.Duration(period)})
	}
	return t
}

// Each calls f with every timer, in no particular order.
func (t *Timers) Each(f func(Timer)) {
	for _, e := range t.list {
		f(e)
	}
}

// Names returns the names of the game's timers in a scope, sorted.
func (t *Timers) Names(scope string) (names []string) {
	for _, e := range t.list {
		if e.Scope == scope && utf8.ValidString(e.Name) {
			names = append(names, e.Name)
		}
	}
	slices.Sort(names)
	return names
}
