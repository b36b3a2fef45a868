package shard

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
)

func owners(ws *Workers) int {
	ws.mu.RLock()
	defer ws.mu.RUnlock()
	return len(ws.dedicated)
}

func TestPerPlayerWorker_EndsWithEarlyEviction(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		ws := NewWorkers(newTrace().options(PerPlayer))
		defer ws.Close()

		_ = ws.Post(message("player/ann"))
		time.Sleep(time.Second)
		ws.EachUnlessStuck(func(w *Worker) { w.EvictEarly(time.Second) }, func([]*Worker) {})
		synctest.Wait()
		if n := owners(ws); n != 0 {
			t.Errorf("%d workers are left after the eviction, want 0", n)
		}
	})
}

func TestEntity_EvictedWhenIdle(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tier.InFakeTime(t, func(t *testing.T) {
			tr := newTrace()
			tr.handle = func(_ *Worker, p *probe, e *envelope.Envelope) { p.quiet = e.Flags == 0 }
			ws := NewWorkers(tr.options(d))
			defer ws.Close()

			busy := message("player/busy")
			busy.Flags = 1
			_ = ws.Post(message("player/idle"))
			_ = ws.Post(busy)
			time.Sleep(defaultIdleTimeout - time.Second)

			if n, _ := ws.Entities(); n != 2 {
				t.Fatalf("Entities before the idle timeout = %d, want 2", n)
			}

			time.Sleep(2*maxSweepInterval + time.Second)
			if n, _ := ws.Entities(); n != 1 || tr.get(tr.left, "player/idle") != 1 || tr.get(tr.left, "player/busy") != 0 {
				t.Fatalf("Entities = %d, evicted = %v; want 1 and only player/idle", n, tr.left)
			}
			if n := owners(ws); d == PerPlayer && n != 1 {
				t.Fatalf("%d workers for one entity, want 1", n)
			}

			_ = ws.Post(message("player/idle"))
			if n := count(t, ws, "player/idle"); n != 1 || tr.get(tr.made, "player/idle") != 2 {
				t.Fatalf("after eviction: count = %d, creations = %d; want 1 and 2", n, tr.get(tr.made, "player/idle"))
			}
		})
	})
}

func TestPerPlayerWorkers_ExitWithoutLoss(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = func(_ *Worker, p *probe, _ *envelope.Envelope) { p.quiet = true }
		tr.restore = func(p *probe, _ state.Sections) { p.quiet = true }
		o := tr.options(PerPlayer)
		o.IdleTimeout = 1

		ws := NewWorkers(o)
		const keys, rounds = 40, 60
		var told atomic.Int64
		var wg sync.WaitGroup
		for k := range keys {
			key := fmt.Sprintf("player/%d", k)
			wg.Go(func() {
				for range rounds {
					if err := ws.Post(message(key)); err != nil {
						t.Errorf("Post: %v", err)
					}
					time.Sleep(maxSweepInterval) // the worker's own timer is due at this moment, too
				}
			})

			wg.Go(func() {
				for range rounds {
					if err := ws.WithEntity(key, func(*Worker, Entity) { told.Add(1) }); err != nil {
						t.Errorf("WithEntity: %v", err)
					}
					if err := ws.Restore(key, state.Sections{}); err != nil {
						t.Errorf("Restore: %v", err)
					}
					time.Sleep(maxSweepInterval)
				}
			})
		}

		wg.Go(func() {
			for range rounds {
				ws.Each(func(*Worker) {}, func() { told.Add(1) })
				time.Sleep(maxSweepInterval)
			}
		})

		wg.Wait()
		time.Sleep(3 * maxSweepInterval)
		if n := tr.all(tr.handled); n != keys*rounds {
			t.Errorf("handled messages = %d, want %d", n, keys*rounds)
		}
		if n := told.Load(); n != keys*rounds+rounds {
			t.Errorf("callbacks = %d, want %d", n, keys*rounds+rounds)
		}
		if n := owners(ws); n != 0 {
			t.Errorf("workers of idle players = %d, want 0", n)
		}
		if made, left := tr.all(tr.made), tr.all(tr.left); made != left || made < 2*keys {
			t.Errorf("created = %d, evicted = %d; want equal counts of at least %d", made, left, 2*keys)
		}
		ws.Close()
	})
}

func TestPerPlayerWorkers_ExitUnderLoad(t *testing.T) {
	tr := newTrace()
	tr.handle = func(w *Worker, p *probe, _ *envelope.Envelope) {
		p.quiet = true
		w.lastSweepAt = time.Time{}
	}
	o := tr.options(PerPlayer)
	o.IdleTimeout = 1

	ws := NewWorkers(o)
	const each = 3000
	var wg sync.WaitGroup
	var sent atomic.Int64
	for s := range 4 {
		wg.Go(func() {
			for i := range each {
				err := ws.Post(message(fmt.Sprintf("player/%d", (i+s)%3)))
				switch {
				case err == nil:
					sent.Add(1)
				case !errors.Is(err, actor.ErrFull):
					t.Error(err)
				}
			}
		})
	}

	wg.Wait()
	ws.Close()
	if n := tr.all(tr.handled); int64(n) != sent.Load() {
		t.Fatalf("handled messages = %d, want %d", n, sent.Load())
	}
}
