package shard

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/internal/testkit"
)

const waitFor = 20 * time.Second

func TestPost_PreservesOrderPerSenderAndKey(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		const senders, keys, each = 4, 10, 1000
		tr := newTrace()
		last := [senders][keys]uint64{}
		var wrong atomic.Int64
		tr.handle = func(_ *Worker, p *probe, e *envelope.Envelope) {
			if k := e.Offset; last[e.Conn][k]+1 != e.Ref { // only the key's own worker uses this element
				wrong.Add(1)
			} else {
				last[e.Conn][k] = e.Ref
			}
		}

		ws := NewWorkers(tr.options(d))
		var wg sync.WaitGroup
		for s := range senders {
			wg.Go(func() {
				for i := range each * keys {
					e := message(fmt.Sprintf("player/%d", i%keys))
					e.Conn = uint64(s)
					e.Offset = uint64(i % keys)
					e.Ref = uint64(i/keys + 1)
					for errors.Is(ws.Post(e), actor.ErrFull) {
						runtime.Gosched()
					}
				}
			})
		}

		wg.Wait()
		ws.Close()
		if wrong.Load() != 0 || tr.all(tr.handled) != senders*keys*each {
			t.Fatalf("out of order = %d, handled = %d; want 0 and %d", wrong.Load(), tr.all(tr.handled), senders*keys*each)
		}
	})
}

// The queue of a blocked receiver is bounded at 1,024 messages. Further senders are rejected immediately, and other receivers continue.
func TestFullReceiver_NeverBlocksSender(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tr := newTrace()
		entered := make(chan struct{})
		release := make(chan struct{})
		var once sync.Once
		tr.handle = func(*Worker, *probe, *envelope.Envelope) {
			once.Do(func() { close(entered); <-release })
		}

		ws := NewWorkers(tr.options(d))
		if err := ws.Post(message("player/stuck")); err != nil {
			t.Fatal(err)
		}

		<-entered
		taken := 1 // the running message counts against the quota
		var err error
		for err == nil {
			if err = ws.Post(message("player/stuck")); err == nil {
				taken++
			}
		}

		if !errors.Is(err, actor.ErrFull) || taken != actor.PerReceiver.Value() {
			t.Fatalf("Post accepted %d messages, then returned %v; want %d, then ErrFull", taken, err, actor.PerReceiver.Value())
		}
		if err := ws.Post(message("player/other")); err != nil {
			t.Fatalf("Post to another receiver = %v, want nil", err)
		}
		if err := ws.WithEntity("player/stuck", func(*Worker, Entity) {}); err != nil {
			t.Fatalf("WithEntity on a full receiver = %v, want nil", err)
		}
		if err := ws.WithEntitySync("player/stuck", time.Millisecond, func(*Worker, Entity) {}); err == nil {
			t.Fatal("WithEntitySync on a stuck worker = nil, want a timeout")
		}

		close(release)
		ws.Close()
		if n := tr.get(tr.handled, "player/stuck"); n != taken {
			t.Fatalf("handled messages = %d, want %d", n, taken)
		}
	})
}

func TestPost_CopiesPayload(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tr := newTrace()
		var got []string
		tr.handle = func(_ *Worker, p *probe, e *envelope.Envelope) {
			got = append(got, p.key+"="+string(e.Payload))
			if p.key != e.Key {
				t.Errorf("entity %s received a message for %s", p.key, e.Key)
			}
		}

		ws := NewWorkers(tr.options(d))
		b := []byte("1")
		for i := range 5 {
			b[0] = byte('0' + i)
			e := message("player/ann")
			e.Payload = b
			if err := ws.Post(e); err != nil {
				t.Fatal(err)
			}
			b[0] = 'x'
		}

		ws.Close()
		if want := []string{"player/ann=0", "player/ann=1", "player/ann=2", "player/ann=3", "player/ann=4"}; !slices.Equal(got, want) {
			t.Fatalf("handled = %v, want %v", got, want)
		}
	})
}

func TestClose_DrainsAndRejects(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tr := newTrace()
		gate := make(chan struct{})
		tr.handle = func(*Worker, *probe, *envelope.Envelope) { <-gate }

		ws := NewWorkers(tr.options(d))
		for i := range 200 {
			if err := ws.Post(message(fmt.Sprintf("player/%d", i%7))); err != nil {
				t.Fatal(err)
			}
		}

		if n, waiting := ws.Entities(); n > 7 || waiting > 200 {
			t.Fatalf("Entities = %d, %d; want at most 7 entities and 200 queued messages", n, waiting)
		}

		closed := make(chan struct{})
		go func() { ws.Close(); close(closed) }()
		testkit.Await(t, "Post returns ErrClosed", func() bool { return errors.Is(ws.Post(message("player/new")), actor.ErrClosed) })

		select {
		case <-closed:
			t.Fatal("Close returned before the queued messages were handled")
		default:
		}

		close(gate)
		<-closed
		if n := tr.all(tr.handled) - tr.get(tr.handled, "player/new"); n != 200 {
			t.Fatalf("handled messages = %d, want 200", n)
		}
		if tr.all(tr.left) != 0 {
			t.Fatal("Close called OnEvicted, which would drop the state on the copies")
		}
		if err := ws.WithEntity("player/x", func(*Worker, Entity) {}); !errors.Is(err, actor.ErrClosed) {
			t.Fatalf("WithEntity after Close = %v, want ErrClosed", err)
		}
		if err := ws.WithEntitySync("player/x", waitFor, func(*Worker, Entity) {}); !errors.Is(err, actor.ErrClosed) {
			t.Fatalf("WithEntitySync after Close = %v, want ErrClosed", err)
		}
		if err := ws.Restore("player/x", state.Sections{}); !errors.Is(err, actor.ErrClosed) {
			t.Fatalf("Restore after Close = %v, want ErrClosed", err)
		}

		done := 0
		ws.Each(func(*Worker) { t.Error("Each ran after Close") }, func() { done++ })
		if done != 1 {
			t.Fatalf("done was called %d times, want 1", done)
		}
	})
}

func TestOnFirstFree_PassesBlockedWorker(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		ws := NewWorkers(newTrace().options(d))
		defer ws.Close()
		release := make(chan struct{})
		defer close(release)
		ws.workers[0].Later(func(*Worker) { <-release })

		for range 100 {
			done := make(chan struct{})
			ws.OnFirstFree(func() { close(done) })
			select {
			case <-done:
			case <-time.After(time.Minute):
				t.Fatal("OnFirstFree waits for the blocked worker")
			}
		}
	})
}

func TestEach_IsBarrier(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tr := newTrace()
		ws := NewWorkers(tr.options(d))
		defer ws.Close()

		for round := 1; round <= 50; round++ {
			for i := range 20 {
				if err := ws.Post(message(fmt.Sprintf("player/%d", i))); err != nil {
					t.Fatal(err)
				}
			}

			seen := make(chan int, 100)
			done := make(chan int, 2)
			ws.Each(func(w *Worker) {
				n := 0
				w.EachEntity(func(_ string, e Entity) bool { n += e.(*probe).count; return true })
				seen <- n
			}, func() { done <- len(seen) })

			select {
			case <-done:
			case <-time.After(waitFor):
				t.Fatal("done was not called")
			}

			close(seen)
			sum := 0
			for n := range seen {
				sum += n
			}
			if sum != 20*round {
				t.Fatalf("round %d: Each saw %d messages handled, want %d", round, sum, 20*round)
			}
			if len(done) != 0 {
				t.Fatal("done was called twice")
			}
		}
	})
}

func TestWorkers_WithEntitySyncAndRestore(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tr := newTrace()
		ws := NewWorkers(tr.options(d))
		defer ws.Close()

		if n := count(t, ws, "player/ann"); n != -1 || tr.all(tr.made) != 0 {
			t.Fatalf("WithEntitySync created an entity: count = %d, want -1", n)
		}
		if err := ws.Restore("player/ann", state.Sections{"count": []byte("41")}); err != nil {
			t.Fatal(err)
		}
		if err := ws.Post(message("player/ann")); err != nil {
			t.Fatal(err)
		}
		if err := ws.Restore("player/ann", state.Sections{"count": []byte("7")}); err != nil {
			t.Fatal(err)
		}
		if n := count(t, ws, "player/ann"); n != 42 {
			t.Fatalf("count = %d, want 42", n)
		}
		if err := ws.WithEntitySync("player/ann", waitFor, func(*Worker, Entity) { panic("look") }); !errors.Is(err, ErrPanic) {
			t.Fatalf("WithEntitySync with a panic = %v, want ErrPanic", err)
		}
		if n := count(t, ws, "player/ann"); n != 42 {
			t.Fatalf("count after the panic = %d, want 42", n)
		}
	})
}

// Release returns the state of entities whose partitions have moved, and drops these entities. The others stay.
func TestRelease_HandsOverMovedEntities(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tr := newTrace()
		tr.handle = func(_ *Worker, p *probe, e *envelope.Envelope) { p.quiet = e.Flags != 0 }
		ws := NewWorkers(tr.options(d))
		defer ws.Close()

		stays := keyIn(1, "s")
		goes := keyIn(2, "g")
		empty := keyIn(2, "e")
		nothing := message(empty)
		nothing.Flags = 1

		for _, e := range []*envelope.Envelope{message(stays), message(goes), message(goes), nothing} {
			if err := ws.Post(e); err != nil {
				t.Fatal(err)
			}
		}

		var mu sync.Mutex // guards given
		given := map[string]string{}
		done := make(chan struct{})
		ws.Each(func(w *Worker) {
			w.Release(func(partition uint16) bool { return partition == 1 }, func(NodeID) bool { return true }, true,
				func(key string, partition uint16, whole *state.Change) {
					s := state.Sections{}
					if err := s.Apply(whole.Append(nil)); err != nil || partition != 2 {
						t.Errorf("released %s: partition = %d, Apply = %v; want 2 and nil", key, partition, err)
					}
					mu.Lock()
					defer mu.Unlock()
					given[key] = string(s["count"])
				})
		}, func() { close(done) })

		<-done
		if len(given) != 1 || given[goes] != "2" {
			t.Fatalf("released states = %v, want only %s with count 2", given, goes)
		}
		if n, _ := ws.Entities(); n != 1 || count(t, ws, stays) != 1 {
			t.Fatalf("Entities = %d, want only %s, with count 1", n, stays)
		}
		if tr.get(tr.rebased, stays) != 1 || tr.get(tr.moved, goes) != 1 || tr.get(tr.moved, empty) != 1 || tr.all(tr.left) != 0 {
			t.Fatalf("OnTableChanged = %v, OnMoved = %v, OnEvicted = %v; want 1, 2 and 0 entities", tr.rebased, tr.moved, tr.left)
		}
	})
}

// A message was on its way into the mailbox while its partition moved. It must not create the entity a second time here.
func TestEntity_NotCreatedOnNonOwner(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tr := newTrace()
		o := tr.options(d)
		var strays atomic.Int64
		o.Owns = func(partition uint16) bool { return partition == 1 }

		o.Reroute = func(e *envelope.Envelope) {
			if e.Partition != 2 || e.Ref != 9 {
				t.Errorf("rerouted envelope = %+v, want Partition 2 and Ref 9", e)
			}
			strays.Add(1)
		}

		ws := NewWorkers(o)
		e := message(keyIn(2, "x"))
		e.Ref = 9

		for _, m := range []*envelope.Envelope{e, message(keyIn(1, "x"))} {
			if err := ws.Post(m); err != nil {
				t.Fatal(err)
			}
		}

		ws.Close()
		if strays.Load() != 1 || tr.all(tr.made) != 1 {
			t.Fatalf("rerouted = %d, created = %v; want one of each", strays.Load(), tr.made)
		}
	})
}

func TestPost_DoesNotAllocate(t *testing.T) {
	tr := newTrace()
	gate := make(chan struct{})
	tr.handle = func(*Worker, *probe, *envelope.Envelope) { gate <- struct{}{} }
	ws := NewWorkers(tr.options(Sharded))
	defer ws.Close()

	e := message("player/ann")
	e.Payload = make([]byte, 100)
	n := testing.AllocsPerRun(200, func() {
		if err := ws.Post(e); err != nil {
			t.Fatal(err)
		}
		<-gate
	})
	if n >= 1 { // the garbage collector may empty the pool
		t.Fatalf("allocations per Post = %v, want 0", n)
	}
}

type sink struct {
	probe
	n *atomic.Int64
}

func (s *sink) Handle(*Worker, *envelope.Envelope) { s.n.Add(1) }

func BenchmarkPost(b *testing.B) {
	for _, d := range []Dispatch{Sharded, Single, PerPlayer} {
		b.Run(string(d), func(b *testing.B) {
			b.ReportAllocs()
			var n atomic.Int64
			ws := NewWorkers(Options{Dispatch: d, Workers: 2, New: func(*Worker, string) Entity { return &sink{n: &n} }})
			e := message("player/ann")
			e.Payload = make([]byte, 64)
			for b.Loop() {
				for ws.Post(e) != nil {
					runtime.Gosched()
				}
			}
			ws.Close()
		})
	}
}

// Until it runs again, an idle entity is notified only of tables that change the set of nodes.
func TestRelease_SkipsIdleEntity(t *testing.T) {
	tr := newTrace()
	tr.handle = func(_ *Worker, p *probe, e *envelope.Envelope) { p.quiet = e.Flags != 0 }
	ws := NewWorkers(tr.options(Single))
	defer ws.Close()

	work := message("ann")
	rest := message("ann")
	rest.Flags = 1

	told := 0
	for i, step := range []struct {
		before                *envelope.Envelope
		hasOtherNodes, isTold bool
	}{{rest, false, true}, {nil, false, false}, {nil, true, true}, {nil, false, false}, {work, false, true}, {nil, false, true}} {
		if step.before != nil {
			testkit.Must(t, ws.Post(step.before))
		}
		done := make(chan struct{})
		ws.Each(func(w *Worker) {
			w.Release(func(uint16) bool { return true }, func(NodeID) bool { return true }, step.hasOtherNodes, nil)
		}, func() { close(done) })
		<-done
		if step.isTold {
			told++
		}
		if got := tr.get(tr.rebased, "ann"); got != told {
			t.Fatalf("after table %d: OnTableChanged calls = %d, want %d", i, got, told)
		}
	}
}
