package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/internal/wait"
)

// StoreWriter does the reads and writes that Partitions asks for, so that a slow store never slows a game down. While the store fails, loads
// and durable commands are refused at once. Everything else waits in memory. Any goroutine may call its methods.
type StoreWriter struct {
	parts   *Partitions
	opt     StoreWriterOptions
	metrics *keeperMetrics

	writingSince atomic.Pointer[time.Time] // when the first attempt of the present write began; nil: there is none
	watching     sync.Mutex                // held by watchDatabase, so that it counts each loss once

	mu          sync.Mutex // guards what follows
	writeError  error
	readError   error
	rightsError error
	hasWorked   bool                            // the database has accepted this process once
	isBehind    bool                            // it has refused a batch because it lacks the one before
	locked      []*sealedBatch                  // that wait for a locked row
	lastBatches [shard.Partitions]store.Version // the newest that the database is known to have had
	damaged     []string                        // the keys of entities that could not be read, at most maxDamaged
	wentBack    time.Time                       // when the database was last found to lack a write that it had taken
}

// StoreWriterOptions configures a Keeper.
type StoreWriterOptions struct {
	Store store.Store
	// IsNeeded reports whether an entity must be in memory after a start from the store, although no message has come for it.
	IsNeeded func(key string, s state.Sections) bool
	// Build builds such an entity from its record. It must not block.
	Build      func(key string)
	Log        *slog.Logger
	Registerer prometheus.Registerer
}

const (
	saveEvery     = 600 * time.Millisecond // so that a change is on disk within a second
	maxGather     = 5 * time.Millisecond   // see Run
	probeEvery    = 250 * time.Millisecond
	slowWrite     = time.Second     // durable commands are refused while a write takes longer
	writeWait     = 5 * time.Second // for one attempt, and a second more for each MiB
	scanWait      = 5 * time.Minute // for one partition
	largeReadWait = time.Minute     // for one entity that has taken longer than readWait
	readers       = 8
	restoreRate   = 20_000 // entities that one node builds per second, so that players who are back already are served meanwhile
	reportFor     = 10 * time.Minute
)

// NewStoreWriter returns the keeper of partitions that have a store.
func NewStoreWriter(parts *Partitions, opt StoreWriterOptions) *StoreWriter {
	k := &StoreWriter{parts: parts, opt: opt}
	k.metrics = newKeeperMetrics(k)
	return k
}

// Run reads and writes until ctx ends. It may return later, because a disk that hangs cannot be interrupted.
//
// A sync costs as much CPU as dozens of changes. So under load, writes begin up to maxGather apart, and more changes share one. A lone
// client never waits for that.
func (k *StoreWriter) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	for range readers {
		wg.Go(func() { k.serveReads(ctx) })
	}

	wg.Go(func() { every(ctx, probeEvery, func(ctx context.Context) { k.probe(ctx) }) })
	wg.Go(func() { every(ctx, probeEvery, func(context.Context) { k.judge() }) })
	wg.Go(func() { every(ctx, 100*time.Millisecond, k.restore) })

	if k.parts.opt.Store == store.InDatabase {
		wg.Go(func() { every(ctx, probeEvery, k.retryLocked) })
		wg.Go(func() {
			watch := func(ctx context.Context) { _ = k.watchDatabase(ctx) } // Problems reports what it finds
			watch(ctx)
			every(ctx, watchEvery, watch)
		})
	}

	tick := time.NewTimer(saveEvery)
	defer tick.Stop()

	serial := uint64(0)
	last := uint16(0)
	for ctx.Err() == nil {
		all := false
		select {
		case <-ctx.Done():
		case <-tick.C:
			all = true
			tick.Reset(wait.OnBeat(saveEvery))
		case <-k.parts.storing.wake:
		}

		if batches := k.parts.takeBatches(all, last); len(batches) > 0 {
			serial = serial + 1
			last = batches[len(batches)-1].part
			now := time.Now()
			for _, b := range batches {
				b.serial = serial
				b.takenAt = now
			}
			k.write(ctx, batches)
			if pause := min(time.Duration(len(batches)-1)*time.Millisecond, maxGather) - time.Since(now); pause > 0 {
				wait.Sleep(ctx, pause)
			}
		}
	}
}

func every(ctx context.Context, d time.Duration, f func(context.Context)) {
	for range wait.Ticks(ctx, d) {
		f(ctx)
	}
}

// write tries the same batches until the store answers.
func (k *StoreWriter) write(ctx context.Context, sealed []*sealedBatch) {
	k.writingSince.Store(&sealed[0].takenAt)
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		err := k.attempt(ctx, sealed)
		if err != nil && ctx.Err() == nil {
			k.note(&k.writeError, err)
		}
		return struct{}{}, err
	}, backoff.WithMaxElapsedTime(0), backoff.WithBackOff(&backoff.ExponentialBackOff{
		InitialInterval: 50 * time.Millisecond, RandomizationFactor: 0.5, Multiplier: 2, MaxInterval: time.Second}))
	if err == nil {
		k.writingSince.Store(nil)
		k.note(&k.writeError, nil)
	}
}

// attempt gives batches to the store once. Unless it returns an error, it passes the answers on to the partitions.
func (k *StoreWriter) attempt(ctx context.Context, sealed []*sealedBatch) error {
	batches := make([]store.Batch, len(sealed))
	wait := writeWait
	for i, b := range sealed {
		batches[i] = b.forStore()
		wait += time.Duration(b.size()) * time.Second >> 20
	}

	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	began := time.Now()
	refused, err := k.opt.Store.Save(ctx, uint64(k.parts.table.Load().Cluster), batches)
	k.metrics.observe("write", began, err)
	if err != nil {
		return err
	}

	for _, b := range sealed {
		var refusal *store.Refusal
		if i := slices.IndexFunc(refused, func(r store.Refusal) bool { return r.Partition == b.part }); i >= 0 {
			refusal = &refused[i]
		}
		k.parts.written(b, refusal)
		k.noteAnswer(b, refusal)
	}

	k.noteMarks(batches)
	return nil
}

func (k *StoreWriter) serveReads(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-k.parts.storing.reads:
			err := k.read(ctx, &r)
			r.part.mu.Lock()
			r.done(err)
			r.part.mu.Unlock()
		}
	}
}

func (k *StoreWriter) readFailure() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.readError
}

func (k *StoreWriter) read(ctx context.Context, r *read) error {
	err := k.readFailure()
	if err != nil {
		return err
	}

	try := func(wait time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		return r.run(ctx, k.opt.Store)
	}

	began := time.Now()
	if err = try(readWait); errors.Is(err, context.DeadlineExceeded) && k.probe(ctx) {
		err = try(largeReadWait) // the store works, so the entity is large. Example: a room with a board of a million rows
	}

	k.metrics.observe("load", began, err)
	k.NoteDamage(err)
	return err
}

// probe reads from the store, so that an outage is known before a durable command runs into it. It reads one of the damaged entities, if
// there are any, to notice its repair.
func (k *StoreWriter) probe(outer context.Context) (works bool) {
	key := cmp.Or(k.nextDamaged(), "probe")
	ctx, cancel := context.WithTimeout(outer, readWait)
	defer cancel()

	_, err := k.opt.Store.Load(ctx, shard.PartitionOf(key), key, 0)
	if err == nil {
		k.noteRepair(key)
	} else if errors.As(err, new(*store.DamagedError)) {
		err = nil
	}

	if outer.Err() == nil {
		k.note(&k.readError, err)
	}
	return err == nil
}

// note sets one of the errors.
func (k *StoreWriter) note(field *error, err error) {
	k.mu.Lock()
	*field = err
	k.mu.Unlock()
	k.judge()
}

// judge decides whether the store works, and logs when that changes.
func (k *StoreWriter) judge() {
	k.mu.Lock()
	defer k.mu.Unlock()

	err := cmp.Or(k.writeError, k.readError, k.rightsError)
	if disk, ok := k.opt.Store.(interface{ Failure() error }); ok && err == nil {
		err = disk.Failure()
	}
	if err == nil && k.writeAge() > slowWrite {
		err = fmt.Errorf("a write takes longer than %v", slowWrite)
	}

	switch before := k.parts.StoreFailure(); {
	case before == nil && err != nil:
		k.opt.Log.Error("the store does not work: games go on, changes wait in memory, durable commands are refused", "err", err)
	case before != nil && err == nil:
		k.opt.Log.Info("the store works again", "unsaved", k.parts.storing.records.Load())
	case err == nil:
		return
	}
	k.parts.SetStoreFailure(err)
}

func (k *StoreWriter) writeAge() time.Duration {
	if since := k.writingSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// restore reads the partitions that have started from the store, and builds the entities that are needed. Example: a transfer that a power
// cut has interrupted must not wait until its sender logs in again.
func (k *StoreWriter) restore(ctx context.Context) {
	limit := rate.NewLimiter(restoreRate, 256)
	began := time.Now()
	told := time.Now()
	entities := 0
	for part := range uint16(shard.Partitions) {
		owner := k.parts.unrestored(part)
		if owner == nil || k.readFailure() != nil { // a full disk can still be read
			continue
		}

		scan, cancel := context.WithTimeout(ctx, scanWait)
		err := k.opt.Store.Scan(scan, part, func(r store.Record, damage error) error {
			k.NoteDamage(damage)
			if damage != nil || !k.opt.IsNeeded(r.Key, r.Sections) {
				return nil
			}
			entities++
			k.parts.restore(part, owner, &r)
			k.opt.Build(r.Key)
			return limit.Wait(scan)
		})

		cancel()
		if err != nil {
			k.opt.Log.Debug("a partition is not restored yet", "partition", part, "err", err)
			continue
		}

		k.parts.restore(part, owner, nil)
		if entities > 0 && time.Since(told) >= time.Second {
			told = time.Now()
			k.opt.Log.Info("restoring entities from the store", "entities", entities, "percent", 100*int(part)/shard.Partitions)
		}
	}

	if entities > 0 {
		k.opt.Log.Info("entities are restored from the store", "entities", entities, "took", time.Since(began).Round(time.Millisecond))
	}
}

// Problems returns what is wrong with the store, for operators. A nil Keeper has none.
func (k *StoreWriter) Problems() (why []string) {
	if k == nil {
		return nil
	}
	if err := k.parts.StoreFailure(); err != nil {
		why = append(why, fmt.Sprintf("the store does not work, %d changed entities wait in memory: %v", k.parts.storing.records.Load(), err))
	}

	fenced := 0
	locked := 0
	for p := range k.parts.each {
		if p.owner != nil && p.saving.isFenced {
			fenced++
		}
		if p.saving.isLocked {
			locked++
		}
	}

	if locked > 0 {
		why = append(why, fmt.Sprintf("the changes of %d partitions wait for rows that another transaction has locked: see pg_locks", locked))
	}
	if fenced > 0 {
		why = append(why, fmt.Sprintf("the database knows a newer owner of %d partitions: their changes wait in memory", fenced))
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	if len(k.damaged) > 0 {
		why = append(why, fmt.Sprintf("the stored state of at least %d entities is damaged, and they are refused; one is %s. "+
			"gamed backup names them all", len(k.damaged), slices.Min(k.damaged)))
	} else if files, ok := k.opt.Store.(interface{ IsDamaged() bool }); ok && files.IsDamaged() {
		why = append(why, "a block of the store's files is damaged: see gamed store check")
	}

	if !k.wentBack.IsZero() && time.Since(k.wentBack) < reportFor {
		why = append(why, "the database went back and lost committed writes: entities in memory were written again, others may be old")
	}
	return why
}

// Hurry makes every change go to the store at once, from now on. Call it when the node begins to stop.
func (k *StoreWriter) Hurry() {
	k.parts.storing.isStopping.Store(true)
	for p := range k.parts.each {
		p.save(p.saving.urgency)
	}
}

// Flush waits until the store has everything. Run must still be running. The error says how much was left when ctx ended.
func (k *StoreWriter) Flush(ctx context.Context) error {
	k.Hurry()
	for k.parts.storing.records.Load() > 0 {
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			why := cmp.Or(k.parts.StoreFailure(), errors.New("a copy or a worker does not answer"))
			return fmt.Errorf("%d changed entities are not in the store: %w", k.parts.storing.records.Load(), why)
		}
	}
	return nil
}
