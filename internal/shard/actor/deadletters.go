package actor

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// DeadLetter describes a message that its receiver could not handle. Long texts are truncated. It has only the size of the payload, because
// the payload may contain secrets.
type DeadLetter struct {
	At               time.Time
	Key              string // the entity's key; "": none
	What             string // kind, topic and event
	Size             int    // bytes of its payload
	Cause            string // the panic's value
	Stack            string
	QuarantinedUntil time.Time // until when the entity is in quarantine because of this message; zero: it is not
}

// maxDeadLetters is how many dead letters are kept for operators. All are counted.
const maxDeadLetters = 1000

// The longest texts of a dead letter, in bytes. They are truncated because events and panic values may come from outside.
const (
	maxWhatBytes  = 256
	maxCauseBytes = 1 << 10
	maxStackBytes = 8 << 10
)

// DeadLetters records the most recent dead letters, and the entities in quarantine. The zero value is empty. It is safe for concurrent use.
type DeadLetters struct {
	mu               sync.Mutex   // guards what follows
	recent           []DeadLetter // oldest first
	total            uint64
	quarantined      map[string]time.Time // until when each entity is in quarantine, by key
	totalQuarantines uint64
}

// Add records a dead letter, and returns it with its texts truncated.
func (d *DeadLetters) Add(l DeadLetter) DeadLetter {
	l.What = truncate(l.What, maxWhatBytes)
	l.Cause = truncate(l.Cause, maxCauseBytes)
	l.Stack = truncate(l.Stack, maxStackBytes)
	d.mu.Lock()
	defer d.mu.Unlock()

	d.recent = append(d.recent[max(len(d.recent)+1-maxDeadLetters, 0):], l)
	d.total++
	if !l.QuarantinedUntil.IsZero() && l.Key != "" {
		d.totalQuarantines++
		d.addQuarantinedLocked(l.Key, l.At, l.QuarantinedUntil)
	}
	return l
}

// AddQuarantined records that a restored entity is in quarantine.
func (d *DeadLetters) AddQuarantined(key string, now, until time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.addQuarantinedLocked(key, now, until)
}

// addQuarantinedLocked adds an entity to the list. The lock is held.
func (d *DeadLetters) addQuarantinedLocked(key string, now, until time.Time) {
	if d.quarantined == nil {
		d.quarantined = map[string]time.Time{}
	}
	if len(d.quarantined) >= maxDeadLetters {
		d.pruneEndedQuarantines(now)
	}
	if len(d.quarantined) < maxDeadLetters {
		d.quarantined[key] = until
	}
}

// pruneEndedQuarantines removes the entities whose quarantine has expired. The lock is held.
func (d *DeadLetters) pruneEndedQuarantines(now time.Time) {
	maps.DeleteFunc(d.quarantined, func(_ string, until time.Time) bool { return !until.After(now) })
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
	d.pruneEndedQuarantines(now)
	for _, key := range slices.Sorted(maps.Keys(d.quarantined)) {
		list = append(list, Quarantined{key, d.quarantined[key].Sub(now)})
	}
	return list, d.totalQuarantines
}

// truncate returns a copy of the first maxBytes bytes of a long text, without splitting a character.
func truncate(s string, maxBytes int) string {
	if len(s) <= maxBytes {
		return s
	}
	return strings.ToValidUTF8(strings.Clone(s[:maxBytes]), "")
}

// Total returns the total number of dead letters.
func (d *DeadLetters) Total() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.total
}

// List returns the retained dead letters, oldest first, and the total count.
func (d *DeadLetters) List() (recent []DeadLetter, total uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.recent), d.total
}
