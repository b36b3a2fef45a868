package storetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/sched"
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
	// OnMark is told of an intact entity that a write marks as damaged. OnAccess is told when a read or a write of entities begins. They may
	// be nil.
	OnMark   func(key string)
	OnAccess func(isWrite bool)

	mu            sync.Mutex // guards what follows
	isDown        bool
	isIncomplete  bool
	extraDelay    time.Duration
	slowUntil     time.Time // when the last write with an extraDelay ends
	readDelay     time.Duration
	locked        shard.PartitionSet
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
		for p := range partitions {
			m.partitions[p].records = maps.Clone(partitions[p].records) // the function may be called again
		}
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

// read runs f at once, and returns after a random part of the delay for reads. So its result may be stale by then.
func (m *Memory) read(ctx context.Context, f func() error) error {
	if m.OnAccess != nil {
		m.OnAccess(false)
	}

	var delay time.Duration
	err := m.withLockUnlessDown(func() error {
		delay = m.readDelay
		return f()
	})
	if delay > 0 && !wait.Sleep(ctx, sched.Jitter(delay)) {
		return ctx.Err()
	}
	return err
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
	if end := time.Now().Add(delay); m.extraDelay > 0 && end.After(m.slowUntil) {
		m.slowUntil = end
	}
	m.saves++
	for i := range batches {
		m.writes += len(batches[i].Writes)
	}
	m.mu.Unlock()
	if m.OnAccess != nil && len(batches) > 0 {
		m.OnAccess(true)
	}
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
		case m.locked.Has(b.Partition):
			refused = append(refused, store.Refusal{Partition: b.Partition, Reason: store.Locked})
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
		old, exists := p.records[w.Key]
		if w.IsDamageMark() {
			w = *m.keepInMark(p, &w)
		}
		if !w.IsWhole {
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

func (m *Memory) keepInMark(p *partition, mark *store.Write) *store.Write {
	old, err := p.load(mark.Key)
	if err == nil && len(old.Sections) > 0 && m.OnMark != nil {
		m.OnMark(mark.Key)
	}
	return mark.Keeping(store.Readable(old, err))
}

// Load implements store.Store.
func (m *Memory) Load(ctx context.Context, partitionID uint16, key string, term uint64) (r store.Record, err error) {
	err = m.read(ctx, func() (err error) {
		if m.isDatabase && m.partitions[partitionID].term < term {
			return store.ErrEarly
		}
		r, err = m.partitions[partitionID].load(key)
		return err
	})
	return r, err
}

func (p *partition) load(key string) (store.Record, error) {
	r := p.records[key]
	if damage := r.Damage(); damage != nil {
		return store.Record{Key: key}, damage
	}
	return store.Record{Key: key, Version: r.Version, Sections: r.Sections.Change().Sections()}, nil
}

// LoadIntact implements store.Files.
func (m *Memory) LoadIntact(ctx context.Context, partitionID uint16, keys []string, maxBytes int) (found []store.Record, err error) {
	err = m.read(ctx, func() error {
		for i := 0; i < len(keys) && maxBytes > 0; i++ {
			if r, err := m.partitions[partitionID].load(keys[i]); err == nil && len(r.Sections) > 0 {
				found = append(found, r)
				maxBytes -= r.Sections.Change().Len()
			}
		}
		return nil
	})
	return found, err
}

// Put applies a write at once, as an import does while no node runs.
func (m *Memory) Put(partitionID uint16, w store.Write) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applyBatch(&m.partitions[partitionID], &store.Batch{Writes: []store.Write{w}})
}

// Peek returns the stored state of an entity, even while the store is down. The caller must not change it.
func (m *Memory) Peek(key string) state.Sections {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.partitions[shard.PartitionOf(key)].records[key].Sections
}

// List implements store.Files.
func (m *Memory) List(ctx context.Context, partitionID uint16, after string, limit int) (entries []store.Entry, err error) {
	err = m.read(ctx, func() error {
		records := m.partitions[partitionID].records
		for _, key := range slices.Sorted(maps.Keys(records)) {
			if key > after && len(entries) < limit {
				r := records[key]
				showsDamage := r.Damage() != nil && !m.HidesDamage
				entries = append(entries, store.Entry{Key: key, Version: r.Version, IsDeleted: len(r.Sections) == 0, IsDamaged: showsDamage})
			}
		}
		return nil
	})
	return entries, err
}

// Scan implements store.Store. Like a real store, it sees the partition as it was when the scan began.
func (m *Memory) Scan(ctx context.Context, partitionID uint16, each func(store.Record, error) error) error {
	var snapshot partition
	err := m.read(ctx, func() error {
		snapshot.records = maps.Clone(m.partitions[partitionID].records)
		return nil
	})

	keys := slices.Sorted(maps.Keys(snapshot.records))
	for i := 0; err == nil && i < len(keys); i++ {
		if r, damage := snapshot.load(keys[i]); damage != nil || len(r.Sections) > 0 {
			err = each(r, damage)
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

// HasSlowWrite reports whether a write that SetSlow has delayed is still under way.
func (m *Memory) HasSlowWrite() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.slowUntil)
}

// SetSlowReads makes each read of entities return up to this long after it has seen them.
func (m *Memory) SetSlowReads(longest time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readDelay = longest
}

// SetLocked makes a database refuse the batches of some partitions, as if another transaction had locked their rows.
func (m *Memory) SetLocked(partitions shard.PartitionSet) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.locked = partitions
}

// LoseSilently removes the chosen entities from files, without a trace. Call it while no process uses them.
func (m *Memory) LoseSilently(isChosen func(key string) bool) {
	m.forEachChosenRecord(isChosen, func(p *partition, r store.Record) { delete(p.records, r.Key) })
}

// Damage replaces the chosen entities of a file store with damage markers, as a real one does when it repairs its files at startup.
func (m *Memory) Damage(isChosen func(key string) bool) {
	m.forEachChosenRecord(isChosen, func(p *partition, r store.Record) {
		p.records[r.Key] = store.Record{Key: r.Key, Version: r.Version, Sections: store.DamageSections(store.Record{})}
	})
}

// HasDamage reports whether a partition has an entity that cannot be read, even with HidesDamage.
func (m *Memory) HasDamage(partitionID uint16) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	records := slices.Collect(maps.Values(m.partitions[partitionID].records))
	return slices.ContainsFunc(records, func(r store.Record) bool { return r.Damage() != nil })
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
