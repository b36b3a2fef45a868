package replica

import (
	"bytes"
	"errors"
	"iter"
	"slices"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// SnapshotInterval is how often SendSnapshots must be called while it returns true.
const SnapshotInterval = 20 * time.Millisecond

// snapshotBytesPerInterval limits the whole states that are sent per SnapshotInterval, to all catching-up nodes together.
var snapshotBytesPerInterval = knob.New("replica: bytes in a step of the snapshots", 512<<10, 2<<10)

// maxTransfer limits the bytes of changes that wait behind a large state. With more, the state is sent again instead.
var maxTransfer = knob.New("replica: bytes behind a snapshot", 4<<20, 256)

// maxRequestedSnapshots limits the states that are requested from workers or the store at one time, for each follower.
var maxRequestedSnapshots = knob.New("replica: requested snapshots", 16, 1)

// maxChange is the longest change, in bytes. Instead of a longer one the whole state is sent, in pieces.
var maxChange = knob.New("replica: bytes of a change", 1<<20, 512)

// pieceSize is the bytes in one piece of a whole state. A state that is not longer goes in one message.
var pieceSize = knob.New("replica: bytes in a piece of a snapshot", 64<<10, 256)

// transfer is a large state that is being sent in pieces. Changes made in the meantime follow it.
type transfer struct {
	next   update // the next piece, without its body
	cutter state.Cutter
	queued []update
	bytes  int // total body size of the queued updates
}

// sendToFollowers sends an update of an entity to all followers. One that still waits for the entity's whole state gets the update as part
// of it.
func (p *partition) sendToFollowers(u *update) {
	isTooLong := maxChange.IsExceeded(len(u.body))
	for _, f := range p.owner.followers {
		_, isMissing := f.missing[u.key]
		switch t := f.transfer; {
		case isMissing:
			f.prefetcher.take(u.key)
		case isTooLong:
			p.queueSnapshot(f, u.key)
		case t != nil && t.next.key == u.key:
			t.queued = append(t.queued, *u)
			t.queued[len(t.queued)-1].body = bytes.Clone(u.body)
			t.bytes += len(u.body)
			if maxTransfer.IsExceeded(t.bytes) {
				f.phase = streamBroken
			}
		default:
			p.sendUpdate(f, u)
		}
	}
}

// sendLoadedStateToFollowers gives the followers an entity that was read from the store, so that its changes can follow.
func (p *partition) sendLoadedStateToFollowers(r *Record, all *state.Change) {
	r.base = shared
	if r.needsVersion {
		// This state may never have been acknowledged, and may be on this disk alone. So it gets a new version, as in renewVersion.
		r.needsVersion = false
		p.commitChange(r, all, whole, p.needsTwoDisks() && !p.owner.isCutOff)
		return
	}
	if len(p.owner.followers) > 0 {
		u := p.newSnapshotUpdate(r)
		u.body = all.Append(nil)
		p.sendToFollowers(&u)
	}
}

func (p *partition) newSnapshotUpdate(r *Record) update {
	return update{action: whole, key: r.key, version: r.version, isDurable: p.stored.Before(r.durable),
		idle: time.Duration(p.parent.now.Load() - r.changedAt)}
}

// queueSnapshot records that a follower needs the whole state of an entity.
func (p *partition) queueSnapshot(f *follower, key string) {
	f.markMissing(key)
	f.unrequested = append(f.unrequested, key)
	p.resumeCatchUp(f)
}

// queueUnstoredDurableStates sends a returning node the entities whose durable changes still wait for a disk, even if it has the same
// versions in its files. A node of 0.5.0 does not take those for durable. If it took over, it would acknowledge such a change too early.
func (p *partition) queueUnstoredDurableStates(f *follower) {
	if !p.stored.Before(p.owner.durable) {
		return
	}
	for key, r := range sched.Range(p.records) {
		if p.stored.Before(r.durable) {
			p.queueSnapshot(f, key)
		}
	}
}

func (f *follower) markMissing(key string) {
	if f.missing == nil {
		f.missing = map[string]struct{}{}
	}
	f.missing[key] = struct{}{}
}

// resumeCatchUp stops telling a live follower its position, until it has been sent all that was queued for it.
func (p *partition) resumeCatchUp(f *follower) {
	if f.phase == streamLive {
		f.phase = streamCatchingUp
		p.scheduleSnapshots()
	}
}

// scheduleSnapshots makes SendSnapshots look at the partition.
func (p *partition) scheduleSnapshots() {
	p.parent.mu.Lock()
	defer p.parent.mu.Unlock()
	p.parent.needSnapshots.Add(p.number)
	p.parent.opt.Wake()
}

// SendSnapshots sends whole states to the nodes that need them, and reports the nodes that have caught up. It sends only as much as the
// links can carry without delaying players' messages, and returns true if more is left. One goroutine at a time may call it.
func (ps *Partitions) SendSnapshots() (more bool) {
	ps.mu.Lock()
	pending := ps.needSnapshots
	filled := ps.filled
	table := ps.filledTerm
	isReported := ps.isReported
	ps.needSnapshots = shard.PartitionSet{}
	ps.isReported = true
	ps.mu.Unlock()

	if !isReported && table != 0 && ps.opt.Filled != nil {
		ps.opt.Filled(table, filled)
	}
	if now := ps.opt.Now(); now.Sub(ps.budgetRenewedAt) >= SnapshotInterval {
		ps.budgetRenewedAt = now
		ps.snapshotBudget = min(ps.snapshotBudget-int(ps.unpaidBytes.Swap(0)), 0) + snapshotBytesPerInterval.Value()
	}
	if ps.opt.IsBusy != nil && ps.opt.IsBusy() {
		ps.snapshotBudget = min(ps.snapshotBudget, 0)
	}

	var left shard.PartitionSet
	for partitionID := range ps.inOrderOfNeed(&pending) {
		p := ps.lockPartition(partitionID)
		for i := 0; p.owner != nil && i < len(p.owner.followers); i++ {
			if p.sendPendingSnapshots(p.owner.followers[i]) {
				left.Add(partitionID)
			}
			ps.listings.count(p.owner.followers[i])
		}
		p.mu.Unlock()
	}
	ps.listings.finishPass()

	ps.mu.Lock()
	defer ps.mu.Unlock()

	ps.needSnapshots.AddAll(&left)
	return !left.Empty()
}

// inOrderOfNeed yields first the partitions that reject durable calls until they have a copy. So second disks get the budget and the
// listing window before third ones, which still get what is left.
func (ps *Partitions) inOrderOfNeed(partitions *shard.PartitionSet) iter.Seq[uint16] {
	table := ps.Table()
	return func(yield func(uint16) bool) {
		for _, canAcknowledge := range [...]bool{false, true} {
			for partitionID := range partitions.All {
				if table.Assignments[partitionID].CanAcknowledge() == canAcknowledge && !yield(partitionID) {
					return
				}
			}
		}
	}
}

// sendPendingSnapshots sends a follower the states that it needs next. It returns true when the follower needs more.
func (p *partition) sendPendingSnapshots(f *follower) (hasMore bool) {
	ps := p.parent
	weight, isPaused := ps.fillingCost(f)
	for f.phase == streamCatchingUp && f.hasQueuedWork() {
		isPaced := isPaused || weight > 0 && snapshotBytesPerInterval.IsReached(snapshotBytesPerInterval.Value()-ps.snapshotBudget)
		if isPaced || maxRequestedSnapshots.IsReached(f.requested) || !ps.opt.HasSendCapacity(f.node) {
			return true
		}
		if f.transfer != nil {
			ps.snapshotBudget -= weight * p.sendSnapshotPiece(f)
			continue
		}
		if len(f.unsentAlarms) > 0 {
			ps.snapshotBudget -= weight * p.sendAlarmPage(f)
			continue
		}
		if len(f.unrequested) == 0 {
			ps.snapshotBudget -= weight * p.prefetchNextBatch(f)
			continue
		}
		key := f.unrequested[len(f.unrequested)-1]
		f.unrequested = f.unrequested[:len(f.unrequested)-1]
		if _, isMissing := f.missing[key]; isMissing {
			ps.snapshotBudget -= weight * p.sendOrFetchSnapshot(f, key)
		}
	}

	hasSentPage := f.page == noPage && !f.prefetcher.isReading
	if f.phase == streamCatchingUp && f.listedUntil != lastKey && hasSentPage {
		f.prefetcher = prefetcher{} // although empty, these hold the keys of the last page
		f.unrequested = nil
		if len(f.missing) == 0 {
			f.missing = nil
		}
		if ps.listings.admit(f) {
			p.sendListingPage(f, false)
		}
	}

	p.finishCatchUpIfDone(f)
	return f.phase == streamCatchingUp || f.isPersistingListedKeys()
}

func (f *follower) hasQueuedWork() bool {
	return f.transfer != nil || len(f.unrequested)+len(f.unsentAlarms) > 0 || f.prefetcher.isDue()
}

// slowFillingWeight is the factor by which catch-up is throttled under memory pressure. The node that catches up keeps each state in memory
// until it is persisted, and owners need time to evict what is idle.
const slowFillingWeight = 8

// fillingCost returns the factor by which the bytes sent to a follower count against snapshotBudget, and whether sending to it must pause.
// The factor is 0 for a follower whose acknowledgment commits need: players are waiting for it, so only its link limits the rate.
func (ps *Partitions) fillingCost(f *follower) (weight int, isPaused bool) {
	switch level := ps.opt.Memory.LevelOf(f.node.Name); {
	case f.status != filling:
		return 0, false
	case max(level, ps.opt.Memory.OwnLevel()) >= budget.Short:
		return slowFillingWeight, level >= budget.Shedding
	}
	return 1, false
}

// Bounds of Partitions.fetchedSize, the estimated size in bytes of an entity's state. The estimate begins high: with a low one, a thousand
// large states could be requested at once, and would fill the memory.
const (
	minFetchedSize   = 512
	firstFetchedSize = 16 << 10
)

// recordFetchedSize takes the actual size of a state that has come from a worker or the store. It charges any excess over the estimate to
// the budget of SendSnapshots, and updates the estimate.
func (ps *Partitions) recordFetchedSize(bytes int) {
	ps.unpaidBytes.Add(max(int64(min(bytes, pieceSize.Value()))-ps.fetchedSize.Load(), 0)) // further pieces count when they are sent
	ps.updateFetchedSize(bytes)
}

func (ps *Partitions) updateFetchedSize(bytes int) {
	ps.fetchedSize.Store(max((7*ps.fetchedSize.Load()+int64(min(bytes, snapshotBytesPerInterval.Value())))/8, minFetchedSize))
}

// sendOrFetchSnapshot sends the state of an entity to a follower, or first requests it from the entity's worker or the store. It returns
// about how many bytes that costs.
func (p *partition) sendOrFetchSnapshot(f *follower, key string) (estimatedBytes int) {
	guess := int(p.parent.fetchedSize.Load())
	r := p.records[key]
	switch stored := f.prefetcher.take(key); {
	case r == nil && stored != nil:
		p.sendStoredState(f, stored)
		return len(stored.body)
	case r == nil && p.parent.opt.Store == store.InFiles:
		onFetched := p.beginSnapshotFetch(f, key)
		p.loadFromStore(key, func(err error) {
			if loaded := p.records[key]; loaded != nil && p.owner != nil {
				p.owner.fetched = append(p.owner.fetched, loaded)
				p.parent.recordFetchedSize(loaded.sections.Size())
			}
			onFetched(nil, err)
		})
	case r == nil:
		delete(f.missing, key)
		p.sendUpdate(f, &update{action: evict, key: key})
	case r.phase == running && r.base != nowhere: // otherwise its committed state is in the record, or is empty
		onFetched := p.beginSnapshotFetch(f, key)
		p.requestStateFromWorker(r, func(all *state.Change) { onFetched(all, nil) })
	default:
		all := r.wholeState()
		p.startSnapshotTransfer(f, r, all)
		return all.Len() + 64
	}
	return guess
}

// evictFetchedRecords evicts what was read for a stream that has ended before it was sent. No worker would ever evict such a record.
func (p *partition) evictFetchedRecords() {
	p.owner.fetched = slices.DeleteFunc(p.owner.fetched, func(r *Record) bool {
		isWaiting := func(f *follower) bool {
			_, isMissing := f.missing[r.key]
			return isMissing
		}
		if slices.ContainsFunc(p.owner.followers, isWaiting) {
			return false
		}
		p.evictIfOnlyFetched(r)
		return true
	})
}

func (p *partition) evictIfOnlyFetched(r *Record) {
	if r.base != shared && r.phase == inactive {
		p.evictRecord(r)
	}
}

// beginSnapshotFetch counts one more pending request for an entity's state that the follower f needs. It returns the function to call when
// the request has completed: with the state if the entity's worker has sent it, or with nil after a load from the store into p.records.
func (p *partition) beginSnapshotFetch(f *follower, key string) (onFetched func(all *state.Change, err error)) {
	id := f.id
	f.requested++
	return func(all *state.Change, err error) {
		if p.findFollower(f.node, id) != f {
			return
		}

		f.requested--
		_, isMissing := f.missing[key]
		hopeless, isHopeless := errors.AsType[unrepairableError](err)
		switch {
		case !isMissing:
		case all != nil && f.transfer == nil:
			p.parent.recordFetchedSize(all.Len())
			p.startSnapshotTransfer(f, p.records[key], all)
		case isHopeless && f.transfer == nil && p.records[key] == nil:
			p.sendDamagedPlaceholder(f, hopeless.DamagedError)
		case err == nil || isHopeless:
			f.unrequested = append(f.unrequested, key)
		default:
			f.phase = streamBroken // the store is failing, so the next stream can wait for a tick
		}
		p.scheduleSnapshots()
	}
}

// requestStateFromWorker calls onState with the whole state of a running entity, under the partition's lock. onState gets nil if the entity
// no longer runs.
func (p *partition) requestStateFromWorker(r *Record, onState func(all *state.Change)) {
	p.parent.opt.ReadWholeState(r.key, func(all *state.Change) {
		p.mu.Lock()
		defer p.mu.Unlock()
		switch {
		case r.phase != running:
			all = nil
		case all == nil: // the entity panicked
			p.evictCrashedEntity(r)
		}
		onState(all)
	})
}

// startSnapshotTransfer sends a whole state in one message, or starts to send it in pieces.
func (p *partition) startSnapshotTransfer(f *follower, r *Record, all *state.Change) {
	delete(f.missing, r.key)
	f.transfer = &transfer{next: p.newSnapshotUpdate(r), cutter: all.Cut(pieceSize.Value())}
	if !pieceSize.IsExceeded(all.Len()) {
		p.sendSnapshotPiece(f)
	}
	p.evictIfOnlyFetched(r)
}

// sendSnapshotPiece sends the next piece of a state. After the last piece it sends the updates made since the first one. It returns the
// number of bytes sent.
func (p *partition) sendSnapshotPiece(f *follower) (sentBytes int) {
	t := f.transfer
	t.next.body, t.next.hasMore = t.cutter.Next(t.next.body[:0])
	p.sendUpdate(f, &t.next)
	t.next.action = piece

	if t.next.hasMore {
		return len(t.next.body)
	}

	f.transfer = nil
	for i := range t.queued {
		p.sendUpdate(f, &t.queued[i])
	}
	return len(t.next.body) + t.bytes
}
