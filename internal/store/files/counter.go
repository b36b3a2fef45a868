package files

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// commitCounter notices lost commits. Pebble takes damage near the end of its log for a write that a crash has torn, and silently goes on
// from the state before. So each commit contains its number, and afterwards the number is also written to a file of its own. That file is
// not synced: it may be behind, but never ahead.
type commitCounter struct {
	file  vfs.File // nil: the store is read-only
	count uint64
}

var (
	counterKey = []byte{'z'}
	errDamaged = errors.New("its files are damaged. If other nodes have copies, empty the directory, and the node is filled again. " +
		"Otherwise restore a backup, or save what is left with gamed store export")
)

func openCounter(db *pebble.DB, fs vfs.FS, name string) (c commitCounter, err error) {
	if value, closer, err := db.Get(counterKey); err == nil {
		c.count, _ = binary.Uvarint(value)
		_ = closer.Close() // it only frees memory
	}
	if c.file, err = fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified); err != nil {
		return c, err
	}

	var recorded [8]byte
	switch _, err = c.file.ReadAt(recorded[:], 0); {
	case errors.Is(err, io.EOF):
		return c, nil
	case err == nil && binary.BigEndian.Uint64(recorded[:]) > c.count:
		err = errDamaged
	}

	if err != nil {
		return c, errors.Join(err, c.close())
	}
	return c, nil
}

// commitAndCount returns when a batch is on disk.
func (c *commitCounter) commitAndCount(b *pebble.Batch) error {
	if err := errors.Join(b.Set(counterKey, binary.AppendUvarint(nil, c.count+1), nil), b.Commit(pebble.Sync)); err != nil {
		return err
	}
	c.count++
	_, _ = c.file.WriteAt(binary.BigEndian.AppendUint64(nil, c.count), 0) // after an error it is behind
	return nil
}

func (c *commitCounter) close() error {
	if c.file == nil {
		return nil
	}
	return c.file.Close()
}
