package files

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Scratch is a temporary map from the keys of entities to small values. It is on disk, so it needs the same memory for any number of keys.
// It is not safe for concurrent use.
type Scratch struct {
	db  *pebble.DB
	dir string
}

const (
	scratchCacheBytes = 16 << 20
	scratchPrefix     = "gamed-import-"
)

// MakeScratchDir creates a directory for OpenScratch in parent. It first deletes those that killed processes have left there.
func MakeScratchDir(parent string) (dir string, err error) {
	removeAbandonedScratches(parent)
	return os.MkdirTemp(parent, scratchPrefix)
}

// removeAbandonedScratches deletes the maps in parent whose lock nobody holds. It ignores errors, because the next call tries again.
func removeAbandonedScratches(parent string) {
	entries, _ := os.ReadDir(parent)
	for _, entry := range entries {
		if !entry.IsDir() || !strings.HasPrefix(entry.Name(), scratchPrefix) {
			continue
		}

		dir := filepath.Join(parent, entry.Name())
		if contents, _ := os.ReadDir(dir); len(contents) <= 1 { // its process may be about to take the lock
			continue
		}
		if lock, err := pebble.LockDirectory(dir, vfs.Default); err == nil {
			_ = lock.Close()
			_ = os.RemoveAll(dir)
		}
	}
}

// OpenScratch creates an empty map in dir, which Close deletes with all its contents. If dir is "", the map is in memory.
func OpenScratch(dir string) (*Scratch, error) {
	options := &pebble.Options{DisableWAL: true, ErrorIfExists: true, CacheSize: scratchCacheBytes, MemTableSize: scratchCacheBytes / 4,
		Logger: logger{slog.New(slog.DiscardHandler)}, FormatMajorVersion: pebbleFormat}
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	if dir == "" {
		options.FS = vfs.NewMem()
	}

	db, err := pebble.Open(dir, options)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return &Scratch{db: db, dir: dir}, nil
}

// Get returns the value of an entity, or nil. The partition is a part of the key, because exports are sorted by it.
func (s *Scratch) Get(partition uint16, key string) (value []byte, err error) {
	err = withValue(s.db, keyOf(versionKeys, partition, key), func(found []byte) error {
		value = bytes.Clone(found)
		return nil
	})
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	return value, err
}

// Set stores the value of an entity.
func (s *Scratch) Set(partition uint16, key string, value []byte) error {
	return s.db.Set(keyOf(versionKeys, partition, key), value, pebble.NoSync)
}

// Close deletes the map.
func (s *Scratch) Close() error { return errors.Join(s.db.Close(), os.RemoveAll(s.dir)) }
