package replica

import (
	"testing"

	"gamed/internal/base/budget"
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

// A batch leaves out a state for lack of memory. The memory returns while that batch is still waiting, and nothing else changes.
func TestSeal_ReturnsToPostponedState(t *testing.T) {
	requests := 0
	ps := NewPartitions(PartitionsOptions{Store: store.InFiles, Memory: budget.New(1 << 20),
		ReadWholeState: func(string, func(*state.Change)) { requests++ }})
	p := &ps.partitions[0]
	for _, key := range []string{"player/ann", "player/bob"} {
		r := p.addRecord(key)
		r.base = shared
		p.queueWholeStateForWrite(r)
	}
	p.records["player/ann"].phase = running

	ps.storeQueues.bytes.Add(1 << 20)
	waiting := ps.takeBatchesToWrite(true, 0)
	ps.storeQueues.bytes.Add(-1 << 20)
	ps.takeBatchesToWrite(true, 0)
	if len(waiting) != 1 || requests != 0 {
		t.Fatalf("%d batches wait, and the worker got %d requests; want 1 and 0", len(waiting), requests)
	}

	ps.handleWriteResult(waiting[0], nil)
	ps.takeBatchesToWrite(true, 0)
	if requests != 1 {
		t.Errorf("the worker got %d requests after the batch was written, want 1", requests)
	}
}
