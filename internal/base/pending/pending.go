// Package pending measures how long work has been waiting, so that operators learn of work that is stuck for a reason that nobody foresaw.
//
// Nothing is timestamped when it is queued. Instead a slow sweep reports the head of each queue, and a [Tracker] measures for how long it
// has seen the same head. The ages repair nothing.
package pending

import (
	"sync"
	"time"

	"gamed/internal/base/sched"
)

const (
	// SweepInterval is the time between two sweeps. An age is too low by up to twice this.
	SweepInterval = 10 * time.Second
	// StuckAfter is the age at which work counts as stuck.
	StuckAfter = time.Minute

	// maxTracked bounds the queues of each class. Those that are tracked already keep their place, so the oldest is never dropped.
	maxTracked = 4096
)

// Kind is a kind of pending work. The values are labels of a metric.
type Kind string

// The kinds.
const (
	HeldMessage   Kind = "held_message"
	Call          Kind = "call"
	Delivery      Kind = "delivery"
	Push          Kind = "push"
	Timer         Kind = "timer"
	UnsavedChange Kind = "unsaved_change"
	PartitionMove Kind = "partition_move"
	Audit         Kind = "audit"
)

// Kinds lists all kinds.
var Kinds = []Kind{HeldMessage, Call, Delivery, Push, Timer, UnsavedChange, PartitionMove, Audit}

// Reason says what work is known to wait for. Such a wait is no fault of the cluster, and a client may be able to cause it.
type Reason string

// The reasons.
const (
	ForGame     Reason = "the game's reply"
	ForVersion  Reason = "another version of the game"
	ForReceiver Reason = "a receiver that is throttled, busy or in quarantine"
	ForMemory   Reason = "memory"
)

// Work is the head of one queue. The queue has advanced if any field differs from the last sweep.
type Work struct {
	Kind   Kind
	Key    string // of the entity that has the queue, or the name of a partition
	To     string // the entity or node that it waits for; may be ""
	Head   uint64 // identifies the oldest item, or counts the finished ones
	Reason Reason // "": none is known
}

// class separates the work that has a reason, so that a client cannot hide the rest behind it.
type class struct {
	kind      Kind
	hasReason bool
}

func (w Work) class() class { return class{kind: w.Kind, hasReason: w.Reason != ""} }

// Aged is work with the time in which its queue has not advanced.
type Aged struct {
	Work
	Age time.Duration
}

// Tracker finds the oldest work of each kind. It counts sweeps instead of reading a clock, so a pause of the process ages nothing. The zero
// value is ready, and safe for concurrent use.
type Tracker struct {
	mu      sync.Mutex
	last    map[Work]time.Duration
	current map[Work]time.Duration
	counts  map[class]int // the work of the last sweep, and what the current one has added
	oldest  map[class]Aged
}

// Add reports work to the current sweep.
func (t *Tracker) Add(w Work) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current == nil {
		t.current = map[Work]time.Duration{}
		t.counts = map[class]int{}
	}

	if age, isKnown := t.last[w]; isKnown {
		t.current[w] = age + SweepInterval
	} else if t.counts[w.class()] < maxTracked {
		t.counts[w.class()]++
		t.current[w] = 0
	}
}

// EndSweep publishes the ages, and forgets the work that the sweep has not reported.
func (t *Tracker) EndSweep() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = t.current
	t.current = map[Work]time.Duration{}
	t.counts = map[class]int{}
	t.oldest = map[class]Aged{}

	for w, age := range sched.Range(t.last) {
		t.counts[w.class()]++
		if age > t.oldest[w.class()].Age {
			t.oldest[w.class()] = Aged{Work: w, Age: age}
		}
	}
}

// Oldest returns the oldest work of a kind, with or without a reason. It is zero if every such queue has advanced since the last sweep.
func (t *Tracker) Oldest(kind Kind, hasReason bool) Aged {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.oldest[class{kind: kind, hasReason: hasReason}]
}
