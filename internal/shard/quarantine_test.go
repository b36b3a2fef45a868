package shard

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/shard/actor"
	"gamed/internal/testkit/tier"
)

// An entity that panics at every message is quarantined for a time that doubles. Its messages are rejected immediately during that
// time. Other entities and the entity's own state are not affected.
func TestQuarantine_DoublesAndRejectsMessages(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = panicAt
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()

		bad := message("player/ann")
		start := time.Now()
		bad.Ref = 13

		var fell []time.Duration // the times of the dead letters
		const every, lasts = 100 * time.Millisecond, 20 * time.Second
		sent := 0
		for ; time.Since(start) < lasts; sent++ {
			before := len(tr.dead())
			_ = ws.Post(bad)
			synctest.Wait()
			if len(tr.dead()) > before {
				fell = append(fell, time.Since(start))
			}
			time.Sleep(every)
		}

		// Quarantines of 1, 2, 4 and 8 s separate the bursts of five panics, so 20 s contain five bursts.
		if len(fell) != 5*actor.MaxPanics {
			t.Fatalf("%d panics in %v (at %v), want %d", len(fell), lasts, fell, 5*actor.MaxPanics)
		}

		for i := 1; i < 5; i++ {
			pause := fell[i*actor.MaxPanics] - fell[i*actor.MaxPanics-1]
			if want := time.Second << (i - 1); pause < want || pause > want+2*every {
				t.Errorf("quarantine %d lasts %v, want %v", i, pause, want)
			}
		}

		refused := 0
		for _, r := range tr.refusals() {
			if errors.Is(r.why, ErrQuarantined) {
				refused++
			}
		}

		if refused != sent-len(fell) || len(tr.refusals()) != sent {
			t.Errorf("sent %d, panicked %d, ErrQuarantined %d, rejected %d; want all rejected for one of the two",
				sent, len(fell), refused, len(tr.refusals()))
		}

		_ = ws.Post(message("player/bob"))
		if n := count(t, ws, "player/bob"); n != 1 {
			t.Errorf("bob's count = %d, want 1", n)
		}

		time.Sleep(time.Minute)
		_ = ws.Post(message("player/ann"))
		if n := count(t, ws, "player/ann"); n != 1<<20+1 {
			t.Errorf("ann's count after the quarantine = %d, want %d", n, 1<<20+1)
		}
	})
}

// A constructor that panics puts its key into quarantine, too.
func TestQuarantine_CoversConstructorPanic(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.make = func(string) { panic("no") }
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()
		for range 100 {
			_ = ws.Post(message("chat/bad"))
		}
		synctest.Wait()
		if n := len(tr.dead()); n != actor.MaxPanics {
			t.Fatalf("panics for 100 messages = %d, want %d", n, actor.MaxPanics)
		}
	})
}

// Timers of an entity in quarantine fire when the quarantine expires. Until then the worker does not look at them.
func TestQuarantine_DelaysTimers(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = panicAt
		list := wakes(tr, time.Now())
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()

		_ = ws.WithEntity("player/ann", func(*Worker, Entity) {})
		_ = ws.Post(message("player/ann"))
		bad := message("player/ann")
		bad.Ref = 13

		for range actor.MaxPanics {
			_ = ws.Post(bad)
		}

		_ = ws.WithEntity("player/ann", func(w *Worker, _ Entity) { w.WakeAt(w.Now().Add(time.Millisecond)) })
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if len(*list) != 1 || (*list)[0] != time.Second {
			t.Fatalf("woken at %v, want 1s", *list)
		}
	})
}

// If many entities panic, the memory that a worker needs for them stays bounded.
func TestQuarantine_PanicHistoryIsBounded(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = panicAt
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()

		remembered := func() (n int) {
			_ = ws.WithEntitySync("player/ann", waitFor, func(w *Worker, _ Entity) { n = len(w.quarantines) })
			return n
		}
		for i := range actor.MaxQuarantines + 100 {
			e := message(keyIn(uint16(i%Partitions), "p"+string(rune('a'+i/Partitions))))
			e.Ref = 13
			_ = ws.Post(e)
			if i%500 == 0 {
				synctest.Wait()
			}
		}

		if n := remembered(); n != actor.MaxQuarantines {
			t.Fatalf("panic histories = %d, want %d", n, actor.MaxQuarantines)
		}

		time.Sleep(10 * time.Minute)
		if n := remembered(); n != 0 {
			t.Fatalf("panic histories after 10 min = %d, want 0", n)
		}
	})
}
