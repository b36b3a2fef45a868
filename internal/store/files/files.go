// Package files manages a node's data directory, which contains:
//
//	entities/  the partitions that the node holds, in Pebble: see [Store]
//	gamed.db   a marker that keeps older versions out: see [Log.Write]
//	raft.db    the node's Raft log, in bbolt: see [Log]. It is a file of its own, so that a table never waits behind entities
//
// After a repair it also has entities.damaged-TIME/, with the files as they were. Only one process at a time can open a directory.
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
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"gamed/internal/store"
	"gamed/internal/store/state"
)

// Store implements store.Files. Its keys are:
//
//	's' partition key  → the entity's state, encoded as a change that builds it from nothing; see storedChange
//	'v' partition key  → its version, see appendIndexEntry. List reads only these. They also name entities whose state is damaged
//	'z'                → the number of commits, see commitCounter
type Store struct {
	dir  string // directory of the entities
	opt  Options
	disk *retryingFS

	lastCheck    atomic.Pointer[directoryCheck]
	counterFile  atomic.Pointer[os.FileInfo] // as it was opened; nil: it is not watched
	isIncomplete atomic.Bool
	unusable     atomic.Pointer[error] // why Repair failed permanently

	saving  sync.Mutex   // held by writers, and guards commits
	reading sync.RWMutex // held by readers. Repair holds both locks when it replaces db
	db      *pebble.DB
	commits *commitCounter // nil: the store is read-only
}

const (
	versionKeys = 'v'
	stateKeys   = 's'
)

// Bounds of Options.CacheBytes.
const (
	minCacheBytes     = 4 << 20
	defaultCacheBytes = 64 << 20
	maxCacheBytes     = 256 << 20
)

// cacheSize returns the bytes of Pebble's block cache and memtables. The write-ahead logs grow as large as the memtables, so a size above
// the default needs a disk that is 64 times as large.
func cacheSize(wanted int, disk Space) int64 {
	limit := int(min(max(disk.Total/64, defaultCacheBytes), maxCacheBytes))
	return int64(min(max(cmp.Or(wanted, defaultCacheBytes), minCacheBytes), limit))
}

// Options configures Open.
type Options struct {
	ReadOnly  bool // nothing is created or changed
	MustExist bool // fail if entities/ is missing: such a directory must not pass for an in-sync replica
	// HasPeers means that other nodes have the same entities. Open then reads everything, and repairs damaged files as Repair does.
	HasPeers bool
	// MayLose means that no single disk is trusted (rule 8 of docs/how-it-works/architecture.md). With HasPeers, Open then also accepts
	// files that have lost data which it cannot identify. See IsIncomplete.
	MayLose bool
	// CacheBytes bounds the memory for recent writes and for blocks that were read. It is clamped to between 4 and 256 MiB; 0 means 64 MiB.
	CacheBytes int
	Log        *slog.Logger // nil: no log
	FS         vfs.FS       // nil: the real file system
}

// Open opens the entities in a data directory, and creates it if needed.
func Open(dir string, opt Options) (*Store, error) {
	if err := checkFormat(dir); err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}

	opt.FS = cmp.Or(opt.FS, vfs.Default)
	opt.Log = cmp.Or(opt.Log, slog.New(slog.DiscardHandler))
	s := &Store{dir: filepath.Join(dir, "entities"), opt: opt, disk: newRetryingFS(opt.FS)}
	err := s.finishInterruptedRepair()
	if err == nil {
		err = s.openAndCount()
	}
	if opt.HasPeers {
		err = s.repairAtStart(err)
	}

	if err != nil {
		return nil, errors.Join(fmt.Errorf("data directory %s: %w", dir, err), s.closeEngine())
	}

	if !opt.ReadOnly {
		removeAbandonedScratches(dir)
	}
	s.disk.shouldRetry.Store(true)
	return s, nil
}

func (s *Store) openEngine(dir string, opt Options) (*pebble.DB, error) {
	options := &pebble.Options{FS: s.disk, ReadOnly: opt.ReadOnly, ErrorIfNotExists: opt.MustExist,
		Logger: logger{s.opt.Log}, Merger: changeMerger, FormatMajorVersion: pebbleFormat,
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) { s.disk.isDamaged.Store(true) }}}
	options.FlushDelayDeleteRange = time.Second // otherwise an idle node would keep the space of partitions that have moved away
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10)

	// Blocks are small, because a bad disk page destroys all entities in the blocks that it touches. The other levels inherit these sizes.
	options.Levels[0].BlockSize = 1 << 10
	options.Levels[0].IndexBlockSize = 16 << 10
	options.Levels[0].BlockSizeThreshold = 1 // percent. So a large room does not share its block with the entities before it

	// A show writes the same keys at every question. Most of these writes should be merged in memory, and never reach an SSTable.
	options.CacheSize = cacheSize(s.opt.CacheBytes, MeasureSpace(filepath.Dir(s.dir)))
	options.MemTableSize = uint64(options.CacheSize / 4) //nolint:gosec // up to three memtables count against the cache
	switch db, err := pebble.Open(dir, options); {
	case err == nil:
		return db, nil
	case pebble.IsCorruptionError(err):
		return nil, errDamaged
	case otherFormat.MatchString(err.Error()):
		return nil, errFormat
	case opt.ReadOnly && s.hasCounterFile() && !isEnvironmentError(err): // such as a MANIFEST that names tables which are gone
		return nil, fmt.Errorf("%w. The cause: %w", errDamaged, err)
	default:
		return nil, fmt.Errorf("it cannot be opened (does it exist, and is its node stopped?): %w", err)
	}
}

// otherFormat matches Pebble's error about the files of another gamed; it has no type. Any other name of a merger is damage.
var otherFormat = regexp.MustCompile(`merger name from file "(gamed\.changes\.\d+|pebble\.concatenate)"`)

// isEnvironmentError reports whether files cannot be opened for a reason outside them, such as missing permissions or a lock.
func isEnvironmentError(err error) bool {
	errno, isErrno := errors.AsType[syscall.Errno](err)
	return isErrno && !errno.Is(os.ErrNotExist) || strings.Contains(err.Error(), "lock held")
}

func (s *Store) hasCounterFile() bool {
	_, err := s.opt.FS.Stat(s.counterPath())
	return err == nil
}

// checkWithoutWriting returns errDamaged if commits are lost, and leaves s.db open for reading then. A Pebble that may write would first
// delete the tables and logs that a damaged MANIFEST does not name. They may be the only ones that have these commits.
func (s *Store) checkWithoutWriting() (err error) {
	if s.db, err = s.openEngine(s.dir, Options{ReadOnly: true}); err != nil {
		return err
	}
	if s.commits, err = openCounter(s.db, s.opt.FS, s.counterPath()); err != nil {
		return err
	}
	return s.closeEngine()
}

// openAndCount opens the files. If only commits are lost, s.db is open although it returns errDamaged.
func (s *Store) openAndCount() (err error) {
	if !s.opt.ReadOnly && s.hasCounterFile() {
		if err = s.checkWithoutWriting(); err != nil {
			return err
		}
	}

	if s.db, err = s.openEngine(s.dir, s.opt); err != nil || s.opt.ReadOnly { // what is left can still be exported
		return err
	}
	if s.commits, err = openCounter(s.db, s.opt.FS, s.counterPath()); err != nil {
		return err
	}

	if info, err := os.Stat(s.counterPath()); err == nil { // a simulated disk does not have it
		s.counterFile.Store(&info)
	}
	_, err = s.opt.FS.Stat(filepath.Join(s.dir, incompleteMarker))
	s.isIncomplete.Store(err == nil)
	return nil
}

func (s *Store) counterPath() string { return filepath.Join(s.dir, "COMMITS") }

func (s *Store) closeEngine() (err error) {
	s.counterFile.Store(nil)
	if s.db != nil {
		err = errors.Join(s.commits.close(), s.db.Close())
	}
	s.db = nil
	s.commits = nil
	return err
}

// Close implements store.Store. No other call may be running. If the disk fails, the files stay open until the process exits.
func (s *Store) Close() error {
	if err := s.disk.currentFailure(); err != nil {
		return err
	}
	err := s.checkFilesExist()
	if err == nil && s.commits != nil { // a bad page loses a few entities in an SSTable, but all that follows it in Pebble's log
		err = s.db.Flush()
	}
	return errors.Join(err, s.closeEngine())
}

// Failure returns why writes wait or fail, or nil.
func (s *Store) Failure() error {
	if err := s.unusable.Load(); err != nil {
		return *err
	}
	return cmp.Or(s.checkFilesExistCached(), s.disk.currentFailure())
}

// beginRead locks s.reading, unless it returns an error.
func (s *Store) beginRead() error {
	s.reading.RLock()
	if s.db == nil {
		s.reading.RUnlock()
		return cmp.Or(s.Failure(), os.ErrClosed)
	}
	return nil
}

// directoryCheck is a result of checkFilesExist.
type directoryCheck struct {
	at  time.Time
	err error
}

// checkFilesExist detects that the files were deleted. Writes to them still succeed, but are lost when the process exits.
func (s *Store) checkFilesExist() (failure error) {
	opened := s.counterFile.Load()
	if opened == nil {
		return nil
	}

	now, err := os.Stat(s.counterPath())
	isGone := errors.Is(err, os.ErrNotExist) || err == nil && !os.SameFile(now, *opened)
	if isGone && opened == s.counterFile.Load() { // otherwise Repair has replaced them
		failure = fmt.Errorf("the files in %s were deleted or replaced. When other nodes have taken over, start this one with an empty directory",
			s.dir)
	}
	s.lastCheck.Store(&directoryCheck{time.Now(), failure})
	return failure
}

// checkFilesExistCached is checkFilesExist, but caches the result for a second. On a quiet node each system call makes Go's monitor thread
// poll fifty times.
func (s *Store) checkFilesExistCached() error {
	if last := s.lastCheck.Load(); last != nil && time.Since(last.at) < time.Second {
		return last.err
	}
	return s.checkFilesExist()
}

func appendKey(dst []byte, kind byte, partition uint16, entity string) []byte {
	return append(binary.BigEndian.AppendUint16(append(dst, kind), partition), entity...)
}

func keyOf(kind byte, partition uint16, entity string) []byte {
	return appendKey(make([]byte, 0, prefixSize+len(entity)+1), kind, partition, entity)
}

const prefixSize = 3

func partitionBounds(kind byte, partition uint16) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: keyOf(kind, partition, ""), UpperBound: keyOf(kind, partition+1, "")}
}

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

// Save implements store.Store. Without batches it only syncs, to test the disk. While the disk is full or fails, it blocks and ignores ctx:
// see Failure.
func (s *Store) Save(_ context.Context, _ uint64, batches []store.Batch) ([]store.Refusal, error) {
	s.saving.Lock()
	defer s.saving.Unlock()

	if s.db == nil {
		return nil, cmp.Or(s.Failure(), os.ErrClosed)
	}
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
	if err := errors.Join(errs...); err != nil || out.Empty() && len(chunks) == 1 && len(batches) > 0 {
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

// addWrites adds the writes of batches to a Pebble batch. It ignores errors, because only an indexed Pebble batch can return one.
func (s *Store) addWrites(out *pebble.Batch, batches []store.Batch) {
	var key, value []byte
	for _, b := range batches {
		if b.Erase {
			s.erasePartition(out, b.Partition)
		}
		for i := range b.Writes {
			w := &b.Writes[i]
			if w.IsDamageMark() && !b.Erase {
				w = w.Keeping(store.Readable(loadRecord(s.db, b.Partition, w.Key)))
			}

			key = appendKey(key[:0], stateKeys, b.Partition, w.Key)
			value = state.AppendEdits(appendChangeHeader(value[:0], w.IsWhole, w.Follows, w.Version), w.Edits)
			if w.IsWhole {
				_ = out.Set(key, value, nil)
			} else {
				_ = out.Merge(key, value, nil)
			}
		}
	}

	now := time.Now()
	for _, b := range batches { // the versions come last, because Pebble finds the position of a key faster if it is near the one before
		for i := range b.Writes {
			key = appendKey(key[:0], versionKeys, b.Partition, b.Writes[i].Key)
			value = appendIndexEntry(value[:0], &b.Writes[i], now)
			_ = out.Set(key, value, nil)
		}
	}
}

// What may follow the version in an index entry.
const (
	deletedTag = 'd' // and then the time of the deletion, in Unix seconds
	damagedTag = '!'
)

// appendIndexEntry appends the value under an entity's version key.
func appendIndexEntry(b []byte, w *store.Write, now time.Time) []byte {
	b = appendVersion(b, w.Version)
	switch {
	case w.IsDeletion():
		return binary.AppendVarint(append(b, deletedTag), now.Unix())
	case w.IsDamageMark():
		return append(b, damagedTag)
	}
	return b
}

func parseIndexEntry(key string, b []byte) (e store.Entry, deletedAt time.Time) {
	e.Key = key
	if e.Version, b = cutVersion(b); len(b) == 0 {
		return e, deletedAt
	}

	seconds, _ := binary.Varint(b[1:])
	e.IsDeleted = b[0] == deletedTag
	e.IsDamaged = b[0] == damagedTag
	return e, time.Unix(seconds, 0)
}

// ExpireTombstones implements store.Files.
func (s *Store) ExpireTombstones(_ context.Context, partition uint16, before time.Time) error {
	s.saving.Lock()
	defer s.saving.Unlock()
	if s.db == nil {
		return cmp.Or(s.Failure(), os.ErrClosed)
	}

	out := s.db.NewBatch()
	defer out.Close()
	err := forEachKey(s.db, versionKeys, partition, "", func(key string, value []byte) bool {
		if e, deletedAt := parseIndexEntry(key, value); e.IsDeleted && deletedAt.Before(before) {
			_ = out.Delete(keyOf(stateKeys, partition, key), nil)
			_ = out.Delete(keyOf(versionKeys, partition, key), nil)
		}
		return true
	})
	if err != nil || out.Empty() {
		return err
	}
	return s.commits.commitAndCount(out)
}

// erasePartition deletes a partition. A range that was deleted slows reads down until it is compacted, so an empty partition is left alone.
func (s *Store) erasePartition(out *pebble.Batch, partition uint16) {
	if first, err := listEntities(s.db, partition, "", 1); err != nil || len(first) > 0 {
		_ = out.DeleteRange(keyOf(versionKeys, partition, ""), keyOf(versionKeys, partition+1, ""), nil)
		_ = out.DeleteRange(keyOf(stateKeys, partition, ""), keyOf(stateKeys, partition+1, ""), nil)
	}
}

// Load implements store.Store.
func (s *Store) Load(_ context.Context, partition uint16, key string, _ uint64) (store.Record, error) {
	if err := s.beginRead(); err != nil {
		return store.Record{Key: key}, err
	}
	defer s.reading.RUnlock()

	snapshot := s.db.NewSnapshot()
	defer snapshot.Close()
	return loadRecord(snapshot, partition, key)
}

// withValue calls f with the value of a key. Pebble may report only at the end that it could not read the value, so f may run twice.
func withValue(from pebble.Reader, key []byte, f func(value []byte) error) error {
	value, closer, err := from.Get(key)
	if pebble.IsCorruptionError(err) {
		return withUnfilteredValue(from, key, f)
	}
	if err != nil {
		return err
	}
	err = f(value)
	closeErr := closer.Close()
	if pebble.IsCorruptionError(closeErr) {
		return withUnfilteredValue(from, key, f)
	}
	return cmp.Or(closeErr, err)
}

// withUnfilteredValue is withValue without the Bloom filters. They hold no data, so damage to one must not make a key unreadable.
func withUnfilteredValue(from pebble.Reader, key []byte, f func(value []byte) error) error {
	it, err := from.NewIter(&pebble.IterOptions{LowerBound: key, UpperBound: append(bytes.Clone(key), 0)})
	if err != nil {
		return err
	}
	if !it.First() {
		return cmp.Or(it.Close(), pebble.ErrNotFound)
	}

	value, err := it.ValueAndErr()
	if err == nil {
		err = f(value)
	}
	return cmp.Or(it.Close(), err)
}

// loadRecord reads an entity. It is damaged if its state cannot be read, or is not of the version that the index names.
func loadRecord(from pebble.Reader, partition uint16, key string) (store.Record, error) {
	var indexed store.Entry
	indexErr := withValue(from, keyOf(versionKeys, partition, key), func(value []byte) error {
		indexed, _ = parseIndexEntry(key, value)
		return nil
	})
	if errors.Is(indexErr, pebble.ErrNotFound) {
		return store.Record{Key: key}, nil
	} else if indexErr != nil && !pebble.IsCorruptionError(indexErr) {
		return store.Record{Key: key}, indexErr
	}

	r := store.Record{Key: key}
	err := withValue(from, keyOf(stateKeys, partition, key), func(value []byte) error { return decodeState(&r, value) })
	isMissing := errors.Is(err, pebble.ErrNotFound)
	if isMissing && indexErr != nil { // a new entity, whose version would be in a damaged block
		return r, nil
	}

	isUnreadable := isMissing || pebble.IsCorruptionError(err) || errors.Is(err, state.ErrFormat)
	isStale := err == nil && indexErr == nil && r.Version != indexed.Version
	damage := r.Damage()
	switch {
	case damage != nil:
	case isUnreadable:
		damage = &store.DamagedError{Key: key}
	case isStale:
		damage = &store.DamagedError{Key: key, Outdated: r}
	default:
		return r, err
	}
	damage.Version = indexed.Version
	return store.Record{Key: key}, damage
}

// decodeState returns state.ErrFormat unless the value is a whole state.
func decodeState(r *store.Record, value []byte) error {
	change, ok := parseChange(value)
	if !ok || !change.isWhole {
		return state.ErrFormat
	}
	r.Version = change.version
	r.Sections = state.Sections{}
	return r.Sections.Apply(change.edits)
}

// LoadIntact implements store.Files.
func (s *Store) LoadIntact(_ context.Context, partition uint16, keys []string, maxBytes int) (found []store.Record, err error) {
	if err := s.beginRead(); err != nil {
		return nil, err
	}
	defer s.reading.RUnlock()

	states, err := s.db.NewIter(partitionBounds(stateKeys, partition))
	if err != nil {
		return nil, err
	}
	defer states.Close() // what it fails to read is left out

	versions, err := states.Clone(pebble.CloneOptions{IterOptions: partitionBounds(versionKeys, partition)})
	if err != nil {
		return nil, err
	}
	defer versions.Close()

	for i := 0; i < len(keys) && maxBytes > 0; i++ {
		key := keyOf(versionKeys, partition, keys[i])
		if !versions.SeekGE(key) || !bytes.Equal(versions.Key(), key) {
			continue
		}
		value, err := versions.ValueAndErr()
		if err != nil {
			continue
		}

		entry, _ := parseIndexEntry(keys[i], value)
		if key = keyOf(stateKeys, partition, keys[i]); !states.SeekGE(key) || !bytes.Equal(states.Key(), key) {
			continue
		}
		if r, isIntact := decodeIntactRecord(states, entry); isIntact && len(r.Sections) > 0 {
			found = append(found, r)
			maxBytes -= len(states.Value())
		}
	}
	return found, nil
}

// Scan implements store.Store.
func (s *Store) Scan(ctx context.Context, partition uint16, f func(store.Record, error) error) error {
	now, err := s.Snapshot(ctx)
	if err != nil {
		return err
	}
	defer now.Close()
	return now.Scan(ctx, partition, f)
}

type snapshot struct {
	*pebble.Snapshot
	store *Store
}

// Snapshot implements store.Store. Repair waits until it is closed.
func (s *Store) Snapshot(context.Context) (store.Scanner, error) {
	if err := s.beginRead(); err != nil {
		return nil, err
	}
	return snapshot{s.db.NewSnapshot(), s}, nil
}

// Close implements store.Scanner.
func (s snapshot) Close() error {
	defer s.store.reading.RUnlock()
	return s.Snapshot.Close()
}

// Scan implements store.Scanner.
func (s snapshot) Scan(ctx context.Context, partition uint16, f func(store.Record, error) error) (err error) {
	states, err := s.NewIter(partitionBounds(stateKeys, partition))
	if err != nil {
		return err
	}
	defer states.Close() // whatever it fails to read goes to loadRecord, which reports the error

	last := ""
	listErr := forEachEntity(s, partition, "", func(e store.Entry) bool {
		last = e.Key
		if e.IsDeleted {
			return true
		}

		r, isIntact := seekIntactRecord(states, partition, e)
		if !isIntact {
			r, err = loadRecord(s, partition, e.Key)
		}
		if err == nil && len(r.Sections) > 0 || errors.As(err, new(*store.DamagedError)) {
			err = errors.Join(f(r, err), ctx.Err())
		}
		return err == nil
	})
	if err == nil && pebble.IsCorruptionError(listErr) {
		rest := fmt.Sprintf("partition %d behind %q", partition, last)
		return f(store.Record{Key: rest}, &store.DamagedError{Key: rest})
	}
	return errors.Join(err, listErr)
}

// seekIntactRecord reads the entity of an index entry. For keys in ascending order, it is faster than loadRecord.
func seekIntactRecord(states *pebble.Iterator, partition uint16, e store.Entry) (r store.Record, isIntact bool) {
	key := keyOf(stateKeys, partition, e.Key)
	if !states.SeekPrefixGE(key) { // the prefix is the whole key. With SeekGE, a scrub would miss a damaged Bloom filter
		return store.Record{Key: e.Key}, false
	}
	return decodeIntactRecord(states, e)
}

// decodeIntactRecord decodes the state at the iterator's position, and checks it against its index entry.
func decodeIntactRecord(states *pebble.Iterator, e store.Entry) (r store.Record, isIntact bool) {
	r.Key = e.Key
	value, err := states.ValueAndErr()
	if err != nil || decodeState(&r, value) != nil {
		return r, false
	}
	_, isMarked := r.Sections[state.DamagedSection]
	return r, r.Version == e.Version && !isMarked
}

// forEachEntity calls f for the entities after a key, until f returns false. It iterates over the version index ('v' keys). If that is
// damaged, it continues with the entities' states ('s' keys).
func forEachEntity(from pebble.Reader, partition uint16, after string, f func(store.Entry) bool) error {
	wantsMore := true
	err := forEachKey(from, versionKeys, partition, after, func(key string, value []byte) bool {
		after = key
		e, _ := parseIndexEntry(key, value)
		wantsMore = f(e)
		return wantsMore
	})
	if !wantsMore || !pebble.IsCorruptionError(err) {
		return err
	}

	return forEachKey(from, stateKeys, partition, after, func(key string, value []byte) bool {
		change, ok := parseChange(value)
		isWhole := ok && change.isWhole
		return f(store.Entry{Key: key, Version: change.version, IsDeleted: isWhole && bytes.Equal(change.edits, noEdits), IsDamaged: !isWhole})
	})
}

// List implements store.Files.
func (s *Store) List(_ context.Context, partition uint16, after string, limit int) ([]store.Entry, error) {
	if err := s.beginRead(); err != nil {
		return nil, err
	}
	defer s.reading.RUnlock()
	return listEntities(s.db, partition, after, limit)
}

func listEntities(from pebble.Reader, partition uint16, after string, limit int) (entries []store.Entry, err error) {
	err = forEachEntity(from, partition, after, func(e store.Entry) bool {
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
