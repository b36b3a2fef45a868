// Package store saves entities outside memory: in a file on the node's disk, or in a database that all nodes share.
//
// A [Record] is the whole state of one entity. The node puts changed entities into a [Queue], which writes them in batches. It loads an
// entity when a message arrives for it and it is not in memory. The usual sequence of calls:
//
//	s, err := store.Open(ctx, "bolt", "/var/lib/gamed")
//	late, err := s.Save(ctx, []store.Record{{Part: 17, Key: "player/ann", Term: 812, Count: 5, State: b}})
//	r, err := s.Load(ctx, 17, "player/ann")
//
// Two rules prevent that a replaced owner destroys newer data. Example: a node is paused for a minute, another node takes over its
// partitions, then the paused node continues and writes its old states.
//   - Each record has the term of the owner that wrote it, and a count that grows with each change. An older record never replaces a
//     newer one.
//   - Each partition has a record of its own, with an empty key. After it has been written with term 9, the store refuses all records of
//     that partition with a smaller term. A new owner writes it before it loads or removes anything. So the old owner cannot even write
//     entities that the new owner has not touched yet.
//
// Every record has a checksum. A record whose checksum does not match is never returned. Its bytes are kept aside, so that nothing is
// lost.
package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
)

// Record is the state of one entity. If Key is empty, it is the record of the partition itself.
type Record struct {
	Part  uint16 // the partition that Key belongs to
	Key   string // "player/ann", "chat/lobby"; at most 255 bytes of ASCII
	Term  uint64 // term of the owner that wrote the record, below 2⁶³
	Count uint64 // grows with each change of the entity, below 2⁶³
	State []byte // nil: remove the record; empty: the entity has ended
}

// ClusterPart is not a partition. Records about the whole cluster are stored under this number.
const ClusterPart = 1<<12 - 1

// AnyNode stands in a partition's own record instead of the names of nodes. It means: every node that has this file has the whole
// partition. An import writes it.
const AnyNode = "*"

// Unreadable is the state of a record that stands for a damaged one in another file. No entity can be built from it.
const Unreadable = "\xc1"

// Before reports whether o is newer than r.
func (r *Record) Before(o *Record) bool {
	return r.Term < o.Term || r.Term == o.Term && r.Count < o.Count
}

// sum returns the record's checksum. It includes the key, so that a record in the place of another one is noticed.
func (r *Record) sum() uint64 {
	var d xxhash.Digest
	d.Reset()
	head := binary.BigEndian.AppendUint16(make([]byte, 0, 18), r.Part)
	head = binary.BigEndian.AppendUint64(head, r.Term)
	head = binary.BigEndian.AppendUint64(head, r.Count)
	_, _ = d.Write(head) // a Digest returns no errors
	_, _ = d.WriteString(r.Key)
	_, _ = d.Write(r.State)
	return d.Sum64()
}

// Late is a record that Save refused, because the store knows a newer owner or a newer state.
type Late struct {
	Record
	StoredTerm, StoredCount uint64 // of the record in the store that is newer
}

// Writer is the part of a Store that a Queue needs for writing.
type Writer interface {
	Save(ctx context.Context, batch []Record) ([]Late, error)
}

// Store stores records. Its methods are safe for concurrent use.
//
// The methods name the errors that concern a single record. Any other error means that the store cannot be reached, is full, or is
// damaged as a whole. The same call may work later. After such an error of Save, the batch may have been written or not. Save it again: a
// record that is already there counts as written.
type Store interface {
	// Load returns a record. The error is ErrNotFound, or a *DamagedError if the record's bytes are damaged.
	Load(ctx context.Context, part uint16, key string) (Record, error)
	// Save writes a batch as one transaction and returns when it is on disk. Late records are not written but returned. A batch must not
	// contain a key twice.
	Save(ctx context.Context, batch []Record) ([]Late, error)
	// Scan calls each for all records of a partition in the order of their keys, including the partition's own record. If a record is
	// damaged, err is a *DamagedError. The state is valid only during the call. Scan stops at the first error that each returns.
	Scan(ctx context.Context, part uint16, each func(r Record, err error) error) error
	// Aside calls each for all damaged records that were kept aside.
	Aside(ctx context.Context, each func(d *DamagedError) error) error
	Close() error
}

// ErrNotFound says that there is no such record.
var ErrNotFound = errors.New("store: no such record")

// ErrNewer says that a newer gamed has upgraded the store. An older gamed must not use it, because it could damage it.
var ErrNewer = errors.New("the store was upgraded by a newer gamed, use that")

// DamagedError says that a record's checksum does not match. The record's bytes are kept aside before the error is returned. They stay
// there even when the record is written again.
type DamagedError struct {
	Part uint16
	Key  string
	Raw  []byte // the damaged bytes
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("store: the record of %q in partition %d is damaged; its %d bytes are kept aside (see gamed store check)", e.Key, e.Part, len(e.Raw))
}

// MaxKey is the longest key, in bytes.
const MaxKey = 255

// Validate returns an error if a store cannot keep the record.
func (r *Record) Validate() error {
	isText := utf8.ValidString(r.Key) && !strings.Contains(r.Key, "\x00") // a database refuses the whole statement otherwise
	if !isText || len(r.Key) > MaxKey || r.Part > ClusterPart || r.Term >= 1<<63 || r.Count >= 1<<63 {
		return fmt.Errorf("store: record %.40q of partition %d, term %d, count %d is out of range", r.Key, r.Part, r.Term, r.Count)
	}
	return nil
}
