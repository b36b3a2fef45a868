package replica

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
)

// Two nodes catch up with a store of absent players, and one of them has a link without capacity.
func TestCatchUp_ListsFewKeysAtATime(t *testing.T) {
	const accounts, window = 8000, 100
	maxListedKeys.Override(window, nil)
	defer maxListedKeys.Override(maxListedKeys.Default, nil)

	tier.InFakeTime(t, func(t *testing.T) {
		stores := map[envelope.NodeID]*storetest.Memory{firstOwner: filesWith(t, accounts),
			heir: storetest.NewFiles(), deaf: storetest.NewFiles()}
		nodes, step := connectForCatchUp(t, stores, fillingTable(firstOwner, heir, deaf))

		most := 0
		for began := time.Now(); countStored(t, stores[heir]) < accounts; {
			for range 50 {
				step()
			}
			for _, ps := range nodes {
				ps.Tick(time.Now())
			}
			most = max(most, countMissing(nodes[firstOwner]))
			if time.Since(began) > time.Minute {
				t.Fatalf("the new node has %d accounts after a minute, want %d", countStored(t, stores[heir]), accounts)
			}
		}
		if most > 6*window {
			t.Errorf("%d keys were listed at a time, want about %d for each node", most, window)
		}
	})
}

func TestCatchUp_WaitsForASlowDisk(t *testing.T) {
	const accounts, window = 8000, 100
	maxListedKeys.Override(window, nil)
	defer maxListedKeys.Override(maxListedKeys.Default, nil)

	tier.InFakeTime(t, func(t *testing.T) {
		stores := map[envelope.NodeID]*storetest.Memory{firstOwner: filesWith(t, accounts), heir: storetest.NewFiles()}
		stores[heir].SetSlow(900 * time.Millisecond)
		nodes, step := connectForCatchUp(t, stores, fillingTable(firstOwner, heir))

		most := int64(0)
		for range 300 {
			nodes[firstOwner].Tick(time.Now())
			step()
			most = max(most, nodes[heir].storeQueues.records.Load())
		}
		if most == 0 || most > 2*window {
			t.Errorf("the new node had %d unsaved entities, want about %d", most, window)
		}
	})
}

// deaf is a node whose link has no capacity.
var deaf = envelope.NodeID{Name: "deaf", Boot: 3}

// connectForCatchUp runs a node on each store. step lets firstOwner send snapshots once, and delivers all messages.
func connectForCatchUp[S store.Store](t *testing.T, stores map[envelope.NodeID]S, table *shard.Table) (
	nodes map[envelope.NodeID]*Partitions, step func(),
) {
	nodes = map[envelope.NodeID]*Partitions{}
	sent := make(chan func(), 1<<16)
	for self, files := range stores {
		nodes[self] = runKeeperWith(t, files, table, PartitionsOptions{Self: self,
			Store: store.InFiles, HasSendCapacity: func(to envelope.NodeID) bool { return to != deaf },
			Send: func(to envelope.NodeID, e *envelope.Envelope) error {
				m := envelope.Envelope{Kind: e.Kind, Partition: e.Partition, Key: e.Key, Payload: slices.Clone(e.Payload)}
				sent <- func() { nodes[to].Receive(self, &m) }
				return nil
			}}).partitions
	}

	return nodes, func() {
		nodes[firstOwner].SendSnapshots()
		for synctest.Wait(); len(sent) > 0; synctest.Wait() {
			(<-sent)()
		}
		time.Sleep(SnapshotInterval)
	}
}

// The second half of the partitions rejects durable calls until it has a copy. It catches up first, and the others still do.
func TestCatchUp_PrefersSecondDisks(t *testing.T) {
	const accounts, half = 4000, shard.Partitions / 2
	maxListedKeys.Override(100, nil)
	defer maxListedKeys.Override(maxListedKeys.Default, nil)

	tier.InFakeTime(t, func(t *testing.T) {
		table := fillingTable(firstOwner, heir)
		for p := half; p < shard.Partitions; p++ {
			table.Assignments[p].NeedsTwoDisks = true
		}
		stores := map[envelope.NodeID]*storetest.Memory{firstOwner: filesWith(t, accounts), heir: storetest.NewFiles()}
		nodes, step := connectForCatchUp(t, stores, table)
		awaitStored := func(count int) {
			for began := time.Now(); countStored(t, stores[heir]) < count; nodes[firstOwner].Tick(time.Now()) {
				if time.Since(began) > 2*time.Minute {
					t.Fatalf("the new node has %d accounts after two minutes, want %d", countStored(t, stores[heir]), count)
				}
				for range 20 {
					step()
				}
			}
		}

		awaitStored(accounts / 3)
		if entries, _ := stores[heir].List(t.Context(), half/4, "", 1); len(entries) > 0 {
			t.Errorf("partition %d has caught up before those that need a second disk", half/4)
		}
		awaitStored(accounts)
	})
}

// fillingTable returns a table in which the other nodes catch up with all partitions of the owner.
func fillingTable(owner envelope.NodeID, others ...envelope.NodeID) *shard.Table {
	t := &shard.Table{Cluster: 1, Term: 1, WantCopies: 1, Members: []shard.Member{{ID: 1, Node: owner}}}
	replicas := []shard.Replica{{Member: 1, Role: shard.Owner}}
	for i, node := range others {
		t.Members = append(t.Members, shard.Member{ID: shard.MemberID(i + 2), Node: node})
		replicas = append(replicas, shard.Replica{Member: shard.MemberID(i + 2), Role: shard.Filling})
	}
	for p := range t.Assignments {
		t.Assignments[p] = shard.Assignment{Term: 1, OwnerTerm: 1, Replicas: replicas}
	}
	return t.Seal()
}

func filesWith(t *testing.T, accounts int) *storetest.Memory {
	files := storetest.NewFiles()
	for i := range accounts {
		w := store.Write{Key: fmt.Sprint("player/", i), Version: store.Version{Term: 1, Count: 1}, IsWhole: true,
			Edits: []state.Edit{{Name: "absent", Value: []byte{1}}}}
		if _, err := files.Save(t.Context(), 0, []store.Batch{{Partition: shard.PartitionOf(w.Key), Writes: []store.Write{w}}}); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

func countStored(t *testing.T, files store.Files) (count int) {
	for partition := range uint16(shard.Partitions) {
		entries, err := files.List(t.Context(), partition, "", 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		count += len(entries)
	}
	return count
}

func countMissing(ps *Partitions) (count int) {
	for p := range ps.allLocked {
		for _, f := range p.owner.followers {
			count += len(f.missing)
		}
	}
	return count
}
