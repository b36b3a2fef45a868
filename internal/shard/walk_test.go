package shard

import (
	"fmt"
	"maps"
	"sync"
	"testing"
)

// walkAll returns how often a walk has visited each key.
func walkAll(ws *Workers, partitions PartitionSet, visit func(*Worker, Visit) int) map[string]int {
	var mu sync.Mutex
	visits := map[string]int{}
	done := make(chan struct{})
	ws.Walk(partitions, func(w *Worker, at Visit) int {
		mu.Lock()
		visits[at.Key]++
		mu.Unlock()
		return visit(w, at)
	}, func() { close(done) })
	<-done
	return visits
}

func TestWalk_VisitsChosenPartitions(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		ws := NewWorkers(newTrace().options(d))
		defer ws.Close()

		var chosen PartitionSet
		want := map[string]int{}
		for i := range 3 * Partitions {
			key := fmt.Sprint("player/", i)
			if err := ws.Post(message(key)); err != nil {
				t.Fatal(err)
			}
			if partition := PartitionOf(key); partition%2 == 0 {
				chosen.Add(partition)
				want[key] = 1
			}
		}

		isDiscarded := func(key string, _ int) bool { return key[len(key)-1] < '5' }
		for range 2 {
			got := walkAll(ws, chosen, func(w *Worker, at Visit) int {
				if isDiscarded(at.Key, 0) {
					w.Discard(at.Key)
				}
				return 0
			})
			if !maps.Equal(got, want) {
				t.Fatalf("visited %d entities, want each of %d once", len(got), len(want))
			}
			maps.DeleteFunc(want, isDiscarded)
		}
	})
}

func TestWalk_HandlesMessagesBetweenSlices(t *testing.T) {
	ws := NewWorkers(newTrace().options(Single))
	defer ws.Close()
	if err := ws.Post(message("chat/large")); err != nil {
		t.Fatal(err)
	}

	var chosen PartitionSet
	chosen.Add(PartitionOf("chat/large"))
	members := 2*WalkSlice.Value() + 1
	others := 0
	visits := walkAll(ws, chosen, func(w *Worker, at Visit) int {
		if at.From != others*WalkSlice.Value() {
			t.Errorf("From = %d after %d other tasks, want %d", at.From, others, others*WalkSlice.Value())
		}
		w.Later(func(*Worker) { others++ })
		return min(WalkSlice.Value(), members-at.From)
	})
	if got := visits["chat/large"]; got != 3 {
		t.Errorf("visits = %d, want 3", got)
	}
}
