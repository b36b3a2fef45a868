package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// Bolt is a store in one file on the node's own disk. Each Save is one fsync, however many records it has.
type Bolt struct{ db *bolt.DB }

// BoltFile is the name of the file in the data directory.
const BoltFile = "gamed.db"

var (
	recordsBucket = []byte("records") // partition (2 bytes) and key → record, see encode
	asideBucket   = []byte("aside")   // partition, key and checksum → bytes of a damaged record
	metaBucket    = []byte("meta")
	formatKey     = []byte("format")
)

// boltFormat is the version of the file's format that this build writes. A file with a newer version is refused, because an older gamed
// could damage it.
const boltFormat = 1

// lockWait is how long OpenBolt waits for another process to close the file. After a restart, the old process may still be ending.
const lockWait = 3 * time.Second

// OpenBolt opens the file in dir. If the file or the directory does not exist, it is created.
func OpenBolt(dir string) (*Bolt, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	return openBolt(dir, false)
}

// ReadBolt opens the file in dir and never writes to it, so the disk may be full or read-only. Damaged records stay where they are.
func ReadBolt(dir string) (*Bolt, error) { return openBolt(dir, true) }

func openBolt(dir string, readOnly bool) (*Bolt, error) {
	path := filepath.Join(dir, BoltFile)
	var s *Bolt
	err := guard(func() error {
		db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: readOnly, Timeout: lockWait, FreelistType: bolt.FreelistMapType, NoFreelistSync: true})
		if err != nil {
			return err
		}
		s = &Bolt{db}
		if readOnly {
			return db.View(checkFormat)
		}
		return s.prepare()
	})
	switch {
	case err == nil:
		return s, nil
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("%s is in use by another process: each node needs a --data-dir of its own", path)
	}
	if s != nil {
		_ = s.db.Close() // the first error is the one to report
	}
	return nil, fmt.Errorf("open %s: %w", path, err)
}

// prepare creates the file's buckets and checks its format.
func (s *Bolt) prepare() error {
	return s.db.Update(func(tx *bolt.Tx) error {
		for _, name := range [][]byte{recordsBucket, asideBucket, metaBucket} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		if meta := tx.Bucket(metaBucket); meta.Get(formatKey) == nil {
			return meta.Put(formatKey, []byte{boltFormat})
		}
		return checkFormat(tx)
	})
}

func checkFormat(tx *bolt.Tx) error {
	meta := tx.Bucket(metaBucket)
	if meta == nil {
		return errors.New("no gamed has written to this file")
	}
	if b := meta.Get(formatKey); len(b) != 1 || b[0] > boltFormat {
		return fmt.Errorf("%w: the file has format %d and this gamed knows %d", ErrNewer, b, boltFormat)
	}
	return nil
}

// guard turns crashes because of a damaged file or disk into errors. The file is mapped into memory, so a page that cannot be read causes
// a fault. bbolt also panics when the content of a page makes no sense. Neither may stop the node, because players' states are in its
// memory.
func guard(f func() error) (err error) {
	old := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(old)
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the file is damaged or its disk fails: %v", cause)
		}
	}()
	return f()
}

func boltKey(part uint16, key string) []byte {
	return append(binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(key)), part), key...)
}

// recordHead is the length of the bytes before the state: term, count and checksum.
const recordHead = 24

func encode(r *Record) []byte {
	b := make([]byte, 0, recordHead+len(r.State))
	b = binary.BigEndian.AppendUint64(b, r.Term)
	b = binary.BigEndian.AppendUint64(b, r.Count)
	b = binary.BigEndian.AppendUint64(b, r.sum())
	return append(b, r.State...)
}

// decode decodes a record. Its State refers to the bytes of v and is valid as long as they are.
func decode(k, v []byte) (Record, error) {
	r := Record{Part: binary.BigEndian.Uint16(k), Key: string(k[2:])}
	if len(v) >= recordHead {
		r.Term, r.Count, r.State = binary.BigEndian.Uint64(v), binary.BigEndian.Uint64(v[8:]), v[recordHead:]
		if r.sum() == binary.BigEndian.Uint64(v[16:]) {
			return r, nil
		}
	}
	return Record{Part: r.Part, Key: r.Key}, &DamagedError{r.Part, r.Key, bytes.Clone(v)}
}

// Load implements Store.
func (s *Bolt) Load(_ context.Context, part uint16, key string) (r Record, err error) {
	k := boltKey(part, key)
	err = guard(func() error {
		return s.db.View(func(tx *bolt.Tx) error {
			v := tx.Bucket(recordsBucket).Get(k)
			if v == nil {
				return ErrNotFound
			}
			var err error
			r, err = decode(k, v)
			r.State = bytes.Clone(r.State)
			return err
		})
	})
	return r, s.keepAside(err)
}

// keepAside stores the bytes of a damaged record before the error is returned.
func (s *Bolt) keepAside(err error) error {
	var d *DamagedError
	if !errors.As(err, &d) {
		return err
	}
	failed := guard(func() error { return s.db.Update(func(tx *bolt.Tx) error { return putAside(tx, d) }) })
	if failed != nil {
		return fmt.Errorf("%w; they cannot be kept aside: %w", err, failed)
	}
	return err
}

func putAside(tx *bolt.Tx, d *DamagedError) error {
	k := append(boltKey(d.Part, d.Key), 0)
	return tx.Bucket(asideBucket).Put(binary.BigEndian.AppendUint64(k, (&Record{State: d.Raw}).sum()), d.Raw)
}

// Save implements Store.
func (s *Bolt) Save(_ context.Context, batch []Record) (late []Late, err error) {
	for i := range batch {
		if err := batch[i].Validate(); err != nil {
			return nil, err
		}
	}
	err = guard(func() error {
		return s.db.Update(func(tx *bolt.Tx) error {
			late = nil
			records := tx.Bucket(recordsBucket)
			for i := range batch {
				l, err := save(tx, records, &batch[i])
				if err != nil {
					return err
				}
				if l != nil {
					late = append(late, *l)
				}
			}
			return nil
		})
	})
	if err != nil {
		return nil, fmt.Errorf("write %d records to %s: %w", len(batch), s.db.Path(), err)
	}
	return late, nil
}

// save writes one record, unless the file has a newer one or a newer owner. Then it returns that as Late.
func save(tx *bolt.Tx, records *bolt.Bucket, r *Record) (*Late, error) {
	k := boltKey(r.Part, r.Key)
	for _, against := range [][]byte{k[:2], k} { // first the partition's own record, then the entity's
		v := records.Get(against)
		if v == nil {
			continue
		}
		old, err := decode(against, v)
		if d := (*DamagedError)(nil); errors.As(err, &d) {
			if err := putAside(tx, d); err != nil {
				return nil, err
			}
			continue
		}
		if isFence := len(against) == 2 && r.Key != ""; isFence && r.Term < old.Term || !isFence && r.Before(&old) {
			return &Late{*r, old.Term, old.Count}, nil
		}
		if old.Key == r.Key && r.State != nil && !old.Before(r) && bytes.Equal(old.State, r.State) {
			return nil, nil // after a restart a file gets most of its records again
		}
	}
	if r.State == nil {
		return nil, records.Delete(k)
	}
	return nil, records.Put(k, encode(r))
}

// Scan implements Store. It calls each outside a transaction, because a long read transaction keeps the file from reusing pages.
func (s *Bolt) Scan(ctx context.Context, part uint16, each func(r Record, err error) error) error {
	type found struct {
		Record
		err error
	}
	const atOnce = 1 << 20 // in bytes
	for from := boltKey(part, ""); from != nil; {
		var page []found
		err := guard(func() error {
			return s.db.View(func(tx *bolt.Tx) error {
				size := 0
				c := tx.Bucket(recordsBucket).Cursor()
				k, v := c.Seek(from)
				for ; len(k) >= 2 && binary.BigEndian.Uint16(k) == part; k, v = c.Next() {
					if size > atOnce {
						from = bytes.Clone(k)
						return nil
					}
					r, err := decode(k, v)
					r.State = bytes.Clone(r.State)
					page = append(page, found{r, err})
					size += len(k) + len(v)
				}
				from = nil
				return nil
			})
		})
		if err != nil {
			return err
		}
		for _, f := range page {
			if err := errors.Join(ctx.Err(), each(f.Record, s.keepAside(f.err))); err != nil {
				return err
			}
		}
	}
	return nil
}

// Aside implements Store.
func (s *Bolt) Aside(_ context.Context, each func(d *DamagedError) error) error {
	return guard(func() error {
		return s.db.View(func(tx *bolt.Tx) error {
			return tx.Bucket(asideBucket).ForEach(func(k, v []byte) error {
				return each(&DamagedError{binary.BigEndian.Uint16(k), string(k[2 : len(k)-9]), bytes.Clone(v)})
			})
		})
	})
}

// Close implements Store.
func (s *Bolt) Close() error { return s.db.Close() }
