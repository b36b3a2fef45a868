package shard

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
)

// reader is a fake store whose loads stay pending until the test completes them.
type reader struct {
	mu     sync.Mutex // guards what follows
	open   map[string][]func(error)
	loaded sync.Map // maps keys to state.Sections
}

func (r *reader) load(_ uint16, key string, _ LoadPriority, done func(error)) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.loaded.Load(key); ok {
		return false
	}
	r.open[key] = append(r.open[key], done)
	return key != "player/unknown"
}

// end completes the pending loads of a key. It returns how many loads there were since the last call.
func (r *reader) end(key string, s state.Sections, err error) int {
	r.mu.Lock()
	list := r.open[key]
	delete(r.open, key)
	r.mu.Unlock()

	if err == nil {
		r.loaded.Store(key, s)
	}
	for _, done := range list {
		done(err)
	}

	synctest.Wait()
	return len(list)
}

// An entity that is not in memory is read only once, however many messages arrive for it. Its messages wait in order, while other entities
// continue. If it cannot be read, its messages are rejected and no entity is created.
func TestEntity_LoadedOnce(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tier.InFakeTime(t, func(t *testing.T) {
			tr := newTrace()
			r := &reader{open: map[string][]func(error){}}
			var got []string
			tr.handle = func(_ *Worker, p *probe, e *envelope.Envelope) {
				got = append(got, fmt.Sprint(p.key, p.count, " ", e.Ref))
			}
			o := tr.options(d)
			o.Load = r.load

			o.TakeSaved = func(key string, _ uint16) (state.Sections, time.Duration) {
				found, _ := r.loaded.Load(key)
				s, _ := found.(state.Sections)
				return s, 0
			}

			isOwned := true
			o.Owns = func(uint16) bool { return isOwned }
			strays := 0
			o.Reroute = func(*envelope.Envelope) { strays++ }
			ws := NewWorkers(o)
			defer ws.Close()

			post := func(key string, refs ...uint64) {
				for _, ref := range refs {
					e := message(key)
					e.Ref = ref
					if err := ws.Post(e); err != nil {
						t.Fatal(err)
					}
				}
				synctest.Wait()
			}

			post("player/ann", 1, 2, 3)
			post("player/unknown", 4)
			if want := []string{"player/unknown1 4"}; !slices.Equal(got, want) {
				t.Fatalf("handled %q before the load completed, want %q", got, want)
			}
			if n := r.end("player/ann", state.Sections{"count": []byte("7")}, nil); n != 1 {
				t.Errorf("loads = %d, want 1", n)
			}

			post("player/ann", 5)
			if want := []string{"player/unknown1 4", "player/ann8 1", "player/ann9 2", "player/ann10 3", "player/ann11 5"}; !slices.Equal(got,
				want) {
				t.Errorf("handled %q, want %q", got, want)
			}

			post("player/bob", 6, 7)
			r.end("player/bob", nil, errors.New("disk on fire"))
			refused := tr.refusals()
			if len(refused) != 2 || !errors.Is(refused[0].why, ErrStore) || tr.get(tr.made, "player/bob") != 0 {
				t.Errorf("after a failed load: rejections = %v, creations = %d; want 2 with ErrStore, and 0",
					refused, tr.get(tr.made, "player/bob"))
			}

			post("player/bob", 8)
			r.end("player/bob", nil, nil)
			if got[len(got)-1] != "player/bob1 8" {
				t.Errorf("handled %q, want message 8 last, on a new player/bob", got)
			}

			post("player/cyd", 9)
			isOwned = false
			ws.Each(func(w *Worker) {
				w.Release(func(uint16) bool { return false }, func(NodeID) bool { return true }, true, func(string, uint16, *state.Change) {})
			}, nil)
			synctest.Wait()
			r.end("player/cyd", state.Sections{}, nil)

			if strays != 1 || tr.get(tr.made, "player/cyd") != 0 {
				t.Errorf("after the partition moved: rerouted = %d, creations = %d; want 1 and 0", strays, tr.get(tr.made, "player/cyd"))
			}
			time.Sleep(time.Minute)
		})
	})
}
