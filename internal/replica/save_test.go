package replica

import (
	"testing"

	"gamed/internal/store"
	"gamed/internal/store/state"
)

// A node loses a partition and gains it again at once. The request for an entity's state reaches the worker between the entity's release
// and its restart. Until that state is written, the whole partition acknowledges nothing durable.
func TestSeal_AsksRestartedEntityAgain(t *testing.T) {
	var requests []func(*state.Change)
	ps := NewPartitions(PartitionsOptions{
		Store:          store.InFiles,
		ReadWholeState: func(_ string, reply func(*state.Change)) { requests = append(requests, reply) },
	})
	p := &ps.partitions[0]
	r := p.addRecord("player/ann")
	r.base = shared
	r.phase = running
	p.queueWholeStateForWrite(r)
	p.sealChangesIntoWriteBatch()

	r.phase = inactive
	requests[0](nil)
	r.phase = running
	p.sealChangesIntoWriteBatch()
	if len(requests) != 2 {
		t.Fatalf("the worker got %d requests, want 2", len(requests))
	}

	requests[1](new(state.Change))
	p.sealChangesIntoWriteBatch()
	if !p.writes.sealed.isComplete {
		t.Error("the batch is incomplete after the second reply")
	}
}
