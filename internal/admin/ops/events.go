package ops

import (
	"sort"
	"sync"
	"time"

	"gamed/internal/admin"
)

// events keeps the last 1,000 events of this node for the admin port.
type events struct {
	mu   sync.Mutex // guards the fields below
	seq  uint64
	kept []admin.Event
}

// keptEvents is how many events a node keeps.
const keptEvents = 1000

// Record adds an event about a node to the time line that operators see. If there are too many, the oldest one is dropped.
func (s *Service) Record(kind, node, text string) {
	ev := &s.events
	ev.mu.Lock()
	defer ev.mu.Unlock()
	ev.seq++
	ev.kept = ev.kept[max(len(ev.kept)+1-keptEvents, 0):]
	ev.kept = append(ev.kept, admin.Event{Seq: ev.seq, Time: time.Now(), Kind: kind, Node: node, Text: text})
}

// Events implements admin.Source.
func (s *Service) Events(after uint64) []admin.Event {
	ev := &s.events
	ev.mu.Lock()
	defer ev.mu.Unlock()
	skip := sort.Search(len(ev.kept), func(i int) bool { return ev.kept[i].Seq > after })
	return append([]admin.Event{}, ev.kept[skip:]...)
}
