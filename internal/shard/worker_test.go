package shard

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
)

// panicAt makes messages with Ref 13 panic.
func panicAt(_ *Worker, p *probe, e *envelope.Envelope) {
	if e.Ref == 13 {
		p.count = 1 << 20 // the failed message has changed the state: a game's handler would not do that, but the change counts
		panic("thirteen")
	}
}

func TestPanic_FailsOneMessage(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tr := newTrace()
		tr.handle = panicAt
		ws := NewWorkers(tr.options(d))
		defer ws.Close()

		bad := message("player/ann")
		bad.Ref = 13
		bad.Topic = "chat:lobby"
		bad.Event = "say"

		for _, e := range []*envelope.Envelope{message("player/ann"), message("player/bob"), bad, message("player/ann"), message("player/bob")} {
			if err := ws.Post(e); err != nil {
				t.Fatal(err)
			}
		}

		if ann, bob := count(t, ws, "player/ann"), count(t, ws, "player/bob"); ann != 1<<20+1 || bob != 2 {
			t.Fatalf("counts = %d for ann and %d for bob, want %d and 2", ann, bob, 1<<20+1)
		}

		l := tr.dead()
		if len(l) != 1 || l[0].Key != "player/ann" || l[0].What != "cast chat:lobby say" || l[0].Cause != "thirteen" ||
			!strings.Contains(l[0].Stack, "panicAt") || l[0].At.IsZero() {
			t.Fatalf("dead letters = %+v, want one for ann's cast, with cause, stack and time", l)
		}
		if tr.get(tr.moved, "player/ann") != 1 || tr.get(tr.made, "player/ann") != 2 || tr.all(tr.left) != 0 {
			t.Fatalf("moved = %v, created = %v, evicted = %v; want ann moved once and created twice, and no eviction",
				tr.moved, tr.made, tr.left)
		}
		if n, _ := ws.Entities(); n != 2 {
			t.Fatalf("Entities = %d, want 2", n)
		}
	})
}

func TestEntity_DroppedIfRebuildFails(t *testing.T) {
	for name, change := range map[string]func(tr *trace){
		"restore panics": func(tr *trace) { tr.restore = func(*probe, state.Sections) { panic("restore") } },
		"no state":       func(tr *trace) { tr.whole = func(p *probe) { p.quiet = true } },
	} {
		t.Run(name, func(t *testing.T) {
			tr := newTrace()
			tr.handle = panicAt
			change(tr)
			ws := NewWorkers(tr.options(Sharded))
			defer ws.Close()
			bad := message("player/ann")
			bad.Ref = 13
			_ = ws.Post(bad)
			if n := count(t, ws, "player/ann"); n != -1 {
				t.Fatalf("count = %d, want -1 (entity dropped)", n)
			}
			_ = ws.Post(message("player/ann"))
			if n := count(t, ws, "player/ann"); n != 1 {
				t.Fatalf("count of the new entity = %d, want 1", n)
			}
		})
	}

	t.Run("save panics", func(t *testing.T) {
		tr := newTrace()
		tr.handle = panicAt
		tr.whole = func(*probe) { panic("whole") }
		ws := NewWorkers(tr.options(Sharded))
		defer ws.Close()
		bad := message("player/ann")
		bad.Ref = 13
		_ = ws.Post(bad)
		if n := count(t, ws, "player/ann"); n != 1<<20 {
			t.Fatalf("count = %d, want %d: an entity whose snapshot fails must stay in memory", n, 1<<20)
		}
	})
}

func TestPanic_OutsideEntityIsIsolated(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tr := newTrace()
		tr.make = func(key string) {
			if key == "chat/bad" {
				panic("a game's constructor")
			}
		}

		ws := NewWorkers(tr.options(d))
		defer ws.Close()

		_ = ws.Post(message("player/ann"))
		_ = ws.Post(message("chat/bad"))
		_ = ws.Restore("chat/bad", state.Sections{})
		_ = ws.WithEntity("player/nobody", func(*Worker, Entity) { panic("tell") })
		done := make(chan struct{})
		ws.Each(func(*Worker) { panic("each") }, func() { close(done) })

		select {
		case <-done:
		case <-time.After(waitFor):
			t.Fatal("Each did not finish after its callback panicked")
		}

		_ = ws.Post(message("player/ann"))
		if n := count(t, ws, "player/ann"); n != 2 {
			t.Fatalf("count = %d, want 2", n)
		}
		if n := count(t, ws, "chat/bad"); n != -1 {
			t.Fatalf("count after a constructor panic = %d, want -1 (no entity)", n)
		}
		if n := len(tr.dead()); n < 4 {
			t.Fatalf("dead letters = %d, want at least 4", n)
		}
	})
}

// wakes records when entities were woken, as time since start.
func wakes(tr *trace, start time.Time) *[]time.Duration {
	var list []time.Duration
	tr.wake = func(w *Worker, p *probe) {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		list = append(list, w.Now().Sub(start))
	}
	return &list
}

func TestWake_FiresOnceAtEarliestTime(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		start := time.Now()
		tr := newTrace()
		list := wakes(tr, start)
		tr.handle = func(w *Worker, p *probe, e *envelope.Envelope) {
			w.WakeAt(start.Add(time.Duration(e.Ref) * time.Second))
		}
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()

		for _, at := range []uint64{5, 3, 9, 4} {
			e := message("player/ann")
			e.Ref = at
			_ = ws.Post(e)
		}

		other := message("player/bob")
		other.Ref = 7
		_ = ws.Post(other)
		time.Sleep(time.Minute)
		synctest.Wait()

		if len(*list) != 2 || (*list)[0] != 3*time.Second || (*list)[1] != 7*time.Second {
			t.Fatalf("woken at %v, want 3s (ann, once) and 7s (bob)", *list)
		}
	})
}

func TestWake_ReschedulesWithoutLeak(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		start := time.Now()
		tr := newTrace()
		var list []time.Duration
		tr.handle = func(w *Worker, p *probe, _ *envelope.Envelope) {
			w.WakeAt(start.Add(time.Hour)) // distant wake-ups must not pile up behind near ones
			w.WakeAt(start.Add(time.Second))
		}

		tr.wake = func(w *Worker, p *probe) {
			list = append(list, w.Now().Sub(start))
			if len(list) < 1000 {
				w.WakeAt(start.Add(time.Hour))
				w.WakeAt(w.Now().Add(time.Second))
			}
			if len(w.wakes) > 1 {
				t.Errorf("pending wake-ups of one entity = %d, want at most 1", len(w.wakes))
			}
		}

		ws := NewWorkers(tr.options(Single))
		defer ws.Close()

		_ = ws.Post(message("player/ann"))
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if len(list) != 1000 {
			t.Fatalf("wake-ups = %d, want 1000", len(list))
		}

		for i, at := range list {
			if want := time.Duration(i+1) * time.Second; at != want {
				t.Fatalf("wake-up %d at %v, want %v", i, at, want)
			}
		}
	})
}

// An entity that always asks for a time in the past does not keep its worker from other work.
func TestWake_InPastDoesNotSpin(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		var n atomic.Int64
		tr.wake = func(w *Worker, p *probe) { n.Add(1); w.WakeAt(time.Time{}) }
		tr.handle = func(w *Worker, p *probe, _ *envelope.Envelope) { w.WakeAt(time.Time{}) }
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()

		_ = ws.Post(message("player/ann"))
		time.Sleep(time.Second)
		synctest.Wait()
		if got := n.Load(); got < 900 || got > 1001 {
			t.Fatalf("wake-ups in 1 s = %d, want 900 to 1001", got)
		}

		_ = ws.Post(message("player/bob"))
		if c := count(t, ws, "player/bob"); c != 1 {
			t.Fatalf("bob's count = %d, want 1", c)
		}
	})
}

func TestWake_PanicDoesNotLoop(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = func(w *Worker, p *probe, _ *envelope.Envelope) { w.WakeAt(w.Now()) }
		tr.wake = func(*Worker, *probe) { panic("wake") }
		o := tr.options(Single)
		ws := NewWorkers(o)
		defer ws.Close()
		for range 10 {
			_ = ws.Post(message("player/ann"))
			time.Sleep(time.Second)
		}
		if n := len(tr.dead()); n < 8 || n > 11 { // of 10 messages at most two arrive during a quarantine, and one wake-up follows it
			t.Fatalf("dead letters for 10 wake-ups = %d, want 8 to 11", n)
		}
	})
}

// A function given to WithEntity acts for its entity. A wake-up that it asks for belongs to that entity, and not to the one that ran
// before.
func TestWithEntity_WakesOwnEntity(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		var woken []string
		tr.wake = func(_ *Worker, p *probe) { woken = append(woken, p.key) }
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()

		_ = ws.Post(message("player/ann"))
		_ = ws.Post(message("player/bob"))
		_ = ws.WithEntity("player/ann", func(w *Worker, _ Entity) { w.WakeAt(w.Now().Add(time.Second)) })
		_ = ws.WithEntity("player/nobody", func(w *Worker, _ Entity) { w.WakeAt(w.Now().Add(time.Second)) })
		time.Sleep(time.Minute)
		synctest.Wait()

		if len(woken) != 1 || woken[0] != "player/ann" {
			t.Fatalf("woken entities = %v, want [player/ann]", woken)
		}
		if l := tr.dead(); len(l) != 1 || l[0].Key != "" {
			t.Fatalf("dead letters = %+v, want one for WakeAt without an entity", l)
		}
	})
}

func TestWake_SkipsRemovedEntity(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		list := wakes(tr, time.Now())
		tr.handle = func(w *Worker, p *probe, _ *envelope.Envelope) {
			p.quiet = true
			w.WakeAt(w.Now().Add(time.Hour))
		}
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()
		_ = ws.Post(message("player/ann"))
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if tr.get(tr.left, "player/ann") != 1 || len(*list) != 0 {
			t.Fatalf("evicted = %v, wake-ups = %v; want player/ann and none", tr.left, *list)
		}
	})
}
