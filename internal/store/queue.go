package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/sony/gobreaker/v2"
	"golang.org/x/time/rate"
)

// Queue is between a node and its store, so that a slow store never slows a game down. It keeps the newest version of each changed entity
// and writes them in batches. Only Run, Save, Scan, Fence and Flush block.
//
//	q.Put(record, nil)                  // written within 200 ms
//	q.Put(record, func() { … })         // durable: written at once, together with all others that came meanwhile
//	q.Load(17, "player/ann", 812, func(r Record, err error) { … })
//
// When the store fails, a circuit breaker refuses loads and durable writes immediately. Everything else waits in the queue. The queue
// retries with growing pauses. When the store works again, it writes the backlog at a limited rate.
type Queue struct {
	opt      Options
	writer   Writer
	store    Store                                  // nil: the writer cannot be read
	breakers [2]*gobreaker.CircuitBreaker[struct{}] // for writing and for loading: a full disk can still be read
	metrics  *metrics
	rate     *rate.Limiter
	kick     chan struct{} // holds at most one token, which means: something urgent waits
	loads    chan load
	loaders  sync.WaitGroup
	fences   [ClusterPart + 1]atomic.Uint64 // for each partition, the term that this node has told the store
	hung     chan result                    // result of a Save that has not returned in time; used by Run alone

	mu      sync.Mutex // guards the fields below
	entries [ClusterPart + 1]map[string]*entry
	count   int
	urgent  []*entry // both lists are in the order of arrival; an entry that is being written is in neither
	waiting []*entry
	bytes   int
	backlog bool
	writing time.Time // when the present write began; zero: there is none
	failure [2]error  // errors of the last write and the last load; nil: it worked
}

// What a Queue does with its store. These are the indexes of Queue.failure.
const (
	writing = iota
	loading
)

// Options are the settings of a Queue. 0 means the default.
type Options struct {
	Every      time.Duration // time between two writes of changes that are not urgent; default 200 ms
	MaxEntries int           // limit of entities that wait; default 500,000
	MaxBytes   int           // limit of the size of their states; default 512 MiB
	Rate       int           // records written per second, not counting urgent ones; default 50,000
	Timeout    time.Duration // limit of the time for one write; default 5 s
	Late       func(l Late)  // called for each record that the store refused because it knows a newer owner or state
	Log        *slog.Logger
	Registerer prometheus.Registerer
}

// Limits: records and bytes of state in one write; loads at the same time, loads that wait, and the time for one load.
const (
	maxBatch      = 4096
	maxBatchBytes = 8 << 20
	loaders       = 8
	maxLoads      = 1 << 16
	loadTimeout   = 2 * time.Second
)

// ErrUnavailable says that the store cannot be used at the moment. Nothing has been changed; try again later.
var ErrUnavailable = errors.New("the store is not available")

// entry is an entity with a change that has not been written.
type entry struct {
	Record
	since time.Time // time of the first change that has not been written
	stage stage
	saved []waiter
}

// stage says where an entry is.
type stage uint8

const (
	waits  stage = iota // in Queue.waiting
	urgent              // in Queue.urgent; if it is also in Queue.waiting, it is skipped there
	writes              // in the batch being written
	done                // written; if it is still in Queue.waiting, it is skipped there
)

// waiter is a caller that waits until a version is in the store.
type waiter struct {
	term, count uint64
	f           func()
	always      bool // f is also called if the store keeps a newer record
}

// result is what Store.Save returned.
type result struct {
	late []Late
	err  error
}

// NewQueue creates a queue for a store. Call Run to make it work. Load and Scan need a w that is a Store.
func NewQueue(w Writer, opt Options) *Queue {
	opt.Every = cmp.Or(opt.Every, 200*time.Millisecond)
	opt.Timeout = cmp.Or(opt.Timeout, 5*time.Second)
	opt.MaxEntries = cmp.Or(opt.MaxEntries, 500_000)
	opt.MaxBytes = cmp.Or(opt.MaxBytes, 512<<20)
	opt.Rate = cmp.Or(opt.Rate, 50_000)
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	q := &Queue{opt: opt, writer: w, rate: rate.NewLimiter(rate.Limit(opt.Rate), maxBatch), kick: make(chan struct{}, 1)}
	if s, ok := w.(Store); ok {
		q.store, q.loads = s, make(chan load, maxLoads)
	}
	for i := range q.breakers {
		q.breakers[i] = gobreaker.NewCircuitBreaker[struct{}](gobreaker.Settings{
			Timeout:     time.Second,
			ReadyToTrip: func(c gobreaker.Counts) bool { return c.ConsecutiveFailures >= 2 }, // 2, because one lost connection is no outage
		})
	}
	q.metrics = newMetrics(q, opt.Registerer)
	return q
}

// Put queues a record. If an older version of it waits, the new one replaces it.
//
// If saved is not nil, the record is urgent. saved is called once, on another goroutine, when the store has this version or a later one.
// It is not called if the store refuses the record. If Put returns false, the queue is full and nothing has changed; try again later.
func (q *Queue) Put(r Record, saved func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return r.Validate() == nil && q.put(r, saved, false) // one invalid record would fail every batch
}

// maxWaiters bounds the callbacks of one entity. During an outage the entity asks again every second, and only needs the last answer.
const maxWaiters = 256

// Save writes a batch together with the other urgent records, and waits for that. Records of which the store has a newer version count as
// written. After an error the records may still be written later.
func (q *Queue) Save(ctx context.Context, batch []Record) error {
	if len(batch) == 0 {
		return nil
	}
	var left atomic.Int64
	left.Store(int64(len(batch)))
	done := make(chan struct{})
	saved := func() {
		if left.Add(-1) == 0 {
			close(done)
		}
	}
	q.mu.Lock()
	err := q.failure[writing]
	for i := 0; i < len(batch) && err == nil; i++ {
		if err = batch[i].Validate(); err == nil && !q.put(batch[i], saved, true) {
			err = fmt.Errorf("%w: its queue is full", ErrUnavailable)
		}
	}
	q.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return cmp.Or(q.Failure(), errHung)
	}
}

func (q *Queue) put(r Record, saved func(), always bool) bool {
	e := q.entries[r.Part][r.Key]
	size := len(r.State)
	if e != nil {
		size -= len(e.State)
	}
	if size > 0 && q.bytes+size > q.opt.MaxBytes || e == nil && q.count >= q.opt.MaxEntries {
		q.metrics.full.Inc()
		return false
	}
	if e == nil {
		e = &entry{since: time.Now()}
		if q.entries[r.Part] == nil {
			q.entries[r.Part] = map[string]*entry{}
		}
		q.entries[r.Part][r.Key] = e
		q.count++
		if saved == nil {
			q.waiting = append(q.waiting, e)
		}
	}
	if !r.Before(&e.Record) {
		q.bytes += size
		e.Record = r
	}
	if saved != nil {
		e.saved = append(e.saved[:min(len(e.saved), maxWaiters)], waiter{r.Term, r.Count, saved, always})
		q.hurry(e)
	}
	return true
}

// hurry makes an entry urgent. If it is being written now, it becomes urgent after that, if somebody still waits for it. mu is held.
func (q *Queue) hurry(e *entry) {
	if e.stage == waits {
		e.stage = urgent
		q.urgent = append(q.urgent, e)
	}
	q.wake()
}

func (q *Queue) wake() {
	select {
	case q.kick <- struct{}{}:
	default:
	}
}

// Has reports whether an entity has a version that is not written yet. Then the entity must stay in memory.
func (q *Queue) Has(part uint16, key string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.entries[part][key] != nil
}

// Len returns how many entities wait.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
}

// Ready returns nil if a durable write will probably succeed. Otherwise it returns an ErrUnavailable that says why not.
func (q *Queue) Ready() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.failure[writing] != nil || q.failure[loading] != nil:
		return fmt.Errorf("%w: %w", ErrUnavailable, cmp.Or(q.failure[writing], q.failure[loading]))
	case !q.writing.IsZero() && time.Since(q.writing) > slow:
		return fmt.Errorf("%w: a write takes longer than %v", ErrUnavailable, slow)
	case q.count >= q.opt.MaxEntries || q.bytes >= q.opt.MaxBytes:
		return fmt.Errorf("%w: %d entities wait to be written", ErrUnavailable, q.count)
	}
	return nil
}

// slow is how long a write may take before durable commands are refused.
const slow = time.Second

// Failure returns what is wrong with the store, or nil.
func (q *Queue) Failure() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return cmp.Or(q.failure[writing], q.failure[loading])
}

// turned stores the result of a write or a load. It logs when the store stops working and when it works again. mu is held.
func (q *Queue) turned(what int, err error) {
	if errors.Is(err, gobreaker.ErrOpenState) || errors.Is(err, gobreaker.ErrTooManyRequests) || errors.Is(err, context.Canceled) {
		return // the breaker did not ask the store, or the node stops: nothing new is known about the store
	}
	before := cmp.Or(q.failure[writing], q.failure[loading])
	q.failure[what] = err
	switch after := cmp.Or(q.failure[writing], q.failure[loading]); {
	case before == nil && after != nil:
		q.opt.Log.Error("the store does not work: games go on, changes wait in memory, durable commands are refused", "err", after)
	case before != nil && after == nil:
		q.opt.Log.Info("the store works again", "unsaved", q.count)
	}
}

// Run loads and writes until ctx ends. Call Flush after that to write what still waits.
func (q *Queue) Run(ctx context.Context) {
	for i := 0; i < loaders && q.store != nil; i++ {
		q.loaders.Go(func() { q.serve(ctx) })
	}
	defer q.loaders.Wait()
	tick := time.NewTicker(q.opt.Every)
	defer tick.Stop()
	pause := &backoff.ExponentialBackOff{InitialInterval: q.opt.Every / 2, RandomizationFactor: 0.5, Multiplier: 2, MaxInterval: 3 * time.Second}
	pause.Reset()
	for all := false; ; {
		for q.write(ctx, all) {
			pause.Reset()
			select {
			case <-tick.C: // durable changes may come without a pause, and the others must still get their turn
				all = true
			default:
				all = all && q.hasBacklog()
			}
		}
		next := tick.C
		var retry <-chan time.Time
		if q.Failure() != nil {
			next, retry = nil, time.After(pause.NextBackOff())
			if q.store != nil {
				q.Load(ClusterPart, "probe", 0, func(Record, error) {}) // perhaps only loads fail, and nobody else is loading
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-q.kick:
			if all = false; retry != nil { // urgent changes wait too while the store is down
				select {
				case <-retry:
					all = true
				case <-ctx.Done():
				}
			}
		case <-next:
			all = true
		case <-retry:
			all = true
		}
	}
}

// hasBacklog reports whether the last write has left records behind because its batch was full.
func (q *Queue) hasBacklog() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.backlog
}

// Flush writes everything that waits. Call it after Run has returned. The error says how much could not be written before ctx ended.
func (q *Queue) Flush(ctx context.Context) error {
	for q.Len() > 0 {
		if !q.write(ctx, true) {
			select {
			case <-ctx.Done():
				return fmt.Errorf("%d changed entities are not in the store: %w", q.Len(), q.Failure())
			case <-time.After(q.opt.Every):
			}
		}
	}
	return nil
}
