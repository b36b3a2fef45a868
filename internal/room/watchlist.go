package room

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/internal/part"
	"gamed/internal/shard"
)

// Status is what operators see of a room. Its times are in cluster time.
type Status = part.Status

// largeRoomMembers is the number of members from which a room is on the Watchlist.
const largeRoomMembers = 100

// Watchlist caches the Status of a node's rooms, so that `gamed check` need not ask all of them. The zero value is empty. It is safe for
// concurrent use.
type Watchlist struct{ byTopic sync.Map }

// All yields the topics with their status.
func (l *Watchlist) All(yield func(string, Status) bool) {
	l.byTopic.Range(func(topic, s any) bool { return yield(topic.(string), *s.(*Status)) })
}

func (r *Entity) currentStatus(w *shard.Worker) (s Status) {
	if r.game != nil {
		r.ReadStatus(r.game, func() { s = r.game.Room.Status() })
	}

	noteWait := func(since time.Time, waitsFor string) {
		if !since.IsZero() && (s.WaitingSince.IsZero() || since.Before(s.WaitingSince)) {
			s.WaitingSince = since
			s.WaitsFor = waitsFor
		}
	}
	r.collector.reportWaits(func(since time.Time, waitsFor string) {
		if !since.IsZero() {
			noteWait(r.deps.Clock.Of(since), waitsFor)
		}
	})
	noteWait(r.describeStoppage(w))

	s.Members += r.members.Len()
	return s
}

func isSameStatus(a, b *Status) bool {
	waitsAlike := a.WaitingSince.Equal(b.WaitingSince) && a.WaitsFor == b.WaitsFor
	return waitsAlike && a.Members == b.Members && slices.Equal(a.Islands, b.Islands)
}

func (r *Entity) publishStatusForOperators(s Status) {
	switch isWatched := s.Members >= largeRoomMembers || !s.WaitingSince.IsZero() || len(s.Islands) > 0; {
	case isWatched && (r.listedStatus == nil || !isSameStatus(r.listedStatus, &s)):
		r.listedStatus = new(s)
		r.deps.Watchlist.byTopic.Store(r.topic, r.listedStatus)
	case !isWatched && r.listedStatus != nil:
		r.deps.Watchlist.byTopic.CompareAndDelete(r.topic, r.listedStatus)
		r.listedStatus = nil
	}
}

// describeMissingPartitions describes the partitions that a sum does not have: by the names of their owners, and by number where there is
// no owner.
func describeMissingPartitions(covered *shard.PartitionSet, t *shard.Table) string {
	owners := map[string]bool{}
	orphans := 0
	for p := range uint16(shard.Partitions) {
		switch owner, hasOwner := t.OwnerOf(p); {
		case covered.Has(p):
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
