package replica

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/budget"
	"gamed/internal/base/knob"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// readJob is a job for the store writer.
type readJob struct {
	partition *partition
	since     time.Time
	run       func(ctx context.Context, s store.Store) error // called without a lock
	done      func(err error)                                // called once under the partition's lock, even if run was not called
}

// readState is what a partition knows about its reads.
type readState struct {
	isAllowed bool   // no write is in flight that a read could miss
	drops     uint64 // how often blockReadsUntilWritten was called
	blocked   []readJob
	loads     map[string]*pendingLoad
	repairs   map[string]*store.DamagedError // by key: the damaged entities that are being repaired in the background
}

// pendingLoad is an entity that is being read. There is one at a time for each key, so a stale result never overwrites a newer state.
type pendingLoad struct{ waiters []func(error) }

const (
	maxReads    = 1 << 15         // reads that may be queued for the store writer
	readTimeout = 2 * time.Second // how long a read from the store may take
)

// pageSize is the number of entities in one listing.
var pageSize = knob.New("replica: page of a listing", 4096, 1)

func readQueueSize(kind store.Kind) int {
	if kind == store.InMemory {
		return 0
	}
	return maxReads
}

// Errors of loads.
var (
	errManyReads = errors.New("too many store reads are queued")
	errReadLate  = errors.New("the store has not persisted this node's earlier writes yet")
	errBadKey    = errors.New("the key is not valid for a store")
)

// blockReadsUntilWritten blocks store reads until the writes in flight have completed. The entities being written are no longer in memory,
// so an earlier read could return a stale state.
func (p *partition) blockReadsUntilWritten() {
	p.reads.isAllowed = false
	p.reads.drops++
	p.reads.loads = nil
	p.reads.repairs = nil
	p.scheduleStoreWrite(atOnce)
}

func (p *partition) unblockReads() {
	parked := p.reads.blocked
	p.reads.isAllowed = true
	p.reads.blocked = nil
	for _, r := range parked {
		p.queueStoreRead(r.run, r.done)
	}
}

// queueStoreRead gives a job to the store writer. With a database, a read normally waits until the owner has written its term there. A node
// that is cut off from the majority cannot write its term, so it reads at once, and the database checks the term.
func (p *partition) queueStoreRead(run func(context.Context, store.Store) error, done func(error)) {
	r := readJob{partition: p, since: p.parent.opt.Now(), run: run, done: done}
	leavesItToDatabase := p.parent.opt.Store == store.InDatabase && p.owner != nil && p.owner.isCutOff
	if !p.reads.isAllowed && !leavesItToDatabase {
		p.reads.blocked = append(p.reads.blocked, r)
		p.scheduleStoreWrite(atOnce)
		return
	}

	select {
	case p.parent.storeQueues.reads <- r:
	default:
		done(errManyReads)
	}
}

// expireBlockedReads fails the blocked reads if the store is failing, or if they have timed out.
func (p *partition) expireBlockedReads(now time.Time) {
	for len(p.reads.blocked) > 0 {
		r := p.reads.blocked[0]
		if now.Sub(r.since) < blockedReadTimeout && p.parent.StoreFailure() == nil {
			return
		}
		p.reads.blocked = p.reads.blocked[1:]
		r.done(errReadLate)
	}
}

// blockedReadTimeout is longer than a new owner may have to wait for an unresponsive copy.
const blockedReadTimeout = 5 * time.Second

// Load implements shard.Options.Load.
func (ps *Partitions) Load(partitionID uint16, key string, priority shard.LoadPriority, done func(error)) (isBegun bool) {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()

	if p.start != nil && p.owner != nil {
		key = strings.Clone(key)
		p.start.waiters = append(p.start.waiters, readJob{since: ps.opt.Now(), done: func(err error) {
			if err != nil || p.owner == nil {
				done(err)
				return
			}
			p.loadForWorker(key, priority, done)
		}})
		return true
	}

	if r := p.records[key]; r != nil && r.phase == running { // its entity panicked
		p.evictCrashedEntity(r)
	}
	if r := p.records[key]; r != nil && r.isDamaged() {
		done(&store.DamagedError{Key: key})
		return true
	}
	if p.reserveRecordForWorker(key) || p.owner == nil {
		return false
	}

	p.loadForWorker(key, priority, done)
	return true
}

func (p *partition) loadForWorker(key string, priority shard.LoadPriority, done func(error)) {
	p.loadFromStore(key, func(err error) {
		if err == nil {
			err = p.dropLoadedRecordIfNoMemory(key, priority)
		}
		p.reserveRecordForWorker(key)
		done(err)
	})
}

// dropLoadedRecordIfNoMemory rejects a large state that has just been read, if memory is short. The store can hold much more than the
// memory, and clients decide when all of it is needed at once.
func (p *partition) dropLoadedRecordIfNoMemory(key string, priority shard.LoadPriority) error {
	r := p.records[key]
	if r == nil || r.base != storedOnly || r.phase != inactive {
		return nil
	}
	if p.hasMemoryFor(r, priority) {
		return nil
	}

	p.removeRecord(r)
	return shard.ErrNoMemory
}

func (p *partition) hasMemoryFor(r *Record, priority shard.LoadPriority) bool {
	memory := p.parent.opt.Memory
	switch {
	case priority == shard.LoadForQuery && p.isPostponedSession(r): // its rooms would load it, and they learn of its end anyway
		return false
	case priority == shard.LoadForRole && memory.Level() < budget.Shedding:
		return true
	}

	size := r.sections.Size()
	return size <= budget.Allowance || memory.TryGrow(size)
}

// isPostponedSession reports whether a record that has just been read is a player whose session the scan of the store has not loaded. No
// player with a session is ever evicted, so its alarm is the time at which that session ends. An alarm that is due only because the owner
// is new does not count.
func (p *partition) isPostponedSession(r *Record) bool {
	alarm := p.alarms.byKey[r.key]
	isJustRead := r.base == storedOnly && r.phase == inactive
	hasAlarmOfScan := alarm != 0 && alarm != unknownTimers && !p.awaitsFirstLoad(r.key)
	return isJustRead && hasAlarmOfScan && r.sections.Get(state.SessionSection) != nil
}

// awaitsFirstLoad reports whether each owner must load an entity once, and this one has not done so.
func (p *partition) awaitsFirstLoad(key string) bool {
	isTried := false
	if p.owner != nil {
		_, isTried = p.owner.wakeUps.tried[key]
	}
	return p.alarms.byKey[key].needsEachOwner() && !isTried
}

// reserveRecordForWorker keeps an entity's Record in memory for the worker that is about to run the entity. It reports whether there is
// such a Record.
func (p *partition) reserveRecordForWorker(key string) bool {
	r := p.records[key]
	if r != nil && r.phase == inactive {
		r.phase = building
	}
	return r != nil
}

// loadFromStore reads an entity into an in-memory Record, which is empty if the store does not have the entity. done is called under the
// partition's lock. Without an error the Record may still be missing, if the partition has changed owners meanwhile.
func (p *partition) loadFromStore(key string, done func(error)) {
	if !store.ValidKey(key) {
		done(errBadKey)
		return
	}
	if l := p.reads.loads[key]; l != nil {
		l.waiters = append(l.waiters, done)
		return
	}

	l := &pendingLoad{[]func(error){done}}
	owner := p.owner
	term := p.assignment.OwnerTerm
	if p.reads.loads == nil {
		p.reads.loads = map[string]*pendingLoad{}
	}

	key = strings.Clone(key)
	p.reads.loads[key] = l
	isWanted := func() bool { return p.reads.loads[key] == l && p.owner == owner }
	finish := func(found store.Record, err error) {
		if err == nil && isWanted() {
			p.addLoadedRecord(&found)
		}
		if p.reads.loads[key] == l {
			delete(p.reads.loads, key)
		}
		if len(p.reads.loads) == 0 {
			p.reads.loads = nil
		}
		for _, done := range l.waiters {
			done(err)
		}
	}

	var found store.Record
	p.queueStoreRead(func(ctx context.Context, s store.Store) (err error) {
		found, err = s.Load(ctx, p.number, key, term)
		return err
	}, func(err error) {
		if damage, isDamaged := errors.AsType[*store.DamagedError](err); isDamaged && p.parent.opt.Store == store.InFiles {
			p.repairEntity(damage, isWanted, finish)
			return
		}
		finish(found, err)
	})
}

// addLoadedRecord creates the in-memory Record of an entity that was read from the store. If there is one already, it is newer and stays.
func (p *partition) addLoadedRecord(found *store.Record) {
	if p.records[found.Key] != nil {
		return
	}

	delete(p.reads.loads, found.Key)
	r := p.addRecord(found.Key)
	r.sections = state.Pack(found.Sections)
	r.version = found.Version
	r.base = storedOnly
	if p.owner != nil && r.version.Term == p.owner.term {
		r.firstChange = r.version.Count
	}

	r.needsVersion = p.parent.opt.Store == store.InFiles && !r.isEmpty() && p.mayBeUnacknowledged(r.version)
	if r.version.IsZero() {
		r.version = p.currentVersion()
	}
	if r.isEmpty() {
		r.base = nowhere
	}
}

// mayBeUnacknowledged reports whether a version in the owner's files may be one that an earlier process wrote, and never acknowledged.
// That does not matter if this disk is the only one, and one is enough. Restored state counts as acknowledged (rule 8).
func (p *partition) mayBeUnacknowledged(v store.Version) bool {
	isOfEarlierHistory := v.Term < p.assignment.HistoryTerm() && v.Term > p.parent.Table().ImportedTerm
	hasOtherDisks := len(p.assignment.Replicas) > 1 || p.needsTwoDisks()
	return isOfEarlierHistory && hasOtherDisks || v.IsZero()
}

// ownerStateIfRestoreDue returns the owner's state of a partition that has to be restored now, or nil.
func (ps *Partitions) ownerStateIfRestoreDue(partitionID uint16) *ownerState {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()
	if p.owner == nil || p.owner.isCutOff {
		return nil
	}
	if p.isRestored || !p.reads.isAllowed || p.start != nil {
		return nil
	}
	return p.owner
}

// UnrestoredPartitions returns the partitions of this node that have started from the store, and that it has not finished scanning for
// entities with unfinished work.
func (ps *Partitions) UnrestoredPartitions() map[uint16]bool {
	unrestored := map[uint16]bool{}
	for partitionID := range uint16(shard.Partitions) {
		if ps.opt.Store != store.InMemory && ps.Owns(partitionID) { // a tally polls this every 2 ms, so lock only owned partitions
			p := ps.lockPartition(partitionID)
			if p.owner != nil && !p.owner.isCutOff && !p.isRestored {
				unrestored[partitionID] = true
			}
			p.mu.Unlock()
		}
	}
	return unrestored
}

// addRestoredRecord loads an entity that the scan of the store has found into memory, here and on the followers.
func (ps *Partitions) addRestoredRecord(partitionID uint16, owner *ownerState, found *store.Record) {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()
	if p.owner == owner {
		p.addLoadedRecord(found)
		if r := p.records[found.Key]; r.base == storedOnly {
			p.sendLoadedStateToFollowers(r, r.wholeState())
		}
	}
}

// finishRestore records that the scan of the store is complete. alarms are those of the entities that it has not loaded.
func (ps *Partitions) finishRestore(partitionID uint16, owner *ownerState, alarms map[string]Alarm, followedTopics map[string][]string) {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()
	if p.owner == owner {
		p.addScannedAlarms(alarms, followedTopics)
		p.isRestored = true
	}
}

// sendListingPage sends a follower that is catching up the next page of keys and versions in the owner's file store, or only a hash of that
// page.
func (p *partition) sendListingPage(f *follower, withEntries bool) {
	id := f.id
	after := f.listedUntil
	f.page = pageReading

	var page []store.Entry
	p.queueStoreRead(func(ctx context.Context, s store.Store) (err error) {
		page, err = s.(store.Files).List(ctx, p.number, after, pageSize.Value())
		return err
	}, func(err error) {
		if p.findFollower(f.node, id) != f {
			return
		}

		if after == "" && err == nil {
			p.parent.listings.firstPageKeys.Store(int64(len(page)) + 1)
		}

		l := keyListing{After: after, Until: lastKeyOfPage(page, pageSize)}
		if !withEntries && len(page) > 0 {
			l.Digest = digestOf(page)
		}
		if l.Digest == 0 {
			l.Entries = encodeListing(page)
		}

		f.page = pageSent
		f.sentBeforePage = f.sent
		f.waitingSince = p.parent.opt.Now()
		if err == nil { // otherwise the stream times out
			_ = p.sendSyncMessage(f.node, &syncMessage{Round: id, Listing: &l})
		}
	})
}

// encodeListing gives damaged entities the zero version, which equals no other.
func encodeListing(page []store.Entry) (entries []byte) {
	for _, e := range page {
		if e.IsDamaged {
			e.Version = store.Version{}
		}
		entries = appendEntry(entries, e.Key, e.Version)
	}
	return entries
}

// digestOf returns a hash of a listing page. It returns 0 if an entity is damaged or has no version, because such a page must never match
// another one.
func digestOf(page []store.Entry) uint64 {
	if slices.ContainsFunc(page, func(e store.Entry) bool { return e.IsDamaged || e.Version.IsZero() }) {
		return 0
	}
	return xxhash.Sum64(encodeListing(page))
}

// lastKeyOfPage returns the last key that a page of at most size entities covers.
func lastKeyOfPage(page []store.Entry, size *knob.Bound) string {
	if !size.IsReached(len(page)) {
		return lastKey
	}
	return page[len(page)-1].Key
}

// requestKeysDifferingFromListing replies to a page of the owner's keys and versions. It asks the owner for the entities that differ in
// this node's file store, or that the owner does not have. It leaves out those in memory, because the replication stream updates them.
func (p *partition) requestKeysDifferingFromListing(id streamID, l *keyListing) {
	differing, ok := parseEntries(l.Entries)
	if !ok || p.parent.opt.Store != store.InFiles {
		return
	}

	var page []store.Entry
	p.queueStoreRead(func(ctx context.Context, s store.Store) (err error) {
		page, err = s.(store.Files).List(ctx, p.number, l.After, pageSize.Value())
		return err
	}, func(err error) {
		if err != nil || p.copy.stream != id {
			return
		}

		if l.Digest != 0 {
			isSame := l.Digest == digestOf(page)
			_ = p.sendSyncMessage(p.ownerNode, &syncMessage{Round: id, Wants: &snapshotRequest{Until: l.Until, NeedsEntries: !isSame}})
			return
		}

		for _, e := range page {
			version, isListed := differing[e.Key]
			switch {
			case version == e.Version && !version.IsZero() && !e.IsDamaged:
				delete(differing, e.Key)
			case isListed || !e.IsDeleted: // the owner's tombstone may have expired
				differing[e.Key] = e.Version
			}
		}

		w := snapshotRequest{Until: min(l.Until, lastKeyOfPage(page, pageSize))}
		for _, key := range slices.Sorted(maps.Keys(differing)) {
			if key <= w.Until && p.records[key] == nil {
				w.Keys = wire.AppendStr(w.Keys, key)
			}
		}
		_ = p.sendSyncMessage(p.ownerNode, &syncMessage{Round: id, Wants: &w})
	})
}

// preloadFromFiles loads those entities from this node's file store that the owner has in memory with the same version. So a node that
// rejoins needs to receive only the entities that differ. It reports whether it has begun to read. If so, it asks the owner to repeat the
// version check afterwards.
func (p *partition) preloadFromFiles(ownerVersions map[string]store.Version) (isBegun bool) {
	isReturning := p.role == shard.Filling && p.parent.opt.Store == store.InFiles && len(p.records) == 0
	if !isReturning || len(ownerVersions) == 0 || p.preloadedIn == p.assignment.Term {
		return false
	}

	p.preloadedIn = p.assignment.Term
	p.isPreloading = true
	p.copy = copyState{}
	drops := p.reads.drops
	var found []store.Record
	p.queueStoreRead(func(ctx context.Context, s store.Store) error {
		found = nil
		for _, key := range slices.Sorted(maps.Keys(ownerVersions)) {
			if r, err := s.Load(ctx, p.number, key, 0); err == nil && r.Version == ownerVersions[key] && len(r.Sections) > 0 {
				found = append(found, r)
			}
		}
		return nil
	}, func(error) {
		p.isPreloading = false
		for i := 0; i < len(found) && p.role == shard.Filling && p.reads.drops == drops; i++ {
			r := p.addRecord(found[i].Key)
			r.version = found[i].Version
			r.durable = r.version // files do not say whether a change is durable
			r.sections = state.Pack(found[i].Sections)
		}
		p.askToRepeatVersionCheck()
	})
	return true
}
