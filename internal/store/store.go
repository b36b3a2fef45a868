// Package store defines the interface to persistent storage for entities: a node's own files (package files), or a database that all nodes
// share (package postgres). Package replica decides what is written, and when.
//
// A store gets only the sections of an entity that have changed, so the cost of a write is proportional to the change:
//
//	write := store.Write{Key: "player/ann", Version: v, Edits: change.Edits()}
//	refused, err := s.Save(ctx, cluster, []store.Batch{{Partition: 17, Term: 812, Serial: 1, Writes: []store.Write{write}}})
//	r, err := s.Load(ctx, 17, "player/ann", 812)
//
// Files belong to one node, and accept whatever it writes. A database is shared, so it must fence off stale writers: see [Database].
package store

import (
	"context"
	"errors"
	"strings"
	"time"

	"gamed/internal/store/state"
)

// Kind specifies where a cluster persists its entities.
type Kind string

// The kinds of store.
const (
	InMemory   Kind = "" // there is no store
	InFiles    Kind = "files"
	InDatabase Kind = "a database"
)

// Condition is the health of a node's store.
type Condition uint8

// The conditions, from the best to the worst.
const (
	Healthy   Condition = iota
	Slow                // writes succeed, but durable calls wait more than a second for them
	TimingOut           // operations time out, and durable calls are rejected. The cause may be an overloaded node
	Failing             // operations return errors, and durable calls are rejected
)

// Version identifies one state of an entity, or its deletion. Between running nodes, versions are only equal or different: a higher one may
// be a change that was never acknowledged. Which is higher matters only when a partition that no node has in memory is reloaded from the
// replicas' files. The zero version equals no other.
type Version struct {
	Term  uint64 // the term in which the node that made the change became the partition's owner
	Count uint64 // the number of the change among those of that owner and partition
}

// IsZero reports whether v is the zero version.
func (v Version) IsZero() bool { return v == Version{} }

// Before reports whether v is lower than other.
func (v Version) Before(other Version) bool {
	return v.Term < other.Term || v.Term == other.Term && v.Count < other.Count
}

// Record is the stored state of one entity.
type Record struct {
	Key      string  // "player/ann", "chat/lobby"; ASCII without NUL
	Version  Version // a database keeps no versions, and returns zero
	Sections state.Sections
}

// Entry names an entity and its version.
type Entry struct {
	Key       string
	Version   Version // zero: it is not known
	IsDeleted bool    // only a tombstone is left, see TombstoneTTL
	IsDamaged bool    // the files have state.DamagedSection in place of the state
}

// TombstoneTTL is how long a file store retains a tombstone, the version of a deletion. Without tombstones, a disk that has missed the
// deletion would resurrect the entity when its partition is reloaded from the replicas' files.
const TombstoneTTL = 14 * 24 * time.Hour

// Write changes one entity.
type Write struct {
	Key     string
	Version Version
	Follows Version      // file store, unless IsWhole: the version that Edits apply to. A mismatch damages the entity
	IsWhole bool         // the sections that Edits does not set are deleted. Without edits, the entity is deleted
	Edits   []state.Edit // at most one for each section; they set or delete, and do not extend
}

// Batch is the next writes of one partition, each key at most once.
type Batch struct {
	Partition uint16
	Writes    []Write

	Erase bool // file store only: delete the whole partition first

	Term   uint64 // database: the partition's term. A batch without writes only raises it
	Serial uint64 // database: larger than that of the owner's earlier batches
	After  uint64 // database: the Serial of the batch that this one must follow; 0: it may follow any
}

// Refusal identifies a batch that a database rejected.
type Refusal struct {
	Partition uint16
	Reason    Reason
}

// Reason explains why a database rejected a batch.
type Reason uint8

// The reasons.
const (
	Fenced   Reason = iota // the database has a higher term
	WentBack               // the previous batch is missing, so the database was rolled back
	Locked                 // another transaction has locked a row. Retry the same batch later
)

// Store persists entities. Its methods are safe for concurrent use. Unless documented otherwise, an error means that the store is currently
// unavailable.
type Store interface {
	// Save writes batches of different partitions, each atomically, and returns when they are on disk. After an error a write may have
	// happened, or may still happen. Retry with the same batches: Save is idempotent.
	Save(ctx context.Context, cluster uint64, batches []Batch) ([]Refusal, error)
	// Load returns an entity. If it does not exist, the record has no sections; a file store then sets the version of its deletion, if it has
	// a tombstone. A database returns ErrEarly while the term that it has stored for the partition is below term. A *DamagedError concerns
	// only this entity.
	Load(ctx context.Context, partition uint16, key string, term uint64) (Record, error)
	// Snapshot returns a point-in-time view of all entities. Later writes do not change it.
	Snapshot(ctx context.Context) (Scanner, error)
	Scanner
}

// Scanner is a store, or a snapshot of one. A snapshot belongs to one goroutine.
type Scanner interface {
	// Scan calls each for all entities of a partition, until it returns an error. damage is nil or a *DamagedError.
	Scan(ctx context.Context, partition uint16, each func(r Record, damage error) error) error
	Close() error
}

// Files is the store of one node.
type Files interface {
	Store
	// List returns the first entities of a partition whose keys sort after a key, at most limit, in order.
	List(ctx context.Context, partition uint16, after string, limit int) ([]Entry, error)
	// LoadIntact is a faster Load for many keys, which must be in ascending order. It leaves out entities that are missing, deleted or
	// damaged, and those after the first maxBytes of states.
	LoadIntact(ctx context.Context, partition uint16, keys []string, maxBytes int) ([]Record, error)
	// ExpireTombstones removes the tombstones of a partition that were written before a time.
	ExpireTombstones(ctx context.Context, partition uint16, before time.Time) error
	// IsIncomplete reports whether the files are known to have lost data that they cannot identify. Such a disk is not authoritative when a
	// partition is reloaded from the replicas' files. It must not block.
	IsIncomplete() bool
	// MarkComplete clears IsIncomplete, when every partition has been compared with other nodes.
	MarkComplete() error
}

// Database is a store that all nodes share. It accepts a batch only if all of this is true:
//
//   - The cluster has the claim. Otherwise Save returns ErrClaim.
//   - The batch's term is at least the partition's. So a paused owner that wakes up cannot overwrite its successor.
//   - Within a term, its serial is higher than the last one. So a write that timed out and arrives late undoes nothing.
//   - The batch named by After was the last one. So an edit is never applied to an older state than it was made for.
type Database interface {
	Store
	// Claim returns the current claim; zero if no cluster has ever held it.
	Claim(ctx context.Context) (Claim, error)
	// SwapClaim is a compare-and-swap: it replaces the claim if it still equals old, and returns the claim that holds afterwards.
	SwapClaim(ctx context.Context, old, next Claim) (Claim, error)
	// LastBatches returns a Version for each partition, with the Term of its last batch, and that batch's Serial as the Count. The versions
	// never decrease, unless the database was rolled back. It returns ErrRefused if the database would reject a write.
	LastBatches(ctx context.Context) ([]Version, error)
}

// Claim is a cluster's exclusive lease on a database.
type Claim struct {
	Name       string // cluster name; "": any cluster may take the claim
	Cluster    uint64
	Parent     uint64 // the cluster from which that one was recovered
	Counter    uint64 // incremented by every swap, and so by the leader every 5 s
	IsReleased bool   // the cluster has shut down gracefully
	HasDirs    bool   // its nodes have data directories, so it can come back
}

// ClaimTimeout is how long the counter of a claim must stay unchanged before its cluster counts as gone.
const ClaimTimeout = 15 * time.Second

// Errors of stores.
var (
	ErrClaim  = errors.New("the database belongs to another cluster")
	ErrEarly  = errors.New("the partition's new owner has not recorded its ownership in the database yet")
	ErrFormat = errors.New("another version of gamed has written the store")

	// ErrRefused means that the database is reachable, but retrying will not help. Examples: a wrong password, a missing privilege.
	ErrRefused = errors.New("access is refused")
)

// IsDeletion reports whether w deletes its entity.
func (w *Write) IsDeletion() bool { return w.IsWhole && len(w.Edits) == 0 }

// MaxKey is the longest key, in bytes.
const MaxKey = 255

// ValidKey reports whether a store can persist an entity with this key. A single invalid key would make a database reject a whole
// transaction.
func ValidKey(key string) bool {
	return key != "" && len(key) <= MaxKey && !strings.ContainsFunc(key, func(r rune) bool { return r < ' ' || r > '~' })
}

// IsDatabase reports whether a value of --store names a database.
func IsDatabase(name string) bool {
	return strings.HasPrefix(name, "postgres://") || strings.HasPrefix(name, "postgresql://")
}
