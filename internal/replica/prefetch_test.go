package replica

import (
	"context"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
)

// lateFiles returns the result of a batched read some time after it has seen the data.
type lateFiles struct {
	*storetest.Memory
	delay time.Duration
}

func (f lateFiles) LoadIntact(ctx context.Context, partitionID uint16, keys []string, maxBytes int) ([]store.Record, error) {
	defer time.Sleep(f.delay)
	return f.Memory.LoadIntact(ctx, partitionID, keys, maxBytes)
}

// A player comes, changes and is evicted again, after the owner has read its stored state for a new node. That node must end with the
// owner's version, however late the read returns.
func TestCatchUp_SendsNoOutdatedPrefetch(t *testing.T) {
	const stay = time.Second
	for _, delay := range []time.Duration{0, stay / 2, 2 * stay} {
		t.Run(delay.String(), func(t *testing.T) {
			tier.InFakeTime(t, func(t *testing.T) { changeDuringPrefetch(t, delay, stay) })
		})
	}
}

func changeDuringPrefetch(t *testing.T, delay, stay time.Duration) {
	const key = "player/0"
	stores := map[envelope.NodeID]lateFiles{firstOwner: {Memory: filesWith(t, 1), delay: delay}, heir: {Memory: storetest.NewFiles()}}
	nodes, step := connectForCatchUp(t, stores, fillingTable(firstOwner, heir))
	withPartition := func(f func(p *partition)) {
		p := nodes[firstOwner].lockPartition(shard.PartitionOf(key))
		defer p.mu.Unlock()
		f(p)
	}
	await := func(what string, isTrue func(p *partition) bool) {
		for began, isDone := time.Now(), false; !isDone; withPartition(func(p *partition) { isDone = isTrue(p) }) {
			if time.Since(began) > time.Minute {
				t.Fatal("timed out waiting until ", what)
			}
			nodes[firstOwner].Tick(time.Now())
			step()
		}
	}

	await("the state is read", func(p *partition) bool {
		_, isRead := p.owner.followers[0].prefetcher.states[key]
		return isRead
	})
	withPartition(func(p *partition) {
		r := p.addRecord(key)
		r.sections = state.Pack(state.Sections{"coins": {5}})
		p.commitChange(r, r.wholeState(), whole, true)
	})
	time.Sleep(stay)
	withPartition(func(p *partition) { p.evictRecord(p.records[key]) })

	await("the new node has caught up", func(p *partition) bool {
		return p.owner.followers[0].phase != streamCatchingUp && stores[heir].Peek(key) != nil
	})
	want, _ := stores[firstOwner].Load(t.Context(), shard.PartitionOf(key), key, 0)
	got, err := stores[heir].Load(t.Context(), shard.PartitionOf(key), key, 0)
	if err != nil || got.Version != want.Version || got.Sections["coins"] == nil {
		t.Errorf("the new node has %+v (%v), want the owner's %+v", got, err, want)
	}
}
