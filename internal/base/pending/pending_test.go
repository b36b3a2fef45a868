package pending

import "testing"

func TestTracker_AgesOnlyQueuesThatDoNotAdvance(t *testing.T) {
	var tracker Tracker
	stuck := Work{Kind: Call, Key: "player/ann"}
	for sweep := range uint64(7) {
		for i := range 2 * uint64(maxTracked) {
			tracker.Add(Work{Kind: Call, Key: "player/eve", Head: i, Reason: ForGame})
			if sweep > 0 {
				tracker.Add(Work{Kind: Call, Key: "player/bob", Head: sweep<<32 | i})
			}
		}
		tracker.Add(stuck)
		tracker.Add(Work{Kind: Delivery, Key: "player/ann", Head: sweep})
		tracker.EndSweep()
	}

	if got, want := tracker.Oldest(Call, false), (Aged{Work: stuck, Age: StuckAfter}); got != want {
		t.Errorf("Oldest(Call) = %+v, want %+v", got, want)
	}
	if got := tracker.Oldest(Delivery, false); got.Age != 0 {
		t.Errorf("Oldest of a queue that advances = %+v, want none", got)
	}
	if len(tracker.last) > 2*maxTracked+1 {
		t.Errorf("tracked queues = %d, want at most %d of each class", len(tracker.last), maxTracked)
	}

	tracker.EndSweep()
	if got := tracker.Oldest(Call, false); got.Age != 0 {
		t.Errorf("Oldest after the work was done = %+v, want none", got)
	}
}
