package files

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"gamed/internal/base/wait"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// A bad block stays in Pebble's files, whatever is written later, and stops their compaction. So damaged files are rewritten: what can be
// read goes into new ones, with a store.DamageMark for each entity that cannot. Package replica then gets those from other nodes.
//
//	entities.new/ is written and closed → entities/ becomes entities.damaged-TIME/ → entities.new/ becomes entities/

const (
	newSuffix        = ".new"
	incompleteMarker = "INCOMPLETE" // a file beside Pebble's, see IsIncomplete
	rewriteBatchSize = 4 << 20      // bytes
	readersTimeout   = 2 * time.Second
)

// Errors of Repair.
var (
	errInUse    = errors.New("the store's files cannot be repaired now: a backup or a scan is reading the files")
	errUnlisted = errors.New("damaged blocks hide entities whose names are not known. Restart the node, and it repairs its files")
)

// IsDamaged reports whether a read or a compaction has found a damaged block since the last repair.
func (s *Store) IsDamaged() bool { return s.disk.isDamaged.Load() }

// IsIncomplete implements store.Files.
func (s *Store) IsIncomplete() bool { return s.isIncomplete.Load() }

// MarkComplete implements store.Files.
func (s *Store) MarkComplete() error {
	s.saving.Lock()
	defer s.saving.Unlock()
	err := s.opt.FS.Remove(filepath.Join(s.dir, incompleteMarker)) // if a power cut brings it back, the disk is distrusted once more
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	s.isIncomplete.Store(false)
	return nil
}

// repairAtStart rewrites the files if they are damaged. openErr is the result of openAndCount.
func (s *Store) repairAtStart(openErr error) error {
	hasLost := errors.Is(openErr, errDamaged)
	switch {
	case hasLost && s.opt.MayLose:
	case openErr != nil:
		return openErr
	default:
		if isIntact, err := s.verifyAll(); isIntact && !s.IsDamaged() || err != nil {
			return err
		}
	}

	marked, err := s.writeNewFiles(context.Background(), hasLost, s.opt.MayLose)
	if errors.Is(err, errUnlisted) {
		return errDamaged
	} else if err != nil {
		return fmt.Errorf("its files are damaged, and cannot be rewritten: %w", err)
	}
	return s.switchToNewFiles(marked)
}

// HasIntactEntities reads all entities, and reports whether Repair would lose nothing. That is so if only Bloom filters are damaged.
func (s *Store) HasIntactEntities() bool {
	s.saving.Lock()
	defer s.saving.Unlock()
	if s.db == nil {
		return false
	}
	isIntact, err := s.verifyAll()
	return isIntact && err == nil
}

// verifyAll scans the entities' states and the index of their versions side by side. It reports whether each entity has a complete state of
// the version that the index names.
func (s *Store) verifyAll() (isIntact bool, err error) {
	states, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{stateKeys}, UpperBound: []byte{stateKeys + 1}})
	if err != nil {
		return false, err
	}
	index, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{versionKeys}, UpperBound: []byte{versionKeys + 1}})
	if err != nil {
		return false, errors.Join(err, states.Close())
	}

	hasState := states.First()
	hasEntry := index.First()
	for hasState && hasEntry && isSameEntity(states, index) {
		hasState = states.Next()
		hasEntry = index.Next()
	}

	if err = errors.Join(states.Close(), index.Close()); pebble.IsCorruptionError(err) {
		return false, nil
	}
	return !hasState && !hasEntry, err
}

func isSameEntity(states, index *pebble.Iterator) bool {
	value, stateErr := states.ValueAndErr()
	entry, indexErr := index.ValueAndErr()
	change, ok := parseChange(value)
	version, _ := cutVersion(entry)
	isReadable := stateErr == nil && indexErr == nil && ok && change.isWhole
	return isReadable && change.version == version && bytes.Equal(states.Key()[1:], index.Key()[1:])
}

// Repair rewrites damaged files, and returns how many entities it could not read. Writes block meanwhile. It changes nothing if it would
// lose entities whose keys are unreadable too: this node may be an in-sync replica, and would serve them as empty. Store.Failure then
// returns that error.
func (s *Store) Repair(ctx context.Context) (marked int, err error) {
	s.saving.Lock()
	defer s.saving.Unlock()
	if s.db == nil {
		return 0, s.Failure()
	}

	if marked, err = s.writeNewFiles(ctx, s.IsIncomplete(), false); errors.Is(err, errUnlisted) {
		s.unusable.Store(&err)
	}
	if err != nil {
		return 0, err
	}

	for deadline := time.Now().Add(readersTimeout); !s.reading.TryLock(); { // Lock would make all readers wait behind a backup
		if time.Now().After(deadline) || !wait.Sleep(ctx, time.Millisecond) {
			return 0, errors.Join(errInUse, s.opt.FS.RemoveAll(s.dir+newSuffix))
		}
	}
	defer s.reading.Unlock()

	if err = s.switchToNewFiles(marked); err != nil {
		err = errors.Join(fmt.Errorf("the repaired files cannot be opened. Restart the node: %w", err), s.closeEngine())
		s.unusable.Store(&err)
	}
	return marked, err
}

// writeNewFiles copies all readable entities into a new directory. s.db is nil if nothing can be read.
func (s *Store) writeNewFiles(ctx context.Context, isIncomplete, mayLose bool) (marked int, err error) {
	dir := s.dir + newSuffix
	if err = s.opt.FS.RemoveAll(dir); err != nil {
		return 0, err
	}

	db, err := s.openEngine(dir, Options{})
	if err != nil {
		return 0, err
	}

	for partition := uint16(0); s.db != nil && partition < shard.Partitions && err == nil; partition++ {
		var damaged int
		damaged, err = s.copyPartition(db, partition)
		marked += damaged
		if errors.Is(err, errUnlisted) && mayLose {
			isIncomplete = true
			err = nil
		}
		err = errors.Join(err, ctx.Err())
	}

	if err == nil && (isIncomplete || s.IsIncomplete()) {
		err = s.createSyncedFile(filepath.Join(dir, incompleteMarker))
	}
	if err == nil {
		err = errors.Join(db.Flush(), s.syncDirectory(dir))
	}
	if err = errors.Join(err, db.Close()); err != nil {
		return 0, errors.Join(err, s.opt.FS.RemoveAll(dir))
	}
	return marked, nil
}

// copyPartition returns errUnlisted if some of the partition's entities could not even be identified.
func (s *Store) copyPartition(to *pebble.DB, partition uint16) (marked int, err error) {
	out := to.NewBatch()
	defer out.Close()

	listErr := forEachEntity(s.db, partition, "", func(e store.Entry) bool {
		write := store.Write{Key: e.Key, Version: e.Version, IsWhole: true}
		if !e.IsDeleted {
			write, err = s.readAsWrite(partition, e.Key)
		}
		if err != nil {
			return false
		}
		if write.IsDamageMark() {
			marked++
		}

		s.addWrites(out, []store.Batch{{Partition: partition, Writes: []store.Write{write}}})
		if out.Len() > rewriteBatchSize {
			err = out.Commit(pebble.NoSync)
			out.Reset()
		}
		return err == nil
	})

	if err = errors.Join(err, out.Commit(pebble.NoSync)); err == nil && pebble.IsCorruptionError(listErr) {
		return marked, errUnlisted
	}
	return marked, errors.Join(err, listErr)
}

func (s *Store) readAsWrite(partition uint16, key string) (store.Write, error) {
	r, err := loadRecord(s.db, partition, key)
	if damage, isDamaged := errors.AsType[*store.DamagedError](err); isDamaged {
		return store.DamageMark(key, damage.Version), nil
	}
	return store.Write{Key: key, Version: r.Version, IsWhole: true, Edits: r.Sections.Change().Edits()}, err
}

func (s *Store) createSyncedFile(name string) error {
	f, err := s.opt.FS.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (s *Store) syncDirectory(name string) error {
	d, err := s.opt.FS.OpenDir(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func (s *Store) switchToNewFiles(marked int) error {
	_ = s.closeEngine() // the damage may show once more
	kept := s.dir + ".damaged-" + time.Now().UTC().Format("20060102-150405.000")
	if err := s.opt.FS.Rename(s.dir, kept); err != nil {
		return err
	}
	if err := s.finishInterruptedRepair(); err != nil {
		return err
	}

	s.disk.isDamaged.Store(false)
	if err := s.openAndCount(); err != nil {
		return err
	}

	s.opt.Log.Error("the data directory was damaged, and its files are rewritten. Missing data is fetched from other nodes. Check the disk",
		"unreadable_entities", marked, "lost_changes", s.IsIncomplete(), "old_files", kept)
	return nil
}

// finishInterruptedRepair renames entities.new/ to entities/, if a repair was interrupted after it had moved the damaged directory aside.
func (s *Store) finishInterruptedRepair() error {
	_, oldErr := s.opt.FS.Stat(s.dir)
	_, newErr := s.opt.FS.Stat(s.dir + newSuffix)
	if s.opt.ReadOnly || newErr != nil || !errors.Is(oldErr, os.ErrNotExist) {
		return nil
	}
	return errors.Join(s.opt.FS.Rename(s.dir+newSuffix, s.dir), s.syncDirectory(filepath.Dir(s.dir)))
}
