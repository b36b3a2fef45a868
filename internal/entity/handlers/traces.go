package handlers

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/protocol"
)

// Bounds of tracing on one node.
const (
	maxTraces  = 16
	maxRecords = 250              // between two polls of one trace; they must fit into one message between nodes
	traceTTL   = 10 * time.Second // after the last poll
)

// ErrTooManyTraces is the error of Traces.Poll.
var ErrTooManyTraces = errors.New("16 traces are open, which is the limit: close one, and wait 10 s")

// Record is one run of a handler.
type Record struct {
	At      time.Time
	Handler string
	Topic   string
	Player  string // whose part ran, or who sent the message to the room
	From    string // the sender of a Deliver
	Took    time.Duration
	Code    protocol.Code
	Text    string // the reason for a rejection
}

// Traces buffers a Record of each handler run in the rooms and players that operators are tracing. The zero value has no trace. It is safe
// for concurrent use.
type Traces struct {
	mu   sync.Mutex               // guards the traces' contents, and is held to replace open
	open atomic.Pointer[[]*trace] // usually nil
}

type trace struct {
	id      uint64
	subject string // a topic or a player's name

	polledAt time.Time
	records  []Record
	total    uint64
}

// Subject names the room and the player that a run of a handler concerns. Either may be "".
type Subject struct{ Room, Player string }

func (s Subject) matches(t *trace) bool { return t.subject == s.Room || t.subject == s.Player }

func (ts *Traces) list() []*trace {
	if open := ts.open.Load(); open != nil {
		return *open
	}
	return nil
}

// IsOn reports whether there is any trace.
func (ts *Traces) IsOn() bool { return ts.open.Load() != nil }

// Wants reports whether a subject is traced. It takes no lock.
func (ts *Traces) Wants(s Subject) bool { return slices.ContainsFunc(ts.list(), s.matches) }

// Add copies a record to the subject's traces. A trace that is full only counts it.
func (ts *Traces) Add(s Subject, r Record) {
	ts.mu.Lock()
	defer ts.mu.Unlock()

	for _, t := range ts.list() {
		if !s.matches(t) {
			continue
		}
		t.total++
		if len(t.records) < maxRecords {
			r.At = time.Now().Add(-r.Took)
			r.Player = strings.Clone(s.Player)
			r.Text = fmt.Sprintf("%.120s", r.Text)
			t.records = append(t.records, r)
		}
	}
}

// Poll opens or renews a trace, and takes its records. total counts all since it was opened, including those that were dropped.
func (ts *Traces) Poll(id uint64, topicOrPlayer string) (records []Record, total uint64, err error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()

	for _, t := range ts.list() {
		if t.id == id {
			records = t.records
			t.records = nil
			t.polledAt = time.Now()
			return records, t.total, nil
		}
	}

	if len(ts.list()) >= maxTraces {
		return nil, 0, ErrTooManyTraces
	}
	ts.open.Store(new(append(slices.Clone(ts.list()), &trace{id: id, subject: topicOrPlayer, polledAt: time.Now()})))
	return nil, 0, nil
}

// Expire closes the traces that nobody polls any more. Call it regularly.
func (ts *Traces) Expire() {
	ts.mu.Lock()
	defer ts.mu.Unlock()

	open := slices.DeleteFunc(slices.Clone(ts.list()), func(t *trace) bool { return time.Since(t.polledAt) > traceTTL })
	if len(open) == 0 {
		ts.open.Store(nil)
	} else {
		ts.open.Store(new(open))
	}
}
