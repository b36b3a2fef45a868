package actor

import (
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/retry"
	"gamed/internal/wire"
)

// An entity that panics MaxPanics times within PanicWindow goes into quarantine. Quarantines use exponential backoff, from firstQuarantine
// to longestQuarantine.
const (
	MaxPanics         = 5
	PanicWindow       = 10 * time.Second
	firstQuarantine   = time.Second
	longestQuarantine = 5 * time.Minute
)

// Quarantine is a circuit breaker for an entity that keeps panicking. The zero value is a healthy entity. After five minutes without
// quarantine the backoff resets. It is a pure state machine.
type Quarantine struct {
	panics   []time.Time // the last MaxPanics since the last quarantine, oldest first
	duration time.Duration
	until    time.Time
}

// RecordPanic records a panic. It reports whether the entity goes into quarantine for it.
func (q *Quarantine) RecordPanic(now time.Time) bool {
	q.panics = append(q.panics[max(0, len(q.panics)+1-MaxPanics):], now)
	if len(q.panics) < MaxPanics || now.Sub(q.panics[0]) > PanicWindow {
		return false
	}
	if now.Sub(q.until) > longestQuarantine {
		q.duration = 0
	}

	q.duration = retry.Backoff{Min: firstQuarantine, Max: longestQuarantine}.Next(q.duration)
	q.until = now.Add(q.duration)
	q.panics = nil
	return true
}

// Until returns when the last quarantine ends or ended; zero if there was none.
func (q *Quarantine) Until() time.Time { return q.until }

// CanForget reports whether the Quarantine can be discarded: no panic counts any more, and the backoff has reset.
func (q *Quarantine) CanForget(now time.Time) bool {
	counts := func(at time.Time) bool { return now.Sub(at) <= PanicWindow }
	return !slices.ContainsFunc(q.panics, counts) && now.Sub(q.until) > longestQuarantine
}

// Remaining returns how long the entity stays in quarantine; 0 if it is not.
func (q *Quarantine) Remaining(now time.Time) time.Duration {
	if q.until.IsZero() {
		return 0
	}
	return max(0, q.until.Sub(now))
}

// HasPanicked reports whether any panic is remembered. Then the entity must stay in memory, or it would never reach its quarantine.
func (q *Quarantine) HasPanicked() bool { return len(q.panics) > 0 || !q.until.IsZero() }

// Append encodes the quarantine, with times relative to now. It appends nothing if there is nothing to remember.
func (q *Quarantine) Append(b []byte, now time.Time) []byte {
	if q.CanForget(now) {
		return b
	}
	b = wire.AppendInt(wire.AppendInt(b, q.duration.Milliseconds()), q.until.Sub(now).Milliseconds())
	for _, at := range q.panics {
		b = wire.AppendInt(b, now.Sub(at).Milliseconds())
	}
	return b
}

// ParseQuarantine reads what Append wrote, up to the first malformed value.
func ParseQuarantine(b []byte, now time.Time) (q Quarantine) {
	c := wire.NewCursor(b)
	next := func() (d time.Duration, ok bool) {
		ms, ok := c.Int()
		return time.Duration(ms) * time.Millisecond, ok
	}
	duration, ok1 := next()
	until, ok2 := next()
	if !ok1 || !ok2 {
		return q
	}
	if duration > 0 {
		q.duration = min(duration, longestQuarantine)
		q.until = now.Add(min(until, longestQuarantine))
	}

	for range MaxPanics {
		ago, ok := next()
		if !ok {
			break
		}
		q.panics = append(q.panics, now.Add(-ago))
	}
	return q
}

// MaxQuarantines is the largest number of names whose panics one Quarantines remembers.
const MaxQuarantines = 4096

// Quarantines has a Quarantine for each name that has caused a panic. The zero value is empty.
type Quarantines map[string]*Quarantine

// RecordPanic records a panic. It reports whether the name goes into quarantine for it.
func (qs *Quarantines) RecordPanic(name string, now time.Time) bool {
	if q := (*qs)[name]; q != nil {
		return q.RecordPanic(now)
	}

	if len(*qs) >= MaxQuarantines {
		qs.Prune(now)
	}
	q := &Quarantine{}
	qs.addUnlessFull(name, q)
	return q.RecordPanic(now)
}

func (qs *Quarantines) addUnlessFull(name string, q *Quarantine) {
	if *qs == nil {
		*qs = Quarantines{}
	}
	if len(*qs) < MaxQuarantines {
		(*qs)[strings.Clone(name)] = q
	}
}

// Prune removes the names whose last panic was long ago.
func (qs Quarantines) Prune(now time.Time) {
	maps.DeleteFunc(qs, func(_ string, q *Quarantine) bool { return q.CanForget(now) })
}

// Until returns when the last quarantine of a name ends or ended; zero if there was none.
func (qs Quarantines) Until(name string) (until time.Time) {
	if q := qs[name]; q != nil {
		return q.Until()
	}
	return until
}

// Append encodes each name with its quarantine.
func (qs Quarantines) Append(b []byte, now time.Time) []byte {
	if len(qs) == 0 {
		return b // sorting would allocate
	}

	for _, name := range slices.Sorted(maps.Keys(qs)) {
		if encoded := qs[name].Append(nil, now); len(encoded) > 0 {
			b = wire.AppendBin(wire.AppendStr(b, name), encoded)
		}
	}
	return b
}

// ParseQuarantines reads what Quarantines.Append wrote, and returns the remaining bytes.
func ParseQuarantines(b []byte, now time.Time) (qs Quarantines, rest []byte) {
	for {
		c := wire.NewCursor(b)
		name, hasName := c.Text()
		encoded, hasQuarantine := c.Text()
		if !hasName || !hasQuarantine {
			return qs, b
		}

		qs.addUnlessFull(string(name), new(ParseQuarantine(encoded, now)))
		b = c.Rest()
	}
}
