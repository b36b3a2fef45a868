package cluster

import (
	"slices"
	"sync"
	"testing"
	"time"

	"gamed/internal/cluster/mesh"
	"gamed/internal/envelope"
	"gamed/internal/testkit/simnet"
)

// quietTime returns how long the cluster must stay stable. With GAMED_MINUTES=24 that is 24 hours.
func quietTime(short time.Duration) time.Duration {
	if h := simHours(); h > 0 {
		return time.Duration(h * float64(time.Hour))
	}
	return short
}

// Up to a tenth of all packets are lost, delayed, duplicated and reordered. No node may leave, and no owner may change.
func TestSimLoss(t *testing.T) {
	for name, rain := range map[string]simnet.Weather{
		"none": {Delay: time.Millisecond, Jitter: time.Millisecond},
		"5 %":  {Delay: 5 * time.Millisecond, Jitter: 20 * time.Millisecond, Loss: 0.05, Double: 0.02, Late: 0.05},
		"10 %": {Delay: 20 * time.Millisecond, Jitter: 20 * time.Millisecond, Loss: 0.1, Double: 0.05, Late: 0.1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.form(5, nil)
				w.net.SetWeather(rain)
				began := time.Now()
				time.Sleep(quietTime(30 * time.Second))

				downs := 0
				for _, n := range w.live() {
					tables := n.tablesSince(began)
					if moved, _ := moves(tables); moved > 0 || len(tables) > 1 {
						t.Errorf("%s: %d new tables and %d moves, want none", n.self, len(tables)-1, moved)
					}
					if dead := n.eventsOf(began, EventDead); len(dead) > 0 {
						t.Errorf("%s: EventDead events = %v, want none", n.self, dead)
					}
					downs += len(n.eventsOf(began, EventLinkDown))
				}

				if rain.Loss == 0 && downs > 0 {
					t.Errorf("closed links without packet loss = %d, want 0", downs)
				}

				t.Logf("%v: %d packets and segments lost, %d closed links", time.Since(began), w.net.Losses(), downs)
				w.within(5*time.Second, "full mesh", w.whole)
			})
		})
	}
}

// talk sends numbers from each node to all others, a few per second, until it is stopped.
func (w *world) talk() (stop func()) {
	done := make(chan struct{})
	var tasks sync.WaitGroup
	for _, n := range w.live() {
		tasks.Go(func() {
			for i := uint64(1); ; i++ {
				for _, to := range w.live() {
					if to == n {
						continue
					}
					if err := n.Send(to.self, &envelope.Envelope{Kind: envelope.Cast, Ref: i}); err != nil && err != mesh.ErrNoLink &&
						err != mesh.ErrBusy {
						w.t.Errorf("Send from %s to %s: %v", n.self, to.self, err)
					}
				}
				select {
				case <-done:
					return
				case <-time.After(100 * time.Millisecond):
				}
			}
		})
	}
	return func() { close(done); tasks.Wait() }
}

// checkTalk checks that the numbers from each node arrived in order and without repeats, and that there were enough of them.
func (w *world) checkTalk(least int) {
	w.t.Helper()
	for _, n := range w.live() {
		n.mu.Lock()
		for from, got := range n.got {
			if !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) != len(got) {
				w.t.Errorf("%s: messages from %s are reordered or duplicated", n.self, from)
			}
			if len(got) < least {
				w.t.Errorf("%s: received %d messages from %s, want at least %d", n.self, len(got), from, least)
			}
		}
		n.mu.Unlock()
	}
}

// With a third of all packets lost, links and members flap. But terms only grow, messages stay in order, and the cluster recovers
// when the loss ends.
func TestSimHeavyLoss(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(5, nil)
		stop := w.talk()
		began := time.Now()
		w.net.SetWeather(simnet.Weather{Delay: 10 * time.Millisecond, Jitter: 100 * time.Millisecond, Loss: 0.3, Double: 0.1, Late: 0.2})
		time.Sleep(min(quietTime(2*time.Minute), time.Hour))
		w.net.SetWeather(simnet.Weather{Delay: time.Millisecond, Jitter: time.Millisecond})
		t.Logf("converged %v after the packet loss stopped", w.within(15*time.Second, "common table", w.whole))
		stop()
		w.within(20*time.Second, "complete placement", w.placed)
		w.checkOrder()
		w.checkTalk(200)
		w.checkMovesForBalance(began)

		for _, n := range w.live() {
			tables := n.tablesSince(began)
			moved, _ := moves(tables)
			t.Logf("%s: %d closed links, %d tables, %d moves", n.self, len(n.eventsOf(began, EventLinkDown)), len(tables)-1, moved)
		}
	})
}
