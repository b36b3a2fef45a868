package shard

import (
	"errors"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit/tier"
)

// mortal makes workers die outside of all handlers, as long as the returned number is above 0. Each death decreases it.
func mortal(o *Options) *atomic.Int64 {
	var deaths atomic.Int64
	o.HasLease = func(time.Time) bool {
		if deaths.Load() > 0 {
			deaths.Add(-1)
			panic("the loop dies")
		}
		return true
	}
	return &deaths
}

// A worker that dies continues with its entities, with its batch and with its mailbox. No message is lost, and none is handled twice.
func TestWorker_RestartKeepsEntities(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tier.InFakeTime(t, func(t *testing.T) {
			tr := newTrace()
			o := tr.options(d)
			deaths := mortal(&o)
			ws := NewWorkers(o)
			defer ws.Close()

			_ = ws.Post(message("player/ann"))
			synctest.Wait()
			for i := range 3 {
				deaths.Store(1)
				for range 20 { // more than messagesPerLeaseCheck, so that it dies at the beginning of a batch or in the middle
					_ = ws.Post(message("player/ann"))
				}
				synctest.Wait()
				if got := tr.get(tr.handled, "player/ann"); deaths.Load() != 0 || got != 1+20*(i+1) {
					t.Fatalf("handled = %d after crash %d, pending crashes = %d; want %d and 0", got, i, deaths.Load(), 1+20*(i+1))
				}
			}

			if n := count(t, ws, "player/ann"); n != 61 || tr.get(tr.made, "player/ann") != 1 {
				t.Fatalf("count = %d, creations = %d; want 61 and 1", n, tr.get(tr.made, "player/ann"))
			}
			if l := tr.dead(); len(l) != 3 || l[0].Cause != "the loop dies" || len(tr.exhausted()) != 0 {
				t.Fatalf("dead letters = %+v, exhausted workers = %v; want the 3 crashes and none", l, tr.exhausted())
			}

			restarts := uint64(0)
			for _, st := range ws.Status() {
				restarts += st.Restarts
			}
			if restarts != 3 {
				t.Fatalf("Restarts = %d, want 3", restarts)
			}
		})
	})
}

// A message that kills the worker in the middle of a batch is not retried. The messages behind it are handled.
func TestWorker_FatalMessageIsNotRetried(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		o := tr.options(Single)
		o.Owns = func(partition uint16) bool {
			if partition == PartitionOf("player/evil") {
				panic("mine")
			}
			return true
		}

		ws := NewWorkers(o)
		defer ws.Close()

		for _, key := range []string{"player/ann", "player/evil", "player/bob", "player/ann"} {
			_ = ws.Post(message(key))
		}

		synctest.Wait()
		if tr.get(tr.handled, "player/ann") != 2 || tr.get(tr.handled, "player/bob") != 1 || len(tr.dead()) != 1 {
			t.Fatalf("handled = %v, dead letters = %d; want 2 for ann, 1 for bob, and 1 dead letter", tr.handled, len(tr.dead()))
		}
	})
}

// A worker that crashes repeatedly reports it, and restarts with exponential backoff. Calls are rejected during the backoff.
func TestWorker_CrashLoopBacksOff(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		o := tr.options(Single)
		deaths := mortal(&o)
		ws := NewWorkers(o)
		defer ws.Close()

		deaths.Store(2 * actor.MaxPanics)
		start := time.Now()
		_ = ws.Post(asks("player/ann", 1))
		_ = ws.Post(message("player/bob"))
		synctest.Wait()

		if ends := tr.exhausted(); len(ends) != 1 || ends[0] != "0" {
			t.Fatalf("exhausted workers = %v, want [0]", ends)
		}
		if r := tr.refusals(); len(r) > 1 || len(r) == 1 && !errors.Is(r[0].why, actor.ErrFull) {
			t.Fatalf("rejections = %+v, want at most one, with ErrFull", r)
		}
		if err := ws.Post(asks("player/ann", 2)); !errors.Is(err, actor.ErrFull) {
			t.Fatalf("Post of a call during the backoff = %v, want ErrFull", err)
		}

		time.Sleep(time.Second + time.Millisecond)
		if n := len(tr.exhausted()); n != 2 {
			t.Fatalf("Exhausted calls after 1 s = %d, want 2", n)
		}
		for tr.get(tr.handled, "player/bob") == 0 && time.Since(start) < time.Minute {
			time.Sleep(time.Millisecond)
		}
		if d := time.Since(start); d < 3*time.Second || d > 3*time.Second+10*time.Millisecond {
			t.Fatalf("the worker resumed after %v, want 1 s + 2 s", d)
		}
		if err := ws.Post(asks("player/ann", 3)); err != nil {
			t.Fatal(err)
		}
	})
}

// A handler that exits its goroutine (runtime.Goexit) counts as failed. Its caller gets an error, and a new goroutine continues, however
// often that happens.
func TestHandler_Goexit(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tier.InFakeTime(t, func(t *testing.T) {
			tr := newTrace()
			tr.handle = func(_ *Worker, _ *probe, e *envelope.Envelope) {
				if e.Ref == 13 {
					runtime.Goexit()
				}
			}

			ws := NewWorkers(tr.options(d))
			defer ws.Close()

			for i := range 10 {
				e := message("player/ann")
				if i == 3 {
					e.Ref = 13
				}
				_ = ws.Post(e)
			}

			synctest.Wait()
			if n, l := count(t, ws, "player/ann"), tr.dead(); n != 10 || len(l) != 1 || l[0].Cause != "a handler ended its goroutine" {
				t.Fatalf("count = %d, dead letters = %+v; want 10 and one for the Goexit", n, l)
			}
			if r := tr.refusals(); len(r) != 1 || r[0].ref != 13 || r[0].why != ErrPanic {
				t.Errorf("rejections = %+v, want only ErrPanic for ref 13", r)
			}
		})
	})
}

// A timer handler calls runtime.Goexit. The entity is replaced, and this does not count as a crash of the worker.
func TestTimer_Goexit(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tier.InFakeTime(t, func(t *testing.T) {
			tr := newTrace()
			tr.handle = func(w *Worker, _ *probe, _ *envelope.Envelope) { w.WakeAt(w.Now().Add(time.Second)) }
			tr.wake = func(*Worker, *probe) { runtime.Goexit() }
			ws := NewWorkers(tr.options(d))
			defer ws.Close()
			_ = ws.Post(message("player/ann"))
			time.Sleep(2 * time.Second)
			synctest.Wait()
			if l := tr.dead(); len(l) != 1 || l[0].Key != "player/ann" || tr.get(tr.made, "player/ann") != 2 {
				t.Errorf("creations = %d, dead letters = %+v; want 2 and one for player/ann", tr.get(tr.made, "player/ann"), l)
			}
			if n := count(t, ws, "player/ann"); n != 1 {
				t.Errorf("count = %d, want 1", n)
			}
		})
	})
}

// Close does not wait for a worker's restart backoff.
func TestClose_InterruptsBackoff(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		o := tr.options(Single)
		deaths := mortal(&o)
		ws := NewWorkers(o)
		deaths.Store(actor.MaxPanics)
		_ = ws.Post(message("player/ann"))
		synctest.Wait()
		start := time.Now()
		ws.Close()
		if time.Since(start) != 0 || tr.get(tr.handled, "player/ann") != 1 {
			t.Fatalf("Close took %v, handled = %d; want 0s and 1", time.Since(start), tr.get(tr.handled, "player/ann"))
		}
	})
}
