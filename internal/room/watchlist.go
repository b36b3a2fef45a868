package room

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/internal/shard"
)

// Status is what operators see of a room that is large, or whose count waits.
type Status struct {
	Members      int
	WaitingSince time.Time // when an attempt to count first failed; zero: none has
	WaitsFor     string    // what the last attempt lacked, for people
}

// largeRoom is the number of members from which a room is on the Watchlist.
const largeRoom = 100

// Watchlist has the Status of a node's rooms, so that `gamed check` need not ask all of them. The zero value is empty. Any goroutine may
// use it.
type Watchlist struct{ byTopic sync.Map }

// All yields the topics with their status.
func (l *Watchlist) All(yield func(string, Status) bool) {
	l.byTopic.Range(func(topic, s any) bool { return yield(topic.(string), *s.(*Status)) })
}

// status returns the zero Status for a room that need not be watched.
func (h *Home) status() (s Status) {
	for _, c := range h.rounds {
		if !c.failedAt.IsZero() && (s.WaitingSince.IsZero() || c.failedAt.Before(s.WaitingSince)) {
			s.WaitingSince, s.WaitsFor = c.failedAt, c.lacked
		}
	}
	if h.members.Len() >= largeRoom || !s.WaitingSince.IsZero() {
		s.Members = h.members.Len()
	}
	return s
}

func (h *Home) list(s Status) {
	switch isWatched := s != (Status{}); {
	case isWatched && (h.listed == nil || *h.listed != s):
		h.listed = new(s)
		h.deps.Watchlist.byTopic.Store(h.topic, h.listed)
	case !isWatched && h.listed != nil:
		h.deps.Watchlist.byTopic.CompareAndDelete(h.topic, h.listed)
		h.listed = nil
	}
}

// lacks describes the partitions that a sum does not have: by the names of their owners, and by number where there is no owner.
func lacks(have *shard.PartSet, t *shard.Table) string {
	owners, orphans := map[string]bool{}, 0
	for p := range uint16(shard.Partitions) {
		switch owner, hasOwner := t.OwnerOf(p); {
		case have.Has(p):
		case hasOwner:
			owners["node "+owner.Name] = true
		default:
			orphans++
		}
	}
	names := slices.Sorted(maps.Keys(owners))
	if orphans > 0 {
		names = append(names, fmt.Sprintf("%d partitions without an owner", orphans))
	}
	return strings.Join(names, ", ")
}
