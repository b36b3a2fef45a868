package storetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// Memory is a store for simulations: files or a database that outlive the processes which use them. It passes the same tests as the real
// stores. A write takes Delay, and is lost if its context is canceled first, as in a power cut before a sync.
type Memory struct {
	isDatabase  bool
	Delay       time.Duration // set it before the first use
	HidesDamage bool          // List reports no damage, like real files whose bad block only a read finds; set it while nobody lists

	// OnGap is told of a change that does not follow the version in the files. Real files could not read the entity afterwards. The default
	// panics: the faults of a simulated disk happen while its process is down, so a gap is a bug in the writer.
	OnGap func(description string)

	mu            sync.Mutex // guards what follows
	isDown        bool
	isIncomplete  bool
	extraDelay    time.Duration
	saves, writes int
	lateWrites    []func() // writes that have failed for their caller, and still arrive
	partitions    [shard.Partitions]partition
	claim         store.Claim
}

type partition struct {
	term, serial uint64
	records      map[string]store.Record // immutable. In files, one without sections is a tombstone
}

// NewFiles returns an empty data directory.
func NewFiles() *Memory {
	return &Memory{OnGap: func(description string) { panic("storetest: " + description) }}
}

// NewDatabase returns an empty database.
func NewDatabase() *Memory { return &Memory{isDatabase: true} }

var errDown = errors.New("the simulated store is down")

// SetDown starts or ends an outage. When a database's outage ends, it applies the writes that had failed for their callers meanwhile, as if
// they had only been delayed.
func (m *Memory) SetDown(isDown bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isDown = isDown
	for _, arrive := range m.lateWrites {
		arrive()
	}
	m.lateWrites = nil
}

// Backup returns a function that rolls the store back to its current state.
func (m *Memory) Backup() (restore func()) {
	m.mu.Lock()
	defer m.mu.Unlock()

	partitions := m.partitions
	claim := m.claim
	for p := range partitions {
		partitions[p].records = maps.Clone(partitions[p].records)
	}

	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.partitions = partitions
		m.claim = claim
	}
}

func (m *Memory) withLockUnlessDown(f func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isDown {
		return errDown
	}
	return f()
}

// Usage returns how often Save was called, and with how many entities in total.
func (m *Memory) Usage() (saves, writes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.saves, m.writes
}

// Save implements store.Store.
func (m *Memory) Save(ctx context.Context, cluster uint64, batches []store.Batch) ([]store.Refusal, error) {
	m.mu.Lock()
	delay := m.Delay + m.extraDelay
	m.saves++
	for i := range batches {
		m.writes += len(batches[i].Writes)
	}
	m.mu.Unlock()
	if !wait.Sleep(ctx, delay) {
		return nil, ctx.Err()
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if !m.isDown {
		return m.applyBatches(cluster, batches)
	}
	if m.isDatabase {
		m.lateWrites = append(m.lateWrites, func() { _, _ = m.applyBatches(cluster, batches) })
	}
	return nil, errDown
}

func (m *Memory) applyBatches(cluster uint64, batches []store.Batch) (refused []store.Refusal, err error) {
	if m.isDatabase && cluster != m.claim.Cluster {
		return nil, store.ErrClaim
	}

	for _, b := range batches {
		switch p := &m.partitions[b.Partition]; {
		case !m.isDatabase:
			m.applyBatch(p, &b)
		case b.Term < p.term:
			refused = append(refused, store.Refusal{Partition: b.Partition})
		case b.Term == p.term && b.Serial <= p.serial:
		case b.After != 0 && b.After != p.serial:
			refused = append(refused, store.Refusal{Partition: b.Partition, Reason: store.WentBack})
		default:
			m.applyBatch(p, &b)
		}
	}
	return refused, nil
}

func (m *Memory) applyBatch(p *partition, b *store.Batch) {
	p.term = b.Term
	p.serial = b.Serial
	if b.Erase || p.records == nil {
		p.records = map[string]store.Record{}
	}

	for _, w := range b.Writes {
		r := store.Record{Key: w.Key, Sections: state.Sections{}}
		if !m.isDatabase {
			r.Version = w.Version
		}
		if !w.IsWhole {
			old, exists := p.records[w.Key]
			maps.Copy(r.Sections, old.Sections)
			if isNext := exists && (old.Version == w.Follows || old.Version == w.Version); !isNext && !m.isDatabase {
				m.OnGap(fmt.Sprintf("the change %v of %s follows %v, but the files have %v", w.Version, w.Key, w.Follows, old.Version))
			}
		}

		for _, edit := range w.Edits {
			r.Sections[edit.Name] = append([]byte{}, edit.Value...)
			if edit.Deletes() {
				delete(r.Sections, edit.Name)
			}
		}

		p.records[w.Key] = r
		if len(r.Sections) == 0 && m.isDatabase {
			delete(p.records, w.Key)
		}
	}
}

// Load implements store.Store.
func (m *Memory) Load(_ context.Context, partitionID uint16, key string, term uint64) (r store.Record, err error) {
	err = m.withLockUnlessDown(func() error {
		if m.isDatabase && m.partitions[partitionID].term < term {
			return store.ErrEarly
		}
		r = m.partitions[partitionID].records[key]
		r.Key = key
		if r.Sections[state.DamagedSection] != nil {
			damage := &store.DamagedError{Key: key, Version: r.Version, IsMarked: true}
			r = store.Record{Key: key}
			return damage
		}
		r.Sections = r.Sections.Change().Sections()
		return nil
	})
	return r, err
}

// LoadIntact implements store.Files.
func (m *Memory) LoadIntact(ctx context.Context, partitionID uint16, keys []string, maxBytes int) (found []store.Record, err error) {
	for i := 0; i < len(keys) && maxBytes > 0; i++ {
		if r, err := m.Load(ctx, partitionID, keys[i], 0); err == nil && len(r.Sections) > 0 {
			found = append(found, r)
			maxBytes -= r.Sections.Change().Len()
		}
	}
	return found, nil
}

// Peek returns the stored state of an entity, even while the store is down. The caller must not change it.
func (m *Memory) Peek(key string) state.Sections {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.partitions[shard.PartitionOf(key)].records[key].Sections
}

// List implements store.Files.
func (m *Memory) List(_ context.Context, partitionID uint16, after string, limit int) (entries []store.Entry, err error) {
	err = m.withLockUnlessDown(func() error {
		records := m.partitions[partitionID].records
		for _, key := range slices.Sorted(maps.Keys(records)) {
			if key > after && len(entries) < limit {
				r := records[key]
				isDamaged := r.Sections[state.DamagedSection] != nil && !m.HidesDamage
				entries = append(entries, store.Entry{Key: key, Version: r.Version, IsDeleted: len(r.Sections) == 0, IsDamaged: isDamaged})
			}
		}
		return nil
	})
	return entries, err
}

// Scan implements store.Store.
func (m *Memory) Scan(ctx context.Context, partitionID uint16, each func(store.Record, error) error) error {
	entries, err := m.List(ctx, partitionID, "", 1<<30)
	for i := 0; err == nil && i < len(entries); i++ {
		var r store.Record
		r, err = m.Load(ctx, partitionID, entries[i].Key, 0)
		if err == nil && len(r.Sections) > 0 || errors.As(err, new(*store.DamagedError)) {
			err = each(r, err)
		}
	}
	return err
}

// ExpireTombstones implements store.Files. No simulation lasts long enough for a tombstone to expire.
func (m *Memory) ExpireTombstones(context.Context, uint16, time.Time) error { return nil }

// IsIncomplete implements store.Files.
func (m *Memory) IsIncomplete() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.isIncomplete
}

// MarkComplete implements store.Files.
func (m *Memory) MarkComplete() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isIncomplete = false
	return nil
}

// SetSlow adds extra latency to each write, on top of Delay.
func (m *Memory) SetSlow(extra time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.extraDelay = extra
}

// LoseSilently removes the chosen entities from files, without a trace. Call it while no process uses them.
func (m *Memory) LoseSilently(isChosen func(key string) bool) {
	m.forEachChosenRecord(isChosen, func(p *partition, r store.Record) { delete(p.records, r.Key) })
}

// Damage replaces the chosen entities of a file store with damage markers, as a real one does when it repairs its files at startup.
func (m *Memory) Damage(isChosen func(key string) bool) {
	m.forEachChosenRecord(isChosen, func(p *partition, r store.Record) {
		m.applyBatch(p, &store.Batch{Writes: []store.Write{store.DamageMark(r.Key, r.Version)}})
	})
}

// LoseAll empties a file store and marks it as incomplete, like a real one after a repair that could read nothing.
func (m *Memory) LoseAll() {
	m.LoseSilently(func(string) bool { return true })
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isIncomplete = true
}

func (m *Memory) forEachChosenRecord(isChosen func(key string) bool, f func(*partition, store.Record)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.partitions {
		p := &m.partitions[i]
		for _, key := range slices.Sorted(maps.Keys(p.records)) {
			if isChosen(key) {
				f(p, p.records[key])
			}
		}
	}
}

// Claim implements store.Database.
func (m *Memory) Claim(context.Context) (c store.Claim, err error) {
	err = m.withLockUnlessDown(func() error {
		c = m.claim
		return nil
	})
	return c, err
}

// SwapClaim implements store.Database.
func (m *Memory) SwapClaim(_ context.Context, old, next store.Claim) (c store.Claim, err error) {
	err = m.withLockUnlessDown(func() error {
		if m.claim == old {
			m.claim = next
		}
		c = m.claim
		return nil
	})
	return c, err
}

// LastBatches implements store.Database.
func (m *Memory) LastBatches(context.Context) ([]store.Version, error) {
	last := make([]store.Version, len(m.partitions))
	return last, m.withLockUnlessDown(func() error {
		for p := range m.partitions {
			last[p] = store.Version{Term: m.partitions[p].term, Count: m.partitions[p].serial}
		}
		return nil
	})
}

// Snapshot implements store.Store.
func (m *Memory) Snapshot(context.Context) (store.Scanner, error) {
	now := new(Memory)
	return now, m.withLockUnlessDown(func() error {
		for p := range m.partitions {
			now.partitions[p].records = maps.Clone(m.partitions[p].records)
		}
		return nil
	})
}

// Close implements store.Store. The data stays.
func (m *Memory) Close() error { return nil }
