package measure

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// EventKind says what an [Event] counts.
type EventKind string

// The kinds of events.
const (
	Login  EventKind = "login"
	Call   EventKind = "call"
	Cast   EventKind = "cast"
	Push   EventKind = "push"   // it has no duration
	Timing EventKind = "timing" // a duration that the scenario has measured itself
)

// maxEvents bounds the rows of a report, in case a scenario puts an id into the names of its events. Further names count as "others".
const maxEvents = 200

// Sample is one occurrence of an event.
type Sample struct {
	Kind           EventKind
	Topic, Event   string        // all topics of a game count together
	Code           string        // the outcome
	Took           time.Duration // 0 for a failure: unknown
	Sent, Received int           // bytes of the payloads
	IsFailed       bool          // the scenario did not allow this outcome
	Err            error
}

// Event is the sum of all samples with the same kind, game and event.
type Event struct {
	Kind     EventKind        `json:"kind"`
	Name     string           `json:"name"` // game and event, such as "bank deposit"
	Count    int64            `json:"count"`
	Failed   int64            `json:"failed"`
	Codes    map[string]int64 `json:"codes"`
	Sent     int64            `json:"payload_bytes_sent"`
	Received int64            `json:"payload_bytes_received"`
	Example  string           `json:"example,omitempty"` // the first failure
	Took     Bins             `json:"took,omitempty"`
}

type eventKey struct {
	kind        EventKind
	game, event string
}

type eventMeter struct {
	sum  Event
	took *Histogram
}

// RecordEvent counts a sample. Unlike the per-second timeline, events are also counted before and after the load stages.
func (m *Meter) RecordEvent(s Sample) {
	game, _, _ := strings.Cut(s.Topic, ":")
	m.eventsMu.Lock()
	defer m.eventsMu.Unlock()

	e := m.findOrAddEvent(eventKey{kind: s.Kind, game: game, event: s.Event})
	e.sum.Count++
	e.sum.Codes[s.Code]++
	e.sum.Sent += int64(s.Sent)
	e.sum.Received += int64(s.Received)

	if s.Kind != Push && (s.Code == "ok" || s.Took > 0) {
		e.took.Add(s.Took)
	}
	if s.IsFailed {
		e.sum.Failed++
	}
	if s.IsFailed && e.sum.Example == "" && s.Err != nil {
		e.sum.Example = s.Err.Error()
	}
}

// findOrAddEvent returns the meter of an event. The caller holds eventsMu.
func (m *Meter) findOrAddEvent(key eventKey) *eventMeter {
	if m.events[key] == nil && len(m.events) >= maxEvents {
		key = eventKey{kind: key.kind, event: "others"}
	}
	if m.events[key] == nil {
		name := strings.TrimSpace(key.game + " " + key.event)
		m.events[key] = &eventMeter{sum: Event{Kind: key.kind, Name: name, Codes: map[string]int64{}}, took: NewHistogram()}
	}
	return m.events[key]
}

// Events returns the events so far, sorted by kind and name.
func (m *Meter) Events() []Event {
	m.eventsMu.Lock()
	defer m.eventsMu.Unlock()

	var all []Event
	for _, e := range m.events {
		sum := e.sum
		sum.Codes = maps.Clone(sum.Codes)
		e.took.mu.Lock()
		sum.Took = e.took.listBins()
		e.took.mu.Unlock()
		all = append(all, sum)
	}
	return MergeEvents(nil, all)
}

// MergeEvents adds the events of another process to sum, which is sorted by kind and name and stays so.
func MergeEvents(sum, other []Event) []Event {
	order := []EventKind{Login, Call, Cast, Push, Timing}
	for _, e := range other {
		i, found := slices.BinarySearchFunc(sum, e, func(a, b Event) int {
			return cmp.Or(slices.Index(order, a.Kind)-slices.Index(order, b.Kind), cmp.Compare(a.Name, b.Name))
		})
		if !found {
			sum = slices.Insert(sum, i, e)
			continue
		}

		s := &sum[i]
		s.Count += e.Count
		s.Failed += e.Failed
		s.Codes = sumCounts(s.Codes, e.Codes)
		s.Sent += e.Sent
		s.Received += e.Received
		s.Example = cmp.Or(s.Example, e.Example)
		s.Took = mergeBins(s.Took, e.Took)
	}
	return sum
}
