package files

import (
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"gamed/internal/store"
)

// commitCounter detects lost commits. Pebble mistakes corruption near the end of its log or MANIFEST for a torn write, and silently
// discards what follows.
//
//   - Each commit merges its number into one key, together with the previous number. So a commit missing in the middle is detected.
//   - Afterwards the number is also written to a file of its own, which may be behind, but never ahead. So a lost tail is detected.
type commitCounter struct {
	file  vfs.File
	count uint64

	mu        sync.Mutex  // guards what follows, and is held while the file is synced or closed
	syncTimer *time.Timer // nil: the file is synced, or closed
}

// counterSyncDelay is how long the counter's file may stay unsynced, so a power cut may undo its updates of this long. A sync with each
// commit would double the cost of commits.
const counterSyncDelay = 500 * time.Millisecond

var (
	counterKey = []byte{'z'}
	errDamaged = errors.New("its files are damaged. If other nodes have copies, empty the directory, and the node catches up from them. " +
		"Otherwise restore a backup, or save what is left with gamed store export")
)

// openCounter returns errDamaged if commits are lost.
func openCounter(db *pebble.DB, fs vfs.FS, name string) (*commitCounter, error) {
	c := &commitCounter{}
	err := withValue(db, counterKey, func(value []byte) error {
		change, ok := parseChange(value)
		c.count = change.version.Count
		if !ok || !change.isWhole {
			return errDamaged
		}
		return nil
	})

	switch {
	case pebble.IsCorruptionError(err):
		return nil, errDamaged
	case err != nil && !errors.Is(err, pebble.ErrNotFound):
		return nil, err
	}

	if c.file, err = fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified); err != nil {
		return nil, err
	}

	var recorded [8]byte
	switch _, err = c.file.ReadAt(recorded[:], 0); {
	case errors.Is(err, io.EOF):
		return c, nil
	case err == nil && binary.BigEndian.Uint64(recorded[:]) > c.count:
		err = errDamaged
	}

	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

// commitAndCount returns when a batch is on disk.
func (c *commitCounter) commitAndCount(b *pebble.Batch) error {
	value := append(appendChangeHeader(nil, c.count == 0, store.Version{Count: c.count}, store.Version{Count: c.count + 1}), noEdits...)
	if err := errors.Join(b.Merge(counterKey, value, nil), b.Commit(pebble.Sync)); err != nil {
		return err
	}

	c.count++
	_, _ = c.file.WriteAt(binary.BigEndian.AppendUint64(nil, c.count), 0) // after an error it is behind

	if c.mu.TryLock() { // otherwise a sync is running, and the next commit or the kernel's writeback syncs this write
		if c.syncTimer == nil {
			c.syncTimer = time.AfterFunc(counterSyncDelay, c.syncFile)
		}
		c.mu.Unlock()
	}
	return nil
}

func (c *commitCounter) syncFile() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.syncTimer != nil {
		c.syncTimer.Stop()
		c.syncTimer = nil
		_ = c.file.SyncData() // after an error it is behind
	}
}

// close does nothing for a nil counter.
func (c *commitCounter) close() error {
	if c == nil {
		return nil
	}
	c.syncFile()
	return c.file.Close()
}
