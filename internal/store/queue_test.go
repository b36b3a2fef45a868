package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// faulty is a store in memory that fails when a test says so.
type faulty struct {
	*Memory
	mu     sync.Mutex // guards the fields below
	err    error      // returned by each call
	delay  time.Duration
	hang   chan struct{} // if set, Save returns only when it is closed, even if its context has ended
	saves  []int         // number of records in each batch
	during int           // how many calls of Save are running now
	most   int
}

func (f *faulty) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

func (f *faulty) Save(ctx context.Context, batch []Record) ([]Late, error) {
	f.mu.Lock()
	f.saves = append(f.saves, len(batch))
	f.during++
	f.most = max(f.most, f.during)
	err, delay, hang := f.err, f.delay, f.hang
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		f.during--
		f.mu.Unlock()
	}()
	if hang != nil {
		<-hang
	}
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	return f.Memory.Save(ctx, batch)
}

func (f *faulty) Load(ctx context.Context, part uint16, key string) (Record, error) {
	f.mu.Lock()
	err := f.err
	f.mu.Unlock()
	if err != nil {
		return Record{}, err
	}
	return f.Memory.Load(ctx, part, key)
}

// queued runs a test with a queue in front of a faulty store. The test has a fake clock.
func queued(t *testing.T, opt Options, f func(t *testing.T, q *Queue, s *faulty)) {
	synctest.Test(t, func(t *testing.T) {
		s := &faulty{Memory: NewMemory()}
		q := NewQueue(s, opt)
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan struct{})
		go func() { q.Run(ctx); close(ended) }()
		f(t, q, s)
		s.mu.Lock()
		s.err, s.delay = nil, 0
		s.mu.Unlock()
		cancel()
		<-ended
		if err := q.Flush(t.Context()); err != nil || q.Len() > 0 || q.size() != 0 {
			t.Errorf("the queue ended with %v, %d entities and %d bytes", err, q.Len(), q.size())
		}
	})
}

// loadNow is Queue.Load, but it waits for the result.
func (q *Queue) loadNow(part uint16, key string) (Record, error) {
	type got struct {
		r   Record
		err error
	}
	ch := make(chan got, 1)
	q.Load(part, key, 2, func(r Record, err error) { ch <- got{r, err} })
	g := <-ch
	return g.r, g.err
}

func TestQueueWritesTheNewestOnly(t *testing.T) {
	queued(t, Options{}, func(t *testing.T, q *Queue, s *faulty) {
		for count := range uint64(100) {
			q.Put(rec(1, "player/ann", 2, count, fmt.Sprint(count)), nil)
			q.Put(rec(1, "player/bob", 2, count, fmt.Sprint(count)), nil)
		}
		if got, err := q.loadNow(1, "player/ann"); err != nil || string(got.State) != "99" {
			t.Errorf("loaded %q, %v while it waits to be written", got.State, err)
		}
		time.Sleep(200 * time.Millisecond)
		synctest.Wait()
		if len(s.saves) != 1 || s.saves[0] != 2 || q.Has(1, "player/ann") {
			t.Errorf("writes of %v records, want one of 2", s.saves)
		}
		expect(t, s, rec(1, "player/ann", 2, 99, "99"))
		q.Put(rec(1, "player/ann", 2, 100, "-"), nil)
		if _, err := q.loadNow(1, "player/ann"); !errors.Is(err, ErrNotFound) {
			t.Errorf("an entity that waits to be removed gives %v", err)
		}
	})
}

// Durable writes that arrive during a write share the next one. Each caller is told when its change is in the store, never earlier.
func TestDurableWritesShareOne(t *testing.T) {
	queued(t, Options{}, func(t *testing.T, q *Queue, s *faulty) {
		s.delay = 10 * time.Millisecond
		began, told := time.Now(), make(chan time.Duration, 1000)
		q.Put(rec(1, "player/first", 1, 1, "x"), func() { told <- time.Since(began) })
		synctest.Wait()
		for i := range 999 {
			q.Put(rec(1, fmt.Sprintf("player/%d", i%500), 1, uint64(i), "x"), func() { told <- time.Since(began) })
		}
		if at := <-told; at != 10*time.Millisecond {
			t.Errorf("the first one was told after %v", at)
		}
		for range 999 {
			if at := <-told; at != 20*time.Millisecond {
				t.Fatalf("one was told after %v, want 20ms", at)
			}
		}
		if len(s.saves) != 2 {
			t.Errorf("%d writes", len(s.saves))
		}
	})
}

// The store is down for a minute. The node refuses durable commands and loads at once, keeps the other changes and rarely retries.
// Afterwards it writes everything at the configured rate.
func TestQueueOutlivesAnOutage(t *testing.T) {
	reg := prometheus.NewRegistry()
	queued(t, Options{Rate: 5000, Registerer: reg}, func(t *testing.T, q *Queue, s *faulty) {
		down := errors.New("connection refused")
		s.fail(down)
		told := false
		q.Put(rec(1, "player/durable", 1, 1, "x"), func() { told = true }) // this came just before the queue noticed the failure
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if err := q.Ready(); !errors.Is(err, ErrUnavailable) || !errors.Is(q.Failure(), down) {
			t.Errorf("ready %v, failure %v", err, q.Failure())
		}
		began := time.Now()
		if _, err := q.loadNow(1, "player/ann"); !errors.Is(err, ErrUnavailable) || time.Since(began) > 0 {
			t.Errorf("a load gives %v after %v", err, time.Since(began))
		}
		for i := range 20_000 {
			q.Put(rec(uint16(i%1000), fmt.Sprintf("player/%d", i), 1, 1, "x"), nil)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := len(s.saves); n > 40 {
			t.Errorf("the store was asked %d times in a minute", n)
		}
		if told || q.Len() != 20_001 || q.Oldest() < time.Minute {
			t.Errorf("told %v, %d wait, the oldest for %v", told, q.Len(), q.Oldest())
		}
		if n, err := testutil.GatherAndCount(reg); err != nil || n < 10 {
			t.Errorf("%d metrics, %v", n, err)
		}
		s.fail(nil)
		for q.Len() == 20_001 {
			time.Sleep(10 * time.Millisecond)
		}
		began = time.Now()
		for q.Len() > 0 {
			time.Sleep(10 * time.Millisecond)
		}
		if took := time.Since(began); took < 2*time.Second || took > 5*time.Second {
			t.Errorf("20,000 records at 5,000 a second took %v", took)
		}
		if err := errors.Join(q.Ready(), q.Failure()); err != nil || !told {
			t.Errorf("afterwards: %v, told %v", err, told)
		}
	})
}

// A disk hangs, and the write cannot be interrupted. No other write is started meanwhile, and after a second durable commands are
// refused. When the write returns at last, it counts once.
func TestQueueOutlivesAHungDisk(t *testing.T) {
	queued(t, Options{}, func(t *testing.T, q *Queue, s *faulty) {
		hang := make(chan struct{})
		s.mu.Lock()
		s.hang = hang
		s.mu.Unlock()
		told := 0
		q.Put(rec(1, "player/ann", 1, 1, "x"), func() { told++ })
		if err := q.Ready(); err != nil {
			t.Error(err)
		}
		time.Sleep(slow + time.Millisecond)
		if err := q.Ready(); err == nil {
			t.Error("durable commands are taken while a write hangs")
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if s.most != 1 || told != 0 {
			t.Errorf("%d writes at a time, told %d times", s.most, told)
		}
		s.mu.Lock()
		s.hang = nil
		s.mu.Unlock()
		close(hang)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if told != 1 || q.Ready() != nil {
			t.Errorf("told %d times, ready %v", told, q.Ready())
		}
	})
}

// The queue is full. New entities are refused, and nothing changes. Newer versions of entities that already wait are accepted.
func TestQueueIsBounded(t *testing.T) {
	queued(t, Options{MaxEntries: 10, MaxBytes: 1000}, func(t *testing.T, q *Queue, s *faulty) {
		s.fail(errors.New("no space left on device"))
		taken := 0
		for i := range 20 {
			if q.Put(rec(1, fmt.Sprintf("player/%d", i), 1, 1, "x"), nil) {
				taken++
			}
		}
		if taken != 10 || !q.Put(rec(1, "player/3", 1, 2, "xy"), nil) || q.Put(rec(1, "player/3", 1, 3, string(make([]byte, 1000))), nil) || q.Ready() == nil {
			t.Errorf("%d taken, %d bytes, ready %v", taken, q.size(), q.Ready())
		}
	})
}

// An owner that has been replaced learns that. It is never told that its change is safe.
func TestQueueTellsOfLateWrites(t *testing.T) {
	var late []Late
	told := false
	queued(t, Options{Late: func(l Late) { late = append(late, l) }}, func(t *testing.T, q *Queue, s *faulty) {
		put(t, s.Memory, rec(1, "", 9, 0, "another owner"))
		q.Put(rec(1, "player/ann", 8, 1, "x"), func() { told = true })
		time.Sleep(time.Second)
		synctest.Wait()
	})
	if told || len(late) != 1 || late[0].StoredTerm != 9 {
		t.Errorf("told %v, late %+v", told, late)
	}
}

// Durable changes come without a pause. Other changes must still be written in time.
func TestDurableWritesDoNotStarveOthers(t *testing.T) {
	queued(t, Options{}, func(t *testing.T, q *Queue, s *faulty) {
		s.delay = 10 * time.Millisecond
		q.Put(rec(1, "player/ann", 1, 1, "x"), nil)
		for count := range uint64(100) {
			q.Put(rec(1, "player/bob", 1, count, "x"), func() {})
			time.Sleep(3 * time.Millisecond)
		}
		if q.Has(1, "player/ann") {
			t.Error("a change still waits after 300 ms")
		}
	})
}

// A game may send to a name that a client has chosen. A key that no store accepts must not fail the batch of all other entities for ever.
func TestABadKeyStopsNoOtherEntity(t *testing.T) {
	queued(t, Options{}, func(t *testing.T, q *Queue, _ *faulty) {
		for _, key := range []string{strings.Repeat("x", MaxKey+1), "player/\x00", "player/\xff"} {
			if _, err := q.loadNow(1, key); !errors.Is(err, ErrUnavailable) {
				t.Errorf("load of %.12q: %v", key, err)
			}
			q.Put(Record{Part: 1, Key: key, Term: 2, State: []byte("x")}, nil)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		time.Sleep(time.Second)
		if err := q.Save(ctx, []Record{{Part: 1, Key: "player/ann", Term: 2, State: []byte("x")}}); err != nil {
			t.Fatal(err)
		}
	})
}
