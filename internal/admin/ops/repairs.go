package ops

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
)

// repairLog records when entities in this node's file store were last repaired from other nodes (rule 8 of
// docs/how-it-works/architecture.md).
type repairLog struct{ lastAt atomic.Pointer[time.Time] }

const repairsShownFor = 24 * time.Hour

// recordStoreEvents records an event when the store fails or recovers, and for new repairs. It looks every two seconds.
func (s *Service) recordStoreEvents(ctx context.Context) {
	recorded := int64(0)
	wasFailing := false
	for now := range wait.Ticks(ctx, 2*time.Second) {
		failure := s.core.Partitions.StoreFailure()
		if failure != nil && !wasFailing {
			s.RecordEvent("store_down", s.router.Self().Name, "durable calls are rejected: "+failure.Error())
		} else if failure == nil && wasFailing {
			s.RecordEvent("store_recovered", s.router.Self().Name, "")
		}
		wasFailing = failure != nil

		if count := s.core.StoreWriter.RepairedCount(); count > recorded {
			s.repairs.lastAt.Store(&now)
			s.RecordEvent("repaired", s.router.Self().Name, fmt.Sprintf("%d entities were taken from other nodes' files", count-recorded))
			recorded = count
		}
	}
}

// diagnoseRepairs reports recent repairs as a note, not as a warning: nothing is lost, and a power cut causes repairs on good disks too.
func (s *Service) diagnoseRepairs() []admin.Finding {
	lastAt := s.repairs.lastAt.Load()
	if lastAt == nil || time.Since(*lastAt) > repairsShownFor {
		return nil
	}

	text := fmt.Sprintf("%d entities were missing, older or damaged in its files, and were repaired from other nodes; the last %v ago",
		s.core.StoreWriter.RepairedCount(), time.Since(*lastAt).Round(time.Second))
	const todo = "After a power cut, or a stop of all nodes in the middle of a game, this is normal. Otherwise check its disk."
	return []admin.Finding{{Level: admin.Note, Text: text, Todo: todo}}
}
