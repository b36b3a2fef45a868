package replica

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// Partitions holds the committed state of every partition that this node has a replica of.
//
// Every partition has its own lock. Workers, the readers of mesh links, the sender of snapshots and the store writer hold it for
// microseconds. Nothing that is called under it may block. Methods may be called from any goroutine.
type Partitions struct {
	opt        PartitionsOptions
	table      atomic.Pointer[shard.Table]
	partitions [shard.Partitions]partition
	activity   [shard.Partitions]activity // apart from partitions, so that skipping them reads little memory
	total      census                     // the sum of partition.counted; only Tick uses it

	lastProcess envelope.NodeID // the last process that ran on this data directory; zero: none. Only Install uses it

	epoch time.Time
	now   atomic.Int64 // nanoseconds from epoch to the last Tick: cheaper than the clock, and exact enough for idle times

	snapshotBudget  int          // bytes that SendSnapshots may still send to nodes that are catching up
	budgetRenewedAt time.Time    // when the budget was last renewed
	fetchedSize     atomic.Int64 // the typical size of the states that came from workers or the store recently
	unpaidBytes     atomic.Int64 // by how much those states were larger than expected; SendSnapshots takes that off its budget
	listings        listingWindow

	storeQueues    storeQueues
	streamRestarts atomic.Uint64

	mu            sync.Mutex         // guards what follows; locked after a partition's lock, never before it
	needSnapshots shard.PartitionSet // partitions with followers that need snapshots
	filled        shard.PartitionSet // partitions whose new replica has caught up
	filledTerm    uint64             // the term of the table to which filled applies; 0: a table is being installed
	isReported    bool               // opt.Filled was called with filled and filledTerm
}

// PartitionsOptions configures Partitions. The functions must not block. They must not call back into Partitions unless their comment says
// so.
type PartitionsOptions struct {
	Self  envelope.NodeID
	Store store.Kind // a store needs a StoreWriter
	// Send queues a copy of e for another node, in order. An error means that e was not sent.
	Send func(to envelope.NodeID, e *envelope.Envelope) error
	// SendCommitted sends a message whose state is committed. It goes to node, or to the entity of its key if node is zero.
	SendCommitted func(e *envelope.Envelope, node envelope.NodeID)
	// Reject gets the messages that a full outbox cannot hold. Like SendCommitted, it runs while a partition is locked. It may be nil.
	Reject func(e *envelope.Envelope, reason error)
	// ReadWholeState calls f on the worker of an entity, with the entity's whole state, or with nil if it is not in memory. f calls back into
	// Partitions.
	ReadWholeState func(key string, f func(whole *state.Change))
	// HasSendCapacity reports whether the send queue to a node has room for background transfers of entities' states, as in a catch-up.
	HasSendCapacity func(to envelope.NodeID) bool
	// HasIncompleteFiles is store.Files.IsIncomplete. It may be nil.
	HasIncompleteFiles func() bool
	// IsBusy reports whether the catch-up of new replicas has to wait for more urgent work. It may be nil.
	IsBusy func() bool
	// Memory throttles catch-up while either node is under memory pressure, and bounds the unpersisted changes. It may be nil.
	Memory *budget.Budget
	// Committed receives the replication latency for a sample of the changes. It may be nil.
	Committed func(seconds float64)
	// Wake asks for a call of SendSnapshots.
	Wake func()
	// Now returns the time; nil: time.Now.
	Now func() time.Time
	// Filled receives all partitions that this node owns and whose new replica has caught up. table is the term of the partition table to
	// which the set applies.
	Filled func(table uint64, partitions shard.PartitionSet)
}

// partition is this node's replica of one partition.
type partition struct {
	parent   *Partitions
	number   uint16
	isOwned  atomic.Bool   // owner is set
	lastHeld atomic.Uint64 // the number of the last held message

	hasStaleDisk atomic.Bool // while owner is set: a replica's files may have a former owner's change that this owner lacks

	mu         partitionMutex // guards what follows
	counted    census         // as of the last tick
	role       shard.Role
	assignment shard.Assignment
	ownerNode  envelope.NodeID // the owner by this node's table; zero: there is none
	records    map[string]*Record
	alarms     alarmSet
	stored     store.Version // every change up to this one is persisted, as far as this node knows

	storedBatch store.Version // see update.storedBatch

	// isRestored means that all entities with unfinished work are in memory, or have an alarm. After a start from the store the owner has
	// to look for them.
	isRestored bool

	lastPosition uint64 // the position of the last change that this node has made as an owner; it never decreases
	streamCount  uint64 // how many streams and queries this node has started

	start          *fileStart // nil: this node is not reloading the partition from the replicas' files
	ownerlessSince time.Time  // since when this process has seen the partition without an owner; zero: it has one
	termsAtStop    stopTerms  // zero: this node's last process was the owner, or ended while no node was stopping
	queries        map[uint64]pendingQuery
	preloadedIn    uint64 // the term of the last preloadFromFiles
	isPreloading   bool

	owner      *ownerState // nil: this node is not the owner
	copy       copyState
	earlyCheck *pendingVersionCheck
	fork       fork
	writes     writeState
	reads      readState
}

// NewPartitions returns the partitions of a node that has no state in memory yet.
func NewPartitions(opt PartitionsOptions) *Partitions {
	if opt.Now == nil {
		opt.Now = time.Now
	}
	if opt.HasIncompleteFiles == nil {
		opt.HasIncompleteFiles = func() bool { return false }
	}

	ps := &Partitions{opt: opt, epoch: opt.Now()}
	ps.storeQueues.wake = make(chan struct{}, 1)
	ps.storeQueues.reads = make(chan readJob, readQueueSize(opt.Store))
	ps.table.Store(shard.Initial())
	ps.fetchedSize.Store(firstFetchedSize)
	for i := range ps.partitions {
		ps.partitions[i].parent = ps
		ps.partitions[i].number = uint16(i)
		ps.partitions[i].mu.activity = &ps.activity[i]
	}
	return ps
}

// lockPartition returns a partition, locked.
func (ps *Partitions) lockPartition(partitionID uint16) *partition {
	p := &ps.partitions[partitionID]
	p.mu.Lock()
	return p
}

// allLocked yields all partitions. Each is locked while it is yielded.
func (ps *Partitions) allLocked(yield func(*partition) bool) {
	for partitionID := range uint16(shard.Partitions) {
		p := ps.lockPartition(partitionID)
		more := yield(p)
		p.mu.Unlock()
		if !more {
			return
		}
	}
}

// Table returns the last table whose installation has begun.
func (ps *Partitions) Table() *shard.Table { return ps.table.Load() }

// Owns reports whether this node runs the entities of a partition.
func (ps *Partitions) Owns(partitionID uint16) bool {
	return int(partitionID) < shard.Partitions && ps.partitions[partitionID].isOwned.Load()
}

// TableChange describes what a new partition table means for this node. A partition that stays on this node, but must be reloaded from the
// store or gets a new HistoryTerm, is in both lists.
type TableChange struct {
	Lost   []uint16 // the entities of these partitions must stop: give each one's state to Put, then call Released
	Gained []uint16 // this node runs the entities of these partitions from now on: see Keys and Take
}

// Install adopts a new table. Tables must be installed in order.
func (ps *Partitions) Install(t *shard.Table) (c TableChange) {
	before := ps.table.Swap(t)
	ps.setFilledReportTerm(0)
	roles := t.Roles(ps.opt.Self)
	isListed := t.MemberOf(ps.opt.Self) != nil
	isOfOrderlyStop := ps.trackLastProcess(t, before)
	wasListed := before.MemberOf(ps.opt.Self) != nil
	for p := range ps.allLocked {
		was := p.role
		old := p.assignment
		p.role = roles[p.number]
		p.assignment = t.Assignments[p.number]
		p.ownerNode, _ = t.OwnerOf(p.number)
		p.trackFork(t)
		if isOfOrderlyStop {
			p.rememberTermsAtStop()
		}

		startsFromStore := p.assignment.StartTerm > before.Term || !t.Follows(before)
		restartsEntities := startsFromStore || p.assignment.HistoryTerm() > before.Term // a room jumps only when it is restored
		if p.owner != nil && (p.role != shard.Owner || restartsEntities) {
			c.Lost = append(c.Lost, p.number)
			p.giveUpOwnership()
		}

		// Delete a partition's files only if the table lists this process and gives it no role there. A table that does not list this process may
		// still count on its data directory (rule 6 in docs/how-it-works/architecture.md).
		isChanged := was != shard.Nothing || !wasListed
		isUnnamed := p.role == shard.Nothing && isListed && isChanged
		if startsFromStore || isUnnamed {
			p.dropAllRecords(isUnnamed)
		}
		if startsFromStore || !p.role.IsHolder() && !t.IsCutOff {
			p.beginStartIfAlone()
		}
		p.trackOwnerlessTime()
		if p.role != shard.Owner {
			p.applyTableAsNonOwner(&old)
			continue
		}
		if p.owner == nil {
			c.Gained = append(c.Gained, p.number)
		}
		p.applyTableAsOwner(t, &old)
		p.continueStart()
	}

	ps.setFilledReportTerm(t.Term)
	return c
}

// dropAllRecords removes all entities from memory. With alsoFromFiles, it also deletes them from the files.
func (p *partition) dropAllRecords(alsoFromFiles bool) {
	for _, r := range sched.Range(p.records) {
		p.removeRecord(r)
	}
	p.records = nil
	p.alarms = alarmSet{}
	p.forgetWhatIsStored()
	p.isRestored = false
	p.copy = copyState{releasingSince: p.copy.releasingSince}
	p.writes.erase = p.writes.erase || alsoFromFiles && p.parent.opt.Store == store.InFiles
	p.blockReadsUntilWritten()
}

func (p *partition) forgetWhatIsStored() {
	p.stored = store.Version{}
	p.storedBatch = store.Version{}
}

// Keys returns the chosen keys of the entities of a partition, sorted. That includes those without state: a new owner must activate each
// Record, because only its worker can tell that nothing uses it. isChosen runs under the partition's lock.
func (ps *Partitions) Keys(partitionID uint16, isChosen func(key string) bool) (keys []string) {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()
	for key := range sched.Keys(p.records) {
		if isChosen(key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Take returns the state of an entity that is about to run here, and for how long it has not changed. It is nil when the entity has none.
// The caller must not change the state before it has called Outbox.Restored.
func (ps *Partitions) Take(key string, partitionID uint16) (s state.Sections, idle time.Duration) {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()

	r := p.records[key]
	if r == nil || p.owner == nil || r.isDamaged() {
		return nil, 0
	}
	if r.phase == running { // its entity panicked
		p.evictCrashedEntity(r)
		return nil, 0
	}

	r.phase = building
	if r.isEmpty() {
		return nil, 0
	}
	return r.sections.Sections(), time.Duration(ps.now.Load() - r.changedAt)
}

// Unreserve implements shard.Options.Unreserve. No entity will evict the empty Record that Take has reserved, so Tick does.
func (ps *Partitions) Unreserve(key string, partitionID uint16) {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()
	if r := p.records[key]; p.owner != nil && r.isReservedAndEmpty() {
		r.phase = inactive
		p.owner.deleted = append(p.owner.deleted, r)
	}
}

// Put stores the state of an entity that no longer runs here.
func (ps *Partitions) Put(key string, partitionID uint16, s state.Sections) {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()
	if r := p.records[key]; r != nil && r.phase == running {
		r.phase = inactive
		if r.base != nowhere { // an entity that has committed nothing has no state, whatever defaults its snapshot contains
			r.sections = state.Pack(s)
		}
	}
}

// Released reports that the workers have released all entities of partitions that this node lost. Now Partitions holds the whole state of
// those entities, and the new owner can compare its own state with it.
func (ps *Partitions) Released(partitionIDs []uint16) {
	for _, partitionID := range partitionIDs {
		p := ps.lockPartition(partitionID)
		for _, r := range sched.Range(p.records) {
			if r.phase == running && p.owner == nil { // its entity had panicked
				p.removeRecord(r)
			}
		}
		p.copy.releasingSince = time.Time{}
		p.askToRepeatVersionCheck()
		p.mu.Unlock()
	}
}

// Peek returns this node's copy of the state of an entity that runs elsewhere.
func (ps *Partitions) Peek(key string) (s state.Sections, ok bool) {
	p := ps.lockPartition(shard.PartitionOf(key))
	defer p.mu.Unlock()
	r := p.records[key]
	if r == nil || r.phase == running {
		return nil, false
	}
	return r.wholeState().Sections(), true
}

// Count returns how many entities this node owns whose key begins with prefix, in the chosen partitions. It scans all of them.
func (ps *Partitions) Count(prefix string, chosen func(partitionID uint16) bool) (n int) {
	for p := range ps.allLocked {
		if p.owner == nil || !chosen(p.number) {
			continue
		}
		for key := range sched.Range(p.records) {
			if strings.HasPrefix(key, prefix) {
				n++
			}
		}
	}
	return n
}

// StreamRestarts returns how often this node has replaced a replication stream. The first stream to a follower does not count.
func (ps *Partitions) StreamRestarts() uint64 { return ps.streamRestarts.Load() }

// LinkOpened reports a new connection to a node. Any unacknowledged message may have been lost with the old one.
func (ps *Partitions) LinkOpened(name string) {
	for p := range ps.allLocked {
		p.failQueries(func(q pendingQuery) bool { return q.to.Name == name })
		for i := 0; p.owner != nil && i < len(p.owner.followers); i++ {
			if f := p.owner.followers[i]; f.node.Name == name && (f.phase == streamBroken || f.owesAnswer()) {
				p.restartReplicationStream(f)
			}
		}
	}
}
