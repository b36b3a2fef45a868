package replica

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/protocol"
)

// read is a job for the Keeper.
type read struct {
	part  *partition
	since time.Time
	run   func(ctx context.Context, s store.Store) error // called without a lock
	done  func(err error)                                // called once under the partition's lock, also if run was not
}

// reading is what a partition knows about its reads.
type reading struct {
	isAllowed bool   // no write is on its way that a read could miss
	drops     uint64 // how often readAfterWrites was called
	parked    []read
	loads     map[string]*load
}

// load is an entity that is being read. There is one at a time for each key, so an old result never meets a newer state.
type load struct{ waiters []func(error) }

const (
	maxReads = 1 << 15         // that wait for the Keeper
	readWait = 2 * time.Second // how long a read waits until it is allowed, and how long it may take
	pageSize = 4096            // entities in one listing
)

func readsFor(kind store.Kind) int {
	if kind == store.InMemory {
		return 0
	}
	return maxReads
}

// Errors of loads.
var (
	errManyReads = errors.New("too many reads wait for the store")
	errReadLate  = errors.New("the store has not taken this node's earlier writes yet")
	errBadKey    = errors.New("a store cannot keep this key")
)

// readAfterWrites holds reads back until the writes have arrived that are on their way. The records that they came from are gone.
func (p *partition) readAfterWrites() {
	p.reading.isAllowed = false
	p.reading.drops++
	p.reading.loads = nil
	p.save(atOnce)
}

func (p *partition) allowReads() {
	parked := p.reading.parked
	p.reading.isAllowed = true
	p.reading.parked = nil
	for _, r := range parked {
		p.read(r.run, r.done)
	}
}

// read gives a job to the Keeper. A node that is cut off cannot raise the term in a database, so it asks the database to compare it.
func (p *partition) read(run func(context.Context, store.Store) error, done func(error)) {
	r := read{part: p, since: p.all.opt.Now(), run: run, done: done}
	leavesItToDatabase := p.all.opt.Store == store.InDatabase && p.owner != nil && p.owner.isCutOff
	if !p.reading.isAllowed && !leavesItToDatabase {
		p.reading.parked = append(p.reading.parked, r)
		p.save(atOnce)
		return
	}

	select {
	case p.all.storing.reads <- r:
	default:
		done(errManyReads)
	}
}

// expireReads gives up the reads that wait for a store that does not work, or have waited for too long.
func (p *partition) expireReads(now time.Time) {
	for len(p.reading.parked) > 0 {
		r := p.reading.parked[0]
		if now.Sub(r.since) < parkedFor && p.all.StoreFailure() == nil {
			return
		}
		p.reading.parked = p.reading.parked[1:]
		r.done(errReadLate)
	}
}

// parkedFor is longer than a new owner may have to wait for a silent copy.
const parkedFor = 5 * time.Second

// Load implements shard.Options.Load.
func (ps *Partitions) Load(part uint16, key string, done func(error)) (isBegun bool) {
	p := ps.lock(part)
	defer p.mu.Unlock()

	if r := p.records[key]; r != nil && r.phase == running { // its entity ended in a panic
		p.abandon(r)
	}
	if r := p.records[key]; r != nil && r.isDamaged() {
		done(&store.DamagedError{Key: key})
		return true
	}
	if p.reserve(key) || p.owner == nil {
		return false
	}

	p.load(key, func(err error) {
		p.reserve(key)
		done(err)
	})
	return true
}

// reserve keeps the record of a key in memory for the worker that is about to take it. It reports whether there is one.
func (p *partition) reserve(key string) bool {
	r := p.records[key]
	if r != nil && r.phase == resting {
		r.phase = building
	}
	return r != nil
}

// load reads an entity into a record, which is empty if the store does not have it. done is called under the partition's lock. Without
// an error the record may still be missing, if the partition has changed hands meanwhile.
func (p *partition) load(key string, done func(error)) {
	if !store.ValidKey(key) {
		done(errBadKey)
		return
	}
	if l := p.reading.loads[key]; l != nil {
		l.waiters = append(l.waiters, done)
		return
	}

	l := &load{[]func(error){done}}
	owner := p.owner
	term := p.line.OwnerTerm
	if p.reading.loads == nil {
		p.reading.loads = map[string]*load{}
	}

	key = strings.Clone(key)
	p.reading.loads[key] = l
	var found store.Record
	p.read(func(ctx context.Context, s store.Store) (err error) {
		found, err = s.Load(ctx, p.number, key, term)
		return err
	}, func(err error) {
		if p.reading.loads[key] == l {
			delete(p.reading.loads, key)
			if err == nil && p.owner == owner {
				p.adopt(&found)
			}
		}
		for _, done := range l.waiters {
			done(err)
		}
	})
}

// adopt makes a record of what was read from the store. If there is one already, that is newer.
func (p *partition) adopt(found *store.Record) {
	if p.records[found.Key] != nil {
		return
	}

	delete(p.reading.loads, found.Key)
	r := p.add(found.Key)
	r.sections = state.Pack(found.Sections)
	r.version = found.Version
	r.base = storedOnly

	if r.version.IsZero() {
		r.version = p.presentVersion()
		if r.isEmpty() {
			r.base = nowhere
		}
	}
}

// unrestored returns the owner's state of a partition that has to be restored now, or nil.
func (ps *Partitions) unrestored(part uint16) *ownerState {
	p := ps.lock(part)
	defer p.mu.Unlock()
	if p.owner == nil || p.owner.isCutOff {
		return nil
	}
	if p.isRestored || !p.reading.isAllowed {
		return nil
	}
	return p.owner
}

// Unread returns the partitions of this node that have started from the store, and whose entities it has not all found yet.
func (ps *Partitions) Unread() map[uint16]bool {
	parts := map[uint16]bool{}
	for part := range uint16(shard.Partitions) {
		if ps.opt.Store != store.InMemory && ps.Owns(part) { // a count asks every 2 ms, so this takes few locks
			p := ps.lock(part)
			if p.owner != nil && !p.owner.isCutOff && !p.isRestored {
				parts[part] = true
			}
			p.mu.Unlock()
		}
	}
	return parts
}

// restore brings an entity into memory that a scan has found, here and on the followers. A nil record ends the scan.
func (ps *Partitions) restore(part uint16, owner *ownerState, found *store.Record) {
	p := ps.lock(part)
	defer p.mu.Unlock()
	switch {
	case p.owner != owner:
	case found == nil:
		p.isRestored = true
	default:
		p.adopt(found)
		if r := p.records[found.Key]; r.base == storedOnly {
			p.share(r, r.whole())
		}
	}
}

// list sends a filling node the next page of the entities in the owner's files.
func (p *partition) list(f *follower) {
	id := f.id
	after := f.listed
	f.page = pageRead

	var page []store.Entry
	p.read(func(ctx context.Context, s store.Store) (err error) {
		page, err = s.(store.Files).List(ctx, p.number, after, pageSize)
		return err
	}, func(err error) {
		if p.follower(f.node, id) != f {
			return
		}
		l := listing{After: after, Until: endOf(page)}
		for _, e := range page {
			l.Entries = appendEntry(l.Entries, e.Key, e.Version)
		}
		f.page, f.at = pageSent, p.all.opt.Now()
		if err == nil { // otherwise the round ends by its timeout
			_ = p.sendSync(f.node, &syncMessage{Round: id, Listing: &l})
		}
	})
}

// endOf returns the last key that a page covers.
func endOf(page []store.Entry) string {
	if len(page) < pageSize {
		return lastKey
	}
	return page[len(page)-1].Key
}

// compare answers a listing: it asks for the entities that differ in this node's files, or that the owner does not have. It leaves out
// those in memory, because the updates of the round take care of them.
func (p *partition) compare(id roundID, l *listing) {
	theirs, ok := parseEntries(l.Entries)
	if !ok || p.all.opt.Store != store.InFiles {
		return
	}

	var page []store.Entry
	p.read(func(ctx context.Context, s store.Store) (err error) {
		page, err = s.(store.Files).List(ctx, p.number, l.After, pageSize)
		return err
	}, func(err error) {
		if err != nil || p.copy.round != id {
			return
		}

		for _, e := range page {
			if theirs[e.Key] == e.Version && !e.Version.IsZero() {
				delete(theirs, e.Key)
			} else {
				theirs[e.Key] = e.Version
			}
		}

		w := wants{Until: min(l.Until, endOf(page))}
		for _, key := range slices.Sorted(maps.Keys(theirs)) {
			if key <= w.Until && p.records[key] == nil {
				w.Keys = protocol.AppendStr(w.Keys, key)
			}
		}
		_ = p.sendSync(p.leader, &syncMessage{Round: id, Wants: &w})
	})
}
