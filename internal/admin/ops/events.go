package ops

import (
	"sort"
	"sync"
	"time"

	"gamed/internal/admin"
)

// eventLog keeps the last 1,000 events of this node for the admin port.
type eventLog struct {
	mu     sync.Mutex // guards the fields below
	seq    uint64
	recent []admin.Event
}

// maxEvents is how many events a node keeps.
const maxEvents = 1000

// RecordEvent adds an event about a node to the timeline that operators see. If there are too many, the oldest one is dropped.
func (s *Service) RecordEvent(kind, node, text string) {
	ev := &s.events
	ev.mu.Lock()
	defer ev.mu.Unlock()
	ev.seq++
	ev.recent = ev.recent[max(len(ev.recent)+1-maxEvents, 0):]
	ev.recent = append(ev.recent, admin.Event{Seq: ev.seq, Time: time.Now(), Kind: kind, Node: node, Text: text})
}

// Events implements admin.Source.
func (s *Service) Events(after uint64) []admin.Event {
	ev := &s.events
	ev.mu.Lock()
	defer ev.mu.Unlock()
	skip := sort.Search(len(ev.recent), func(i int) bool { return ev.recent[i].Seq > after })
	return append([]admin.Event{}, ev.recent[skip:]...)
}
