package replica

import (
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
)

// A player comes, changes and is evicted again, after the owner has read its stored state for a new node.
func TestCatchUp_SendsNoOutdatedPrefetch(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		const key = "player/0"
		stores := map[envelope.NodeID]*storetest.Memory{firstOwner: filesWith(t, 1), heir: storetest.NewFiles()}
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

		await("the state is prefetched", func(p *partition) bool { return p.owner.followers[0].prefetcher.states[key] != nil })
		withPartition(func(p *partition) {
			r := p.addRecord(key)
			r.sections = state.Pack(state.Sections{"coins": {5}})
			p.commitChange(r, r.wholeState(), whole, true)
		})
		time.Sleep(time.Second)
		withPartition(func(p *partition) { p.evictRecord(p.records[key]) })

		await("the new node has the player", func(*partition) bool { return stores[heir].Peek(key) != nil })
		if got := stores[heir].Peek(key); got["coins"] == nil {
			t.Errorf("the new node has %v, want the changed state", got)
		}
	})
}
