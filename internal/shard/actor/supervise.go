package actor

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/protocol"
)

// An entity that panics MaxPanics times within PanicWindow goes into quarantine. The first quarantine lasts firstBan, and each one is
// twice as long as the one before, up to longestBan.
const (
	MaxPanics   = 5
	PanicWindow = 10 * time.Second
	firstBan    = time.Second
	longestBan  = 5 * time.Minute
)

// Quarantine decides whether an entity that panics may go on. The zero value is a healthy entity. After five minutes without quarantine
// the next one is as short as the first. It is a pure step machine.
type Quarantine struct {
	panics []time.Time // the last MaxPanics since the last quarantine, oldest first
	ban    time.Duration
	until  time.Time
}

// Panicked records a panic. It reports whether the entity goes into quarantine for it.
func (q *Quarantine) Panicked(now time.Time) bool {
	q.panics = append(q.panics[max(0, len(q.panics)+1-MaxPanics):], now)
	if len(q.panics) < MaxPanics || now.Sub(q.panics[0]) > PanicWindow {
		return false
	}
	if now.Sub(q.until) > longestBan {
		q.ban = 0
	}

	q.ban = min(max(2*q.ban, firstBan), longestBan)
	q.until = now.Add(q.ban)
	q.panics = nil
	return true
}

// Until returns when the last quarantine ends or ended; zero if there was none.
func (q *Quarantine) Until() time.Time { return q.until }

// Over reports whether the Quarantine can be forgotten: no panic counts any more, and the next quarantine would be as short as the first.
func (q *Quarantine) Over(now time.Time) bool {
	counts := func(at time.Time) bool { return now.Sub(at) <= PanicWindow }
	return !slices.ContainsFunc(q.panics, counts) && now.Sub(q.until) > longestBan
}

// Left returns how long the entity stays in quarantine; 0 if it is not.
func (q *Quarantine) Left(now time.Time) time.Duration {
	if q.until.IsZero() {
		return 0
	}
	return max(0, q.until.Sub(now))
}

// QuarantineSection is the section of an entity's state with its Quarantine. The state has it only while the entity is replaced on its
// worker; the copies do not get it.
const QuarantineSection = "qq"

// Append encodes the quarantine, with times relative to now. It appends nothing if there is nothing to remember.
func (q *Quarantine) Append(b []byte, now time.Time) []byte {
	if q.Over(now) {
		return b
	}
	b = protocol.AppendInt(protocol.AppendInt(b, q.ban.Milliseconds()), q.until.Sub(now).Milliseconds())
	for _, at := range q.panics {
		b = protocol.AppendInt(b, now.Sub(at).Milliseconds())
	}
	return b
}

// ParseQuarantine reads what Append wrote, up to the first damage.
func ParseQuarantine(b []byte, now time.Time) (q Quarantine) {
	c := protocol.NewCursor(b)
	next := func() (d time.Duration, ok bool) {
		ms, ok := c.Int()
		return time.Duration(ms) * time.Millisecond, ok
	}
	ban, ok1 := next()
	until, ok2 := next()
	if !ok1 || !ok2 {
		return q
	}
	if ban > 0 {
		q.ban, q.until = min(ban, longestBan), now.Add(min(until, longestBan))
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

// DeadLetter describes a message that its receiver could not handle. Long texts are cut. It has only the size of the payload, because the
// payload may contain secrets.
type DeadLetter struct {
	At     time.Time
	Key    string // the entity's key; "": none
	What   string // kind, topic and event
	Size   int    // bytes of its payload
	Cause  string // the panic's value
	Stack  string
	Banned time.Time // until when the entity is in quarantine because of this message; zero: it is not
}

// keptLetters is how many dead letters are kept for operators. All are counted.
const keptLetters = 1000

// The longest texts of a dead letter, in bytes. They are cut because events and panic values may come from outside.
const (
	keptWhat  = 256
	keptCause = 1 << 10
	keptStack = 8 << 10
)

// DeadLetters keeps the last dead letters, and the entities in quarantine. The zero value is empty. It may be used from many goroutines.
type DeadLetters struct {
	mu     sync.Mutex   // guards what follows
	kept   []DeadLetter // oldest first
	total  uint64
	banned map[string]time.Time // until when each entity is in quarantine, by key
	bans   uint64
}

// Add records a dead letter, and returns it with its texts cut.
func (d *DeadLetters) Add(l DeadLetter) DeadLetter {
	l.What = cut(l.What, keptWhat)
	l.Cause = cut(l.Cause, keptCause)
	l.Stack = cut(l.Stack, keptStack)
	d.mu.Lock()
	defer d.mu.Unlock()

	d.kept = append(d.kept[max(len(d.kept)+1-keptLetters, 0):], l)
	d.total++
	if !l.Banned.IsZero() && l.Key != "" {
		d.bans++
		d.ban(l.Key, l.At, l.Banned)
	}
	return l
}

// Ban records that a restored entity is in quarantine.
func (d *DeadLetters) Ban(key string, now, until time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ban(key, now, until)
}

// ban adds an entity to the list. The lock is held.
func (d *DeadLetters) ban(key string, now, until time.Time) {
	if d.banned == nil {
		d.banned = map[string]time.Time{}
	}
	if len(d.banned) >= keptLetters {
		d.forget(now)
	}
	if len(d.banned) < keptLetters {
		d.banned[key] = until
	}
}

// forget removes the entities whose quarantine is over. The lock is held.
func (d *DeadLetters) forget(now time.Time) {
	maps.DeleteFunc(d.banned, func(_ string, until time.Time) bool { return !until.After(now) })
}

// Quarantined is an entity in quarantine.
type Quarantined struct {
	Key  string
	Left time.Duration
}

// Quarantined returns the entities that are in quarantine now, sorted by key, at most a thousand. total is how often an entity was put
// into quarantine.
func (d *DeadLetters) Quarantined(now time.Time) (list []Quarantined, total uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.forget(now)
	for _, key := range slices.Sorted(maps.Keys(d.banned)) {
		list = append(list, Quarantined{key, d.banned[key].Sub(now)})
	}
	return list, d.bans
}

// cut returns a copy of the first n bytes of a long text, without half a character at its end.
func cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(strings.Clone(s[:n]), "")
}

// Total returns how many dead letters there were in all.
func (d *DeadLetters) Total() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.total
}

// List returns the dead letters that were kept, oldest first, and how many there were in all.
func (d *DeadLetters) List() (kept []DeadLetter, total uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.kept), d.total
}

// HasPanicked reports whether any panic is remembered. Then the entity must stay in memory, or it would never reach its quarantine.
func (q *Quarantine) HasPanicked() bool { return len(q.panics) > 0 || !q.until.IsZero() }
