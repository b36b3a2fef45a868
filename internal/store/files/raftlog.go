package files

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// Log is the file that persists a node's Raft log. It also records whether gamed store import has filled the data directory. The Raft log
// holds only a few partition tables, so it is stored as one value.
type Log struct {
	db       *bolt.DB
	isMarked atomic.Bool // Write has created the format marker
}

// Import describes the entities that gamed store import has put into a directory. A new cluster begins with them.
type Import struct {
	Digest uint64 // of all keys and states; 0: nothing was imported
	Term   uint64 // the highest term in their versions
}

var (
	bucket     = []byte("gamed")
	logKey     = []byte("log")
	importKey  = []byte("import")
	reserveKey = []byte("reserve")
)

// reservedBytes is the space that a new file preallocates, in bytes. bbolt never gives space back, so a full disk does not block the
// writing of new partition tables.
const reservedBytes = 1 << 20

// OpenLog opens the log of a data directory, and creates both if needed.
func OpenLog(dir string, readOnly bool) (l *Log, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { // bbolt panics on a corrupt page
		if r := recover(); r != nil {
			l = nil
			err = newDamagedLogError(dir, r)
		}
	}()

	if err := checkFormat(dir); err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}
	if !readOnly {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("data directory: %w", err)
		}
	}

	db, err := bolt.Open(filepath.Join(dir, "raft.db"), 0o600, &bolt.Options{Timeout: time.Second, ReadOnly: readOnly})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("data directory %s is in use by another process: give each node its own, or stop that node first", dir)
	case err != nil:
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}

	if err := verifyMetaPages(db); err != nil {
		return nil, errors.Join(newDamagedLogError(dir, err), db.Close())
	}

	l = &Log{db: db}
	if len(l.Read()) > 0 || readOnly {
		return l, nil
	}
	if err := errors.Join(l.put(reserveKey, make([]byte, reservedBytes)), l.put(reserveKey, nil), syncDir(dir)); err != nil {
		return nil, errors.Join(fmt.Errorf("data directory %s: %w", dir, err), db.Close())
	}
	return l, nil
}

func newDamagedLogError(dir string, cause any) error {
	return fmt.Errorf("data directory %s: raft.db is damaged (%v). If other nodes run, start this one with an empty directory. "+
		"Otherwise move raft.db away, and save the entities with gamed store export", dir, cause)
}

// verifyMetaPages checks both of bbolt's meta pages. If one is damaged, bbolt silently opens the state before the last write, and the node
// would forget a vote or a table. A power cut cannot tear such a page, because its content lies in one sector.
func verifyMetaPages(db *bolt.DB) error {
	const begin, checksumAt, end = 16, 72, 80 // offsets in a page
	f, err := os.Open(db.Path())
	if err != nil {
		return err
	}
	defer f.Close()

	for page := range 2 {
		var meta [end]byte
		if _, err := f.ReadAt(meta[:], int64(page*db.Info().PageSize)); err != nil {
			return err
		}

		hash := fnv.New64a()
		_, _ = hash.Write(meta[begin:checksumAt]) // never fails
		if hash.Sum64() != binary.NativeEndian.Uint64(meta[checksumAt:]) {
			return fmt.Errorf("page %d has a wrong checksum", page)
		}
	}
	return nil
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	_ = d.Sync() // unsupported and unnecessary on Windows
	return d.Close()
}

func (l *Log) get(key []byte) (value []byte) {
	_ = l.db.View(func(tx *bolt.Tx) error { // its only error is a closed file
		if b := tx.Bucket(bucket); b != nil {
			value = bytes.Clone(b.Get(key))
		}
		return nil
	})
	return value
}

func (l *Log) put(key, value []byte) error {
	return l.db.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(bucket)
		if err != nil {
			return err
		}
		return b.Put(key, value)
	})
}

// Read returns what Write has written last; empty if the directory is blank.
func (l *Log) Read() []byte { return l.get(logKey) }

// Write replaces the log, and returns when it is on disk.
//
// The first write also creates the directory's format marker, which makes older versions reject the directory. A node writes its log before
// it serves, but not while it cannot reach the majority of nodes. So a single node that was upgraded by mistake has no new marker yet, and
// can be downgraded to the version of its cluster.
func (l *Log) Write(log []byte) error {
	if !l.isMarked.Load() {
		if err := markFormat(filepath.Dir(l.db.Path())); err != nil {
			return err
		}
		l.isMarked.Store(true)
	}
	return l.put(logKey, log)
}

// Import returns what MarkImported has written.
func (l *Log) Import() Import {
	if b := l.get(importKey); len(b) == 16 {
		return Import{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
	}
	return Import{}
}

// MarkImported records an import, and clears the Raft log, so that the directory belongs to no cluster.
func (l *Log) MarkImported(i Import) error {
	if err := l.put(importKey, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, i.Digest), i.Term)); err != nil {
		return err
	}
	return l.Write(nil)
}

// Close closes the file.
func (l *Log) Close() error { return l.db.Close() }
