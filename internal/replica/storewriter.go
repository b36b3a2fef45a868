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

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/budget"
	"gamed/internal/base/limit"
	"gamed/internal/base/retry"
	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// StoreWriter does the reads and writes that Partitions asks for, so that a slow store never slows a game down. While the store fails,
// loads and durable commands are rejected at once. Everything else waits in memory. Any goroutine may call its methods.
type StoreWriter struct {
	partitions *Partitions
	opt        StoreWriterOptions
	metrics    *storeMetrics

	writing   atomic.Pointer[pendingWrite] // nil: no write is in progress
	isSlow    atomic.Bool                  // the last write was slow for its size
	latency   atomic.Int64                 // nanoseconds for the last small write to files, or test read of a database
	diskTests diskTestSchedule
	watching  sync.Mutex // held by checkDatabaseForLostWrites, so that it counts each loss once

	hasBadEntityBlocks bool // a repair of the files would lose entities; only maintainFiles uses it

	mu          sync.Mutex // guards what follows
	writeError  error
	readError   error
	rightsError error
	hasWorked   bool                            // the database has accepted this process once
	isBehind    bool                            // it rejected a batch because the previous one is missing
	locked      []*sealedBatch                  // batches blocked by a locked row
	lastBatches [shard.Partitions]store.Version // the newest that the database is known to have had
	damaged     []string                        // the keys of entities that could not be read, at most maxDamaged
	wentBack    time.Time                       // when the database was last found to have lost an acknowledged write
}

// StoreWriterOptions configures a StoreWriter.
type StoreWriterOptions struct {
	Store store.Store
	// IsNeeded reports whether an entity must be in memory after a start from the store, although no message has come for it.
	IsNeeded func(key string, s state.Sections) bool
	// AlarmOf returns the alarm of a stored entity that is not needed yet.
	AlarmOf func(s state.Sections) Alarm
	// Postpone returns an alarm for a needed entity that has to wait in the store, to save memory. With 0 it is loaded. It may be nil.
	// A scan of one of the followedTopics loads the entity too.
	Postpone func(key string, s state.Sections) (alarm Alarm, followedTopics []string)
	// Build brings an entity for which IsNeeded is true into memory, from its stored state. It must not block.
	Build      func(key string)
	Log        *slog.Logger
	Registerer prometheus.Registerer
}

const (
	writeInterval    = 600 * time.Millisecond // so that a change is on disk within a second
	maxGather        = 5 * time.Millisecond   // under load, writes begin up to this far apart, so that more changes share an fsync
	testInterval     = 2 * wait.Tick
	slowWrite        = time.Second     // a write is slow after this time plus allowanceFor its size
	smallWriteBytes  = 64 << 10        // larger writes do not count for Latency, because their time depends on the load
	writeTimeout     = 5 * time.Second // an attempt times out after this time plus allowanceFor its size
	scanTimeout      = 5 * time.Minute // for one partition
	largeReadTimeout = time.Minute     // for one entity that has taken longer than readTimeout
	readers          = 8
	restoreRate      = 20_000 // entities that one node builds per second, so that players who are back already are served meanwhile
	restoreShare     = 8      // a node loads at most this fraction of its memory limit per second
	reportFor        = 10 * time.Minute
)

// restorePause follows each restored partition while memory is short. It lets the players of finished shows be evicted again: all of them
// together need not fit into memory.
const restorePause = 100 * time.Millisecond

// pendingWrite is a write that the store has not completed yet.
type pendingWrite struct {
	began     time.Time     // start of the first attempt
	allowance time.Duration // the extra time that a busy store may need for this much data
}

// exceeds reports whether the write has taken longer than limit plus the extra time allowed for its size. It is false for nil.
func (w *pendingWrite) exceeds(limit time.Duration) bool {
	return w != nil && time.Since(w.began) > limit+w.allowance
}

// allowanceFor returns the extra time that a busy store may need for batches: a second for each MiB, and for each 1,000 entities.
func allowanceFor(batches []*sealedBatch) (allowance time.Duration) {
	for _, b := range batches {
		allowance += time.Duration(b.byteSize())*time.Second>>20 + time.Duration(len(b.records))*time.Millisecond
	}
	return allowance
}

// NewStoreWriter returns the store writer of partitions that have a store.
func NewStoreWriter(partitions *Partitions, opt StoreWriterOptions) *StoreWriter {
	sw := &StoreWriter{partitions: partitions, opt: opt}
	sw.metrics = newStoreMetrics(sw)
	return sw
}

// Run reads and writes until ctx is done. It may return later, because a disk that hangs cannot be interrupted.
//
// An fsync costs as much CPU as dozens of changes. So under load, writes begin up to maxGather apart, and more changes share one fsync. A
// lone client never waits for that delay.
func (sw *StoreWriter) Run(ctx context.Context) {
	var wg sched.WaitGroup
	defer wg.Wait()

	for range readers {
		wg.Go(func() { sw.serveReads(ctx) })
	}

	wg.Go(func() { runEvery(ctx, testInterval, func(ctx context.Context) { sw.testStore(ctx) }) })
	wg.Go(func() { runEvery(ctx, testInterval, func(context.Context) { sw.updateStoreHealth() }) })
	wg.Go(func() { runEvery(ctx, wait.Tick, sw.restorePartitions) })

	if sw.partitions.opt.Store == store.InFiles {
		wg.Go(func() { sw.maintainFiles(ctx) })
	}
	if sw.partitions.opt.Store == store.InDatabase {
		wg.Go(func() { runEvery(ctx, testInterval, sw.retryBatchesBlockedByLocks) })
		wg.Go(func() { runEvery(ctx, scrubPeriod/shard.Partitions, sw.scrubDatabase) })
		wg.Go(func() {
			watch := func(ctx context.Context) { _ = sw.checkDatabaseForLostWrites(ctx) } // Problems reports what it finds
			watch(ctx)
			runEvery(ctx, lostWritesInterval, watch)
		})
	}

	tick := time.NewTimer(writeInterval)
	defer tick.Stop()

	serial := uint64(0)
	last := uint16(0)
	for ctx.Err() == nil {
		all := sched.Await(ctx.Done(), sw.partitions.storeQueues.wake, tick.C) == sched.TimedOut
		if all {
			tick.Reset(wait.AlignToTick(writeInterval))
		}

		if batches := sw.partitions.takeBatchesToWrite(all, last); len(batches) > 0 {
			serial++
			last = batches[len(batches)-1].partitionID
			now := time.Now()
			for _, b := range batches {
				b.serial = serial
				b.takenAt = now
			}
			sw.writeWithRetries(ctx, batches)
			sw.diskTests.markActive(time.Now())
			if pause := min(time.Duration(len(batches)-1)*time.Millisecond, maxGather) - time.Since(now); pause > 0 {
				wait.Sleep(ctx, pause)
			}
		} else if all && sw.isSlow.Load() && sw.partitions.opt.Store == store.InFiles {
			sw.retestSlowFiles(ctx)
		}
		if all && sw.isTestWriteDue() {
			sw.testWrite(ctx)
		}
	}
}

// retestSlowFiles finds out whether a file store that has nothing to write is still slow. A node that has lost its partitions because of a
// slow store gets them back only when the store is fast again.
func (sw *StoreWriter) retestSlowFiles(ctx context.Context) {
	began := time.Now()
	works := sw.testWrite(ctx)
	sw.isSlow.Store(!works || time.Since(began) > slowWrite)
}

// isTestWriteDue reports whether it is time to measure the file store's Latency again, for the other nodes that use it to judge this one's
// health.
func (sw *StoreWriter) isTestWriteDue() bool {
	hasPeers := len(sw.partitions.table.Load().Members) > 1
	return sw.partitions.opt.Store == store.InFiles && hasPeers && sw.diskTests.isDue(time.Now())
}

// testWrite syncs the files without changing an entity.
func (sw *StoreWriter) testWrite(ctx context.Context) (works bool) {
	began := time.Now()
	sw.writing.Store(&pendingWrite{began: began})
	_, err := sw.opt.Store.Save(ctx, 0, nil)
	sw.writing.Store(nil)

	sw.recordSyncLatency(began)
	if err != nil || time.Since(began) > slowWrite {
		sw.isSlow.Store(true)
	}
	return err == nil
}

func (sw *StoreWriter) recordSyncLatency(began time.Time) {
	now := time.Now()
	sw.latency.Store(int64(now.Sub(began)))
	sw.diskTests.measuredAt = now
	sw.diskTests.observe(now, now.Sub(began))
}

// ObservePeerLatency takes the Latency of another node. If all disks become slow together, this node's old measurement must not make that
// node look like the only slow one. A nil StoreWriter ignores it.
func (sw *StoreWriter) ObservePeerLatency(latency time.Duration) {
	if sw != nil {
		sw.diskTests.observe(time.Now(), latency)
	}
}

// Latency returns the time of the last small write to the files. For a database it is the time of the last test read, because only the
// route to it differs between nodes. A nil StoreWriter returns 0.
func (sw *StoreWriter) Latency() time.Duration {
	if sw == nil {
		return 0
	}
	return time.Duration(sw.latency.Load())
}

// Condition returns the health of this node's store, which decides whether the node loses its partitions (rule 10). Slow commits of a
// database do not count: only the nodes that write notice them, and any node that took over the partitions would write to the same slow
// database. A nil StoreWriter is healthy.
func (sw *StoreWriter) Condition() store.Condition {
	switch {
	case sw == nil:
	case sw.partitions.opt.Store == store.InDatabase:
		sw.mu.Lock()
		defer sw.mu.Unlock()
		return conditionAfter(cmp.Or(sw.writeError, sw.readError, sw.rightsError))
	case sw.partitions.StoreFailure() != nil:
		return conditionAfter(sw.partitions.StoreFailure())
	case sw.isSlow.Load() || sw.IsWriteOverdue():
		return store.Slow
	}
	return store.Healthy
}

// conditionAfter classifies a store's error, which may be nil.
func conditionAfter(err error) store.Condition {
	switch {
	case err == nil:
		return store.Healthy
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, errWriteStalled):
		return store.TimingOut
	}
	return store.Failing
}

var errWriteStalled = errors.New("a write takes longer")

func runEvery(ctx context.Context, d time.Duration, f func(context.Context)) {
	for range wait.Ticks(ctx, d) {
		f(ctx)
	}
}

// writeWithRetries retries the same batches until the store accepts or rejects them.
func (sw *StoreWriter) writeWithRetries(ctx context.Context, sealed []*sealedBatch) {
	bytes := 0
	for _, b := range sealed {
		bytes += b.byteSize()
	}

	write := &pendingWrite{began: sealed[0].takenAt, allowance: allowanceFor(sealed)}
	sw.writing.Store(write)
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	for pause := backoff.Min; ; pause = backoff.Next(pause) {
		err := sw.writeOnce(ctx, sealed)
		if err == nil {
			break
		}
		if ctx.Err() == nil {
			sw.setErrorAndUpdateHealth(&sw.writeError, err)
		}
		if !wait.Sleep(ctx, pause/2+sched.Jitter(pause)) {
			return
		}
	}

	if sw.partitions.opt.Store == store.InFiles && bytes <= smallWriteBytes {
		sw.recordSyncLatency(sealed[0].takenAt)
	}
	sw.isSlow.Store(write.exceeds(slowWrite))
	sw.writing.Store(nil)
	sw.setErrorAndUpdateHealth(&sw.writeError, nil)
}

// writeOnce gives batches to the store once. Unless it returns an error, it passes the results on to the partitions.
func (sw *StoreWriter) writeOnce(ctx context.Context, sealed []*sealedBatch) error {
	if err := sw.checkBeforeNewTerms(ctx, sealed); err != nil {
		return err
	}

	var withdrawn []*sealedBatch
	sent := make([]*sealedBatch, 0, len(sealed))
	batches := make([]store.Batch, 0, len(sealed))
	for _, b := range sealed {
		if b.isWithdrawn.Load() {
			withdrawn = append(withdrawn, b)
			continue
		}
		sent = append(sent, b)
		batches = append(batches, b.toStoreBatch())
	}

	ctx, cancel := context.WithTimeout(ctx, writeTimeout+allowanceFor(sealed))
	defer cancel()

	began := time.Now()
	refused, err := sw.opt.Store.Save(ctx, uint64(sw.partitions.table.Load().Cluster), batches)
	sw.metrics.recordOperation("write", began, err)
	if err != nil {
		return err
	}

	for _, b := range withdrawn {
		sw.partitions.handleWriteResult(b, nil) // its epoch is over, so this only makes room for the next batch
	}
	for _, b := range sent {
		refusal := refusalOf(b, refused)
		sw.partitions.handleWriteResult(b, refusal)
		sw.recordWriteResult(b, refusal)
	}

	sw.reportWrittenDamagedEntities(batches)
	return nil
}

func (sw *StoreWriter) serveReads(ctx context.Context) {
	for {
		r, chosen := sched.Select(ctx.Done(), sw.partitions.storeQueues.reads, nil)
		if chosen == sched.Stopped {
			return
		}

		err := sw.runRead(ctx, &r)
		r.partition.mu.Lock()
		r.done(err)
		r.partition.mu.Unlock()
	}
}

func (sw *StoreWriter) currentReadError() error {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	return sw.readError
}

func (sw *StoreWriter) runRead(ctx context.Context, r *readJob) error {
	err := sw.currentReadError()
	if err != nil {
		return err
	}

	try := func(wait time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		return r.run(ctx, sw.opt.Store)
	}

	began := time.Now()
	if err = try(readTimeout); errors.Is(err, context.DeadlineExceeded) && sw.testStore(ctx) {
		err = try(largeReadTimeout) // the store works, so the entity is large. Example: a room with a board of a million rows
	}

	sw.metrics.recordOperation("load", began, err)
	sw.ReportDamage(err)
	return err
}

// testStore reads from the store, so that an outage is known before a durable command runs into it. It reads one of the damaged entities,
// if there are any, to notice its repair.
func (sw *StoreWriter) testStore(outer context.Context) (works bool) {
	key := cmp.Or(sw.nextDamagedKey(), "probe")
	ctx, cancel := context.WithTimeout(outer, readTimeout)
	defer cancel()

	began := time.Now()
	_, err := sw.opt.Store.Load(ctx, shard.PartitionOf(key), key, 0)
	if sw.partitions.opt.Store == store.InDatabase {
		sw.latency.Store(int64(time.Since(began)))
	}

	if err == nil {
		sw.unmarkKeyAsDamaged(key)
	} else if damage, isDamaged := errors.AsType[*store.DamagedError](err); isDamaged {
		sw.partitions.repairInBackground(damage)
		err = nil
	}

	if outer.Err() == nil {
		sw.setErrorAndUpdateHealth(&sw.readError, err)
	}
	return err == nil
}

// setErrorAndUpdateHealth stores err in one of sw's error fields, such as writeError, and re-evaluates the store's health.
func (sw *StoreWriter) setErrorAndUpdateHealth(field *error, err error) {
	sw.mu.Lock()
	*field = err
	sw.mu.Unlock()
	sw.updateStoreHealth()
}

// updateStoreHealth decides whether the store is healthy, and logs when that changes.
func (sw *StoreWriter) updateStoreHealth() {
	sw.mu.Lock()
	defer sw.mu.Unlock()

	err := cmp.Or(sw.writeError, sw.readError, sw.rightsError)
	if disk, ok := sw.opt.Store.(interface{ Failure() error }); ok && err == nil {
		err = disk.Failure()
	}
	if write, limit := sw.writing.Load(), sw.stallLimit(); err == nil && write.exceeds(limit) {
		err = fmt.Errorf("%w than %v", errWriteStalled, (limit + write.allowance).Truncate(time.Second))
	}

	switch before := sw.partitions.StoreFailure(); {
	case before == nil && err != nil:
		sw.opt.Log.Error("the store does not work: games continue, changes wait in memory, durable commands are rejected", "err", err)
	case before != nil && err == nil:
		sw.opt.Log.Info("the store works again", "unsaved", sw.partitions.storeQueues.records.Load())
	case err == nil:
		return
	}
	sw.partitions.SetStoreFailure(err)
}

// stallLimit returns the time after which a small write counts as a failure. Files report their errors, and a sync on a busy disk can take
// seconds. A database that is unreachable just never responds.
func (sw *StoreWriter) stallLimit() time.Duration {
	if sw.partitions.opt.Store == store.InFiles {
		return writeTimeout
	}
	return slowWrite
}

// IsWriteOverdue reports whether the write in progress is slow for its size. It is false for a nil StoreWriter.
func (sw *StoreWriter) IsWriteOverdue() bool {
	return sw != nil && sw.writing.Load().exceeds(slowWrite)
}

func (sw *StoreWriter) currentWriteDuration() time.Duration {
	if write := sw.writing.Load(); write != nil {
		return time.Since(write.began)
	}
	return 0
}

// restorePartitions reads the partitions that have started from the store, and builds the entities that are needed. Example: a transfer
// that a power cut has interrupted must not wait until its sender logs in again.
func (sw *StoreWriter) restorePartitions(ctx context.Context) {
	pace := newRestorePace(sw.partitions.opt.Memory)
	began := time.Now()
	loggedAt := time.Now()
	entities := 0
	postponed := 0
	for partitionID := range sw.partitions.active {
		owner := sw.partitions.ownerStateIfRestoreDue(partitionID)
		if owner == nil || sw.currentReadError() != nil { // a full disk can still be read
			continue
		}

		alarms := map[string]Alarm{}
		followedTopics := map[string][]string{}
		scan, cancel := context.WithTimeout(ctx, scanTimeout)
		err := sw.opt.Store.Scan(scan, partitionID, func(r store.Record, damage error) error {
			sw.ReportDamage(damage)
			if damage != nil {
				if store.ValidKey(r.Key) && shard.PartitionOf(r.Key) == partitionID {
					alarms[r.Key] = unknownTimers
				}
				return nil
			}
			if !sw.opt.IsNeeded(r.Key, r.Sections) {
				if alarm := sw.opt.AlarmOf(r.Sections); alarm != 0 {
					alarms[r.Key] = alarm
				}
				return nil
			}
			if alarm, topics := sw.postpone(&r); alarm != 0 {
				followedTopics[r.Key] = topics
				alarms[r.Key] = alarm
				postponed++
				return nil
			}

			entities++
			bytes := r.Sections.Footprint()
			sw.partitions.addRestoredRecord(partitionID, owner, &r)
			sw.opt.Build(r.Key)
			return pace.wait(scan, bytes)
		})

		cancel()
		if err != nil {
			sw.opt.Log.Debug("a partition is not restored yet", "partition", partitionID, "err", err)
			continue
		}

		sw.partitions.finishRestore(partitionID, owner, alarms, followedTopics)
		if entities > 0 && sw.partitions.opt.Memory.Level() >= budget.Critical {
			wait.Sleep(ctx, restorePause)
		}
		if entities > 0 && time.Since(loggedAt) >= time.Second {
			loggedAt = time.Now()
			sw.opt.Log.Info("restoring entities from the store", "entities", entities, "percent", 100*int(partitionID)/shard.Partitions)
		}
	}

	if entities > 0 {
		sw.opt.Log.Info("entities are restored from the store", "entities", entities, "took", time.Since(began).Round(time.Millisecond))
	}
	if postponed > 0 {
		sw.opt.Log.Info("sessions and rooms stay in the store until they are needed, to save memory", "entities", postponed)
	}
}

func (sw *StoreWriter) postpone(r *store.Record) (alarm Alarm, followedTopics []string) {
	if sw.opt.Postpone == nil {
		return 0, nil
	}
	return sw.opt.Postpone(r.Key, r.Sections)
}

// restorePace limits how fast the scan of the store loads entities. The memory is measured only ten times a second.
type restorePace struct {
	entities       *limit.Limiter
	bytesPerSecond int
	bytes          int // loaded since the last pause
}

func newRestorePace(memory *budget.Budget) *restorePace {
	return &restorePace{entities: limit.NewLimiter(limit.PerSecond(restoreRate, 256)), bytesPerSecond: memory.Share(restoreShare)}
}

// wait is called after each entity.
func (p *restorePace) wait(ctx context.Context, bytes int) error {
	p.bytes += bytes
	if pause := time.Duration(p.bytes) * time.Second / time.Duration(p.bytesPerSecond); pause >= wait.Tick {
		p.bytes = 0
		wait.Sleep(ctx, min(pause, time.Second))
	}
	return p.entities.Wait(ctx)
}

// Problems returns what is wrong with the store, for operators. A nil StoreWriter has none.
func (sw *StoreWriter) Problems() (why []string) {
	if sw == nil {
		return nil
	}
	if err := sw.partitions.StoreFailure(); err != nil {
		unsaved := sw.partitions.storeQueues.records.Load()
		why = append(why, fmt.Sprintf("the store does not work, %d changed entities wait in memory: %v", unsaved, err))
	} else if sw.IsWriteOverdue() {
		why = append(why, fmt.Sprintf("the store is slow: a write takes longer than %v, and durable commands wait for it", slowWrite))
	}

	fenced := 0
	locked := 0
	for p := range sw.partitions.allLocked {
		if p.owner != nil && p.writes.isFenced {
			fenced++
		}
		if p.writes.isLocked {
			locked++
		}
	}

	if locked > 0 {
		why = append(why, fmt.Sprintf("the changes of %d partitions wait for rows that another transaction has locked: see pg_locks", locked))
	}
	if fenced > 0 {
		why = append(why, fmt.Sprintf("the database knows a newer owner of %d partitions: their changes wait in memory", fenced))
	}

	sw.mu.Lock()
	defer sw.mu.Unlock()

	if len(sw.damaged) > 0 {
		why = append(why, fmt.Sprintf("the stored state of at least %d entities is damaged, and they are refused; one is %s. "+
			"gamed backup names them all", len(sw.damaged), slices.Min(sw.damaged)))
	} else if files, ok := sw.opt.Store.(interface{ IsDamaged() bool }); ok && files.IsDamaged() {
		why = append(why, "a block of the store's files is damaged: see gamed store check")
	}

	if !sw.wentBack.IsZero() && time.Since(sw.wentBack) < reportFor {
		why = append(why, "the database went back and lost committed writes: entities in memory were written again, others may be old")
	}
	return why
}

// WriteWithoutDelay makes every change go to the store at once, from now on. Call it when the node begins to stop.
func (sw *StoreWriter) WriteWithoutDelay() {
	sw.partitions.storeQueues.isStopping.Store(true)
	for p := range sw.partitions.allLocked {
		p.scheduleStoreWrite(p.writes.urgency)
	}
}

// Flush waits until all changes are persisted. Run must still be running. The error reports how much was left when ctx was done.
func (sw *StoreWriter) Flush(ctx context.Context) error {
	sw.WriteWithoutDelay()
	if sw.partitions.opt.Store == store.InDatabase {
		// The regular check may come too late for a process that is about to exit. If the database is down, nothing more can be learned.
		_ = sw.checkDatabaseForLostWrites(ctx)
	}

	for sw.partitions.storeQueues.records.Load() > 0 {
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			why := cmp.Or(sw.partitions.StoreFailure(), errors.New("a replica node or a local worker does not respond"))
			return fmt.Errorf("%d changed entities are not in the store: %w", sw.partitions.storeQueues.records.Load(), why)
		}
	}
	return nil
}
