// Package files is a node's data directory. It has two things:
//
//	entities/  the partitions that the node holds, in Pebble: see [Store]
//	raft.db    the node's Raft log, in bbolt: see [Log]. It is a file of its own, so that a table never waits behind entities
//
// Only one process at a time can open a directory.
package files

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"gamed/internal/state"
	"gamed/internal/store"
)

// Store implements store.Files. Its keys are:
//
//	's' partition key  → the entity's state, as the state.Change that makes it; see changeMerger
//	'v' partition key  → its version. A list of entities reads only these, and they can name the entities of a damaged block
//	'z'                → the number of commits, see commitCounter
type Store struct {
	db   *pebble.DB
	disk *retryingFS

	counterPath string
	counterFile os.FileInfo // as it was opened; nil: it is not watched
	lastCheck   atomic.Pointer[directoryCheck]

	saving  sync.Mutex // guards what follows
	commits commitCounter
}

const (
	versionKeys = 'v'
	stateKeys   = 's'
)

var errFormat = fmt.Errorf("%w. Export it with that gamed, and import it into an empty directory", store.ErrFormat)

// Options configures Open.
type Options struct {
	ReadOnly  bool         // nothing is created or changed
	MustExist bool         // a directory that has lost its entities must not pass for a holder
	Log       *slog.Logger // nil: no log
	FS        vfs.FS       // nil: that of the machine
}

// Open opens the entities in a data directory, and creates it if needed.
func Open(dir string, opt Options) (*Store, error) {
	if _, err := os.Stat(filepath.Join(dir, "gamed.db")); err == nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, errFormat)
	}

	opt.FS = cmp.Or(opt.FS, vfs.Default)
	opt.Log = cmp.Or(opt.Log, slog.New(slog.DiscardHandler))
	s := &Store{disk: newRetryingFS(opt.FS), counterPath: filepath.Join(dir, "entities", "COMMITS")}
	options := &pebble.Options{FS: s.disk, ReadOnly: opt.ReadOnly, ErrorIfNotExists: opt.MustExist,
		Logger: logger{opt.Log}, Merger: changeMerger, FormatMajorVersion: pebble.FormatNewest,
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) { s.disk.isDamaged.Store(true) }}}
	options.FlushDelayDeleteRange = time.Second // otherwise an idle node would keep the space of partitions that have moved away
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10)

	// A bad page costs all entities in the blocks that it touches. The other levels inherit these sizes.
	options.Levels[0].BlockSize = 1 << 10
	options.Levels[0].IndexBlockSize = 16 << 10
	options.Levels[0].BlockSizeThreshold = 1 // percent. So a large room does not share its block with the entities before it

	// A show writes the same keys at every question. Most of these writes should meet in memory, and never reach a table.
	options.MemTableSize = 16 << 20
	options.CacheSize = 4 * int64(options.MemTableSize) // up to three memtables count against it
	var err error
	switch s.db, err = pebble.Open(filepath.Join(dir, "entities"), options); {
	case err == nil:
	case pebble.IsCorruptionError(err):
		return nil, fmt.Errorf("data directory %s: %w", dir, errDamaged)
	case strings.Contains(err.Error(), "merger name"): // Pebble has no type for this error
		return nil, fmt.Errorf("data directory %s: %w", dir, errFormat)
	default:
		return nil, fmt.Errorf("data directory %s cannot be opened (does it exist, and is its node stopped?): %w", dir, err)
	}

	if !opt.ReadOnly { // what is left can still be exported
		if s.commits, err = openCounter(s.db, opt.FS, s.counterPath); err != nil {
			return nil, errors.Join(fmt.Errorf("data directory %s: %w", dir, err), s.db.Close())
		}
		s.counterFile, _ = os.Stat(s.counterPath) // a simulated disk does not have it
	}

	s.disk.shouldRetry.Store(true)
	return s, nil
}

// Close implements store.Store. No other call may be running. If the disk fails, the files stay open until the process ends.
func (s *Store) Close() error {
	if err := s.disk.currentFailure(); err != nil {
		return err
	}
	err := s.checkFilesExist()
	if err == nil && s.commits.file != nil { // a bad page costs a few entities in a table, but everything behind it in Pebble's log
		err = s.db.Flush()
	}
	return errors.Join(err, s.commits.close(), s.db.Close())
}

// Failure returns why writes wait or fail, or nil.
func (s *Store) Failure() error { return cmp.Or(s.checkFilesExistCached(), s.disk.currentFailure()) }

// directoryCheck is a result of checkFilesExist.
type directoryCheck struct {
	at  time.Time
	err error
}

// checkFilesExist notices that the files were deleted. Writes to them still succeed, and end with the process.
func (s *Store) checkFilesExist() (failure error) {
	if s.counterFile == nil {
		return nil
	}
	if now, err := os.Stat(s.counterPath); errors.Is(err, os.ErrNotExist) || err == nil && !os.SameFile(now, s.counterFile) {
		failure = fmt.Errorf("the files in %s were deleted or replaced. When other nodes have taken over, start this one with an empty directory",
			filepath.Dir(s.counterPath))
	}
	s.lastCheck.Store(&directoryCheck{time.Now(), failure})
	return failure
}

// checkFilesExistCached is checkFilesExist, but its answer may be a second old. On a quiet node each system call makes Go's monitor thread
// poll fifty times.
func (s *Store) checkFilesExistCached() error {
	if last := s.lastCheck.Load(); last != nil && time.Since(last.at) < time.Second {
		return last.err
	}
	return s.checkFilesExist()
}

// IsDamaged reports whether a read or a compaction has found a damaged block since the last Clear.
func (s *Store) IsDamaged() bool { return s.disk.isDamaged.Load() }

// Clear deletes all entities. It removes the files without reading them, so it also gets rid of damaged blocks.
func (s *Store) Clear(ctx context.Context) error {
	s.saving.Lock()
	defer s.saving.Unlock()
	if err := s.db.Excise(ctx, pebble.KeyRange{Start: []byte{0}, End: []byte{0xff}}); err != nil {
		return err
	}
	s.disk.isDamaged.Store(false)
	empty := s.db.NewBatch()
	defer empty.Close()
	return s.commits.commitAndCount(empty) // the counter was deleted too
}

func appendKey(dst []byte, kind byte, partition uint16, entity string) []byte {
	return append(binary.BigEndian.AppendUint16(append(dst, kind), partition), entity...)
}

func keyOf(kind byte, partition uint16, entity string) []byte {
	return appendKey(make([]byte, 0, prefixSize+len(entity)+1), kind, partition, entity)
}

const prefixSize = 3

// forEachKey calls f for the keys of one kind and partition that sort after an entity, until it returns false.
func forEachKey(from pebble.Reader, kind byte, partition uint16, after string, f func(entity string, value []byte) bool) error {
	it, err := from.NewIter(&pebble.IterOptions{
		LowerBound: append(keyOf(kind, partition, after), 0),
		UpperBound: keyOf(kind, partition+1, ""),
	})
	if err != nil {
		return err
	}

	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil || !f(string(it.Key()[prefixSize:]), value) {
			return errors.Join(err, it.Close())
		}
	}
	return it.Close()
}

// Save implements store.Store. While the disk is full or fails, it waits, whatever ctx says: see Failure.
func (s *Store) Save(_ context.Context, _ uint64, batches []store.Batch) ([]store.Refusal, error) {
	s.saving.Lock()
	defer s.saving.Unlock()

	if err := s.checkFilesExistCached(); err != nil {
		return nil, err
	}

	chunks := splitBatches(batches)
	errs := make([]error, len(chunks))
	var wg sync.WaitGroup
	for i := 1; i < len(chunks); i++ {
		wg.Go(func() { // the sync of the first chunk covers this one, because it comes later in the same log
			out := s.db.NewBatch()
			defer out.Close()
			s.addWrites(out, chunks[i])
			errs[i] = out.Commit(pebble.NoSync)
		})
	}

	out := s.db.NewBatch()
	defer out.Close()

	s.addWrites(out, chunks[0])
	wg.Wait()
	if err := errors.Join(errs...); err != nil || out.Empty() && len(chunks) == 1 {
		return nil, err
	}
	return nil, errors.Join(s.commits.commitAndCount(out), s.checkFilesExist())
}

// writesPerChunk is the number of writes that are worth a goroutine.
const writesPerChunk = 256

// splitBatches cuts batches into at least one chunk. Pebble inserts keys on the goroutine that commits them, so one chunk uses one core.
func splitBatches(batches []store.Batch) (chunks [][]store.Batch) {
	from := 0
	writes := 0
	for i, b := range batches {
		if writes >= writesPerChunk {
			chunks = append(chunks, batches[from:i])
			from = i
			writes = 0
		}
		writes += len(b.Writes)
	}
	return append(chunks, batches[from:])
}

// addWrites adds the writes of batches to a Pebble batch. That has no index, so it takes everything without an error.
func (s *Store) addWrites(out *pebble.Batch, batches []store.Batch) {
	var key, value []byte
	for _, b := range batches {
		if b.Erase {
			s.erasePartition(out, b.Partition)
		}
		for _, w := range b.Writes {
			key = appendKey(key[:0], stateKeys, b.Partition, w.Key)
			value = state.AppendEdits(value[:0], w.Edits)
			switch {
			case !w.IsWhole:
				_ = out.Merge(key, value, nil)
			case len(w.Edits) > 0:
				_ = out.Set(key, value, nil)
			default:
				_ = out.Delete(key, nil)
			}
		}
	}

	for _, b := range batches { // the versions come last, because Pebble finds the position of a key faster if it is near the one before
		for _, w := range b.Writes {
			key = appendKey(key[:0], versionKeys, b.Partition, w.Key)
			if w.IsWhole && len(w.Edits) == 0 {
				_ = out.Delete(key, nil)
			} else {
				_ = out.Set(key, binary.AppendUvarint(binary.AppendUvarint(value[:0], w.Version.Term), w.Version.Count), nil)
			}
		}
	}
}

// erasePartition deletes a partition. A range that was deleted slows reads down until it is compacted, so an empty partition is left alone.
func (s *Store) erasePartition(out *pebble.Batch, partition uint16) {
	if first, err := s.List(context.Background(), partition, "", 1); err != nil || len(first) > 0 {
		_ = out.DeleteRange(keyOf(versionKeys, partition, ""), keyOf(versionKeys, partition+1, ""), nil)
		_ = out.DeleteRange(keyOf(stateKeys, partition, ""), keyOf(stateKeys, partition+1, ""), nil)
	}
}

func parseVersion(b []byte) (v store.Version) {
	var n int
	if v.Term, n = binary.Uvarint(b); n > 0 {
		v.Count, _ = binary.Uvarint(b[n:])
	}
	return v
}

// Load implements store.Store.
func (s *Store) Load(_ context.Context, partition uint16, key string, _ uint64) (store.Record, error) {
	snapshot := s.db.NewSnapshot()
	defer snapshot.Close()
	return loadRecord(snapshot, partition, key)
}

// withValue calls f with the value of a key. Pebble may report only at the end that it could not read the value.
func withValue(from pebble.Reader, key []byte, f func(value []byte) error) error {
	value, closer, err := from.Get(key)
	if err != nil {
		return err
	}
	err = f(value)
	return cmp.Or(closer.Close(), err)
}

// loadRecord reads an entity. If only its version is damaged, it gets the zero version.
func loadRecord(from pebble.Reader, partition uint16, key string) (store.Record, error) {
	r := store.Record{Key: key}
	versionErr := withValue(from, keyOf(versionKeys, partition, key), func(version []byte) error {
		r.Version = parseVersion(version)
		return nil
	})
	if errors.Is(versionErr, pebble.ErrNotFound) {
		return r, nil
	} else if versionErr != nil && !pebble.IsCorruptionError(versionErr) {
		return r, versionErr
	}

	r.Sections = state.Sections{}
	err := withValue(from, keyOf(stateKeys, partition, key), r.Sections.Apply)
	isMissing := errors.Is(err, pebble.ErrNotFound)
	if isMissing && versionErr != nil { // a new entity, whose version would be in a damaged block
		return r, nil
	}

	isLost := isMissing || pebble.IsCorruptionError(err) || errors.Is(err, state.ErrFormat)
	if _, isMarked := r.Sections[store.DamagedSection]; isMarked || isLost {
		return store.Record{Key: key}, &store.DamagedError{Key: key, IsMarked: isMarked}
	}
	return r, err
}

// Scan implements store.Store.
func (s *Store) Scan(ctx context.Context, partition uint16, f func(store.Record, error) error) error {
	now := snapshot{s.db.NewSnapshot()}
	defer now.Close()
	return now.Scan(ctx, partition, f)
}

type snapshot struct{ *pebble.Snapshot }

// Snapshot implements store.Store.
func (s *Store) Snapshot(context.Context) (store.Scanner, error) {
	return snapshot{s.db.NewSnapshot()}, nil
}

// Scan implements store.Scanner.
func (s snapshot) Scan(ctx context.Context, partition uint16, f func(store.Record, error) error) (err error) {
	last := ""
	listErr := forEachEntity(s, partition, "", func(e store.Entry) bool {
		var r store.Record
		if r, err = loadRecord(s, partition, e.Key); err == nil || errors.As(err, new(*store.DamagedError)) {
			err = errors.Join(f(r, err), ctx.Err())
		}
		last = e.Key
		return err == nil
	})
	if err == nil && pebble.IsCorruptionError(listErr) {
		rest := fmt.Sprintf("partition %d behind %q", partition, last)
		return f(store.Record{Key: rest}, &store.DamagedError{Key: rest})
	}
	return errors.Join(err, listErr)
}

// forEachEntity calls f for the entities behind a key, until it returns false. It finds them by their versions. Where those are damaged, it
// finds them by their states, and gives them the zero version.
func forEachEntity(from pebble.Reader, partition uint16, after string, f func(store.Entry) bool) error {
	wantsMore := true
	err := forEachKey(from, versionKeys, partition, after, func(key string, version []byte) bool {
		after = key
		wantsMore = f(store.Entry{Key: key, Version: parseVersion(version)})
		return wantsMore
	})
	if !wantsMore || !pebble.IsCorruptionError(err) {
		return err
	}
	return forEachKey(from, stateKeys, partition, after, func(key string, _ []byte) bool { return f(store.Entry{Key: key}) })
}

// List implements store.Files.
func (s *Store) List(_ context.Context, partition uint16, after string, limit int) (entries []store.Entry, err error) {
	err = forEachEntity(s.db, partition, after, func(e store.Entry) bool {
		entries = append(entries, e)
		return len(entries) < limit
	})
	return entries, err
}

// IsEmpty reports whether there is no entity.
func (s *Store) IsEmpty() (bool, error) {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{versionKeys}, UpperBound: []byte{versionKeys + 1}})
	if err != nil {
		return false, err
	}
	hasOne := it.First()
	return !hasOne, it.Close()
}

// logger passes Pebble's errors on.
type logger struct{ log *slog.Logger }

func (logger) Infof(string, ...any) {}

func (l logger) Errorf(format string, args ...any) {
	l.log.Warn("the storage engine reports a problem", "detail", string(bytes.TrimSpace(fmt.Appendf(nil, format, args...))))
}

// Fatalf must not return. Failures of the disk do not get here, see retryingFS.
func (l logger) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
