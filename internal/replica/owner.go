package replica

import (
	"maps"
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// ownerState is the replication state of a partition on the node that owns it. The entities' states are in partition.records.
type ownerState struct {
	term             uint64 // the term of the table that made this node the owner
	firstPosition    uint64 // the position in the change sequence that stands for all inherited state
	isCutOff         bool
	confirmed        store.Version // all copies have every change up to this one
	durable          store.Version // the last durable change
	written          uint64        // all holders whose disks work have written every change up to this position
	rejectionNeeds   uint64        // the highest position that a rejection has waited for, see holdIfRejection
	flushUpTo        store.Version // a flush is in progress until the store has this version
	evictionWaitsFor store.Version // the last change of an entity that must be persisted before eviction
	followers        []*follower
	lastReport       catchUpReport
	renewed          map[string]store.Version // the versions that entities had before renewVersion
	loneSince        time.Time                // since when the partition needs two disks, and has one; zero: it has enough

	waiting     []*Record // records whose messages wait for the copies or the store
	deleted     []*Record // records without state; they stay until the store has deleted them too
	fetched     []*Record // records that were read from the files only for a follower
	wakeUps     wakeUpQueue
	commitTimer commitLatencyTimer
}

// streamPhase is a follower's progress in its stream. A follower passes through the values in order.
type streamPhase uint8

const (
	streamBroken     streamPhase = iota // the owner must start another stream
	streamChecking                      // a version check was sent
	streamCatchingUp                    // it needs snapshots
	streamLive                          // it gets every change
)

// followerStatus determines whether commits wait for a follower. A follower that is catching up passes through the values in order (rule
// 4).
type followerStatus uint8

const (
	filling  followerStatus = iota // the owner does not wait for it
	awaited                        // commits wait for it too; it is reported as caught up once it has confirmed follower.promoteAt
	reported                       // the next table may name it as a copy
	fullCopy
)

// catchUpReport says that a node has caught up in a term of the partition. It cannot be taken back: a table that the owner has not seen
// may have named that node as a copy. So the owner waits for it until the term ends.
type catchUpReport struct {
	node envelope.NodeID
	term uint64
}

// follower is another replica, as the owner sees it: a copy, or a node that is catching up.
type follower struct {
	node      envelope.NodeID
	status    followerStatus
	promoteAt uint64
	retries   uint8        // timeouts since it was last caught up
	confirmed confirmation // the highest values that it has confirmed, in any stream

	stream
}

// stream is the state of the current stream with a follower.
type stream struct {
	id           streamID
	phase        streamPhase
	waitingSince time.Time // since when a reply is outstanding, or when the last one arrived
	sent         uint64    // the number of the last update
	acked        uint64
	lastProgress update // the last update that had a position; only its position, stored and isRestored are set

	missing     map[string]struct{} // entities whose whole state the follower needs
	unrequested []string            // those of missing that have not been requested yet
	requested   int                 // how many states were requested from workers or the store, and have not come yet
	transfer    *transfer
	prefetcher  prefetcher // for those of missing that a listing has found
	listedUntil string     // the follower has compared its files up to this key; lastKey: nothing is left to compare
	listedKeys  int        // how many entities the listing has found missing
	page        pageState

	unsentAlarms   []string // the keys whose alarms the follower needs
	sentBeforePage uint64   // the number of the last update before the listing that was sent
}

// pageState tracks the next page of the listing: the list of entities on the owner's disk, sent to a replica that is catching up.
type pageState uint8

const (
	noPage pageState = iota
	pageReading
	pageSent
)

// AnswerTimeout is how long a follower may take to reply before it is probed. It doubles with each probe.
const AnswerTimeout = time.Second

const maxRetries = 3 // limits the exponential backoff, which spares an overloaded node

// applyTableAsOwner applies a table that names this node as the owner. old is the partition's assignment in the table before.
//
// A new term with the same owner is not a failover: the copies that stay keep their streams. A follower that is still catching up gets a
// new stream, because the owner's report that it has caught up is valid only in the term in which it was made.
func (p *partition) applyTableAsOwner(t *shard.Table, old *shard.Assignment) {
	if p.owner == nil || p.owner.term != p.assignment.OwnerTerm || p.owner.isCutOff != t.IsCutOff {
		p.becomeOwner(t.IsCutOff)
	} else if p.assignment.Term == old.Term {
		if p.updateLoneState() { // the wanted number of copies has changed
			p.releaseCommittedMessages()
		}
		return
	}

	o := p.owner
	p.updateLoneState()
	before := o.followers
	o.followers = nil
	p.writes.isFenced = false
	p.setNewReplicaCaughtUp(false)

	for _, node := range t.CopiesOf(p.number) {
		if i := slices.IndexFunc(before, func(f *follower) bool { return f.node == node && f.status >= reported }); i >= 0 {
			before[i].status = fullCopy
			o.followers = append(o.followers, before[i])
		} else {
			p.addFollower(node, fullCopy)
		}
	}

	for _, node := range t.NodesWithRole(shard.Filling, p.number) {
		if o.lastReport == (catchUpReport{node: node, term: p.assignment.Term}) { // this node has been cut off since
			p.addFollower(node, reported)
			p.setNewReplicaCaughtUp(true)
		} else {
			p.addFollower(node, filling)
		}
	}
	p.releaseCommittedMessages()
}

// updateLoneState records whether the partition has too few holders for a durable change. It then acknowledges nothing durable (rule 8).
func (p *partition) updateLoneState() (isChanged bool) {
	isLone := p.parent.opt.Store == store.InFiles && !p.assignment.CanAcknowledge()
	if isLone == p.owner.isLone() {
		return false
	}

	p.owner.loneSince = time.Time{}
	if isLone {
		p.owner.loneSince = p.parent.opt.Now()
	}
	return true
}

func (o *ownerState) isLone() bool { return !o.loneSince.IsZero() }

func (p *partition) addFollower(node envelope.NodeID, s followerStatus) {
	f := &follower{node: node, status: s}
	p.owner.followers = append(p.owner.followers, f)
	p.restartReplicationStream(f)
}

// becomeOwner makes this node the owner, or lets it continue in another term or after it was cut off from the majority. The node has all
// acknowledged state. But it treats no change as confirmed by the other replicas, and as persisted only those that it knows to be (rule 1).
func (p *partition) becomeOwner(isCutOff bool) {
	if p.owner == nil {
		p.owner = &ownerState{}
		p.copy = copyState{}
		p.isOwned.Store(true)
	}

	o := p.owner
	p.lastPosition++
	*o = ownerState{term: p.assignment.OwnerTerm, firstPosition: p.lastPosition, isCutOff: isCutOff, waiting: o.waiting,
		lastReport: o.lastReport}
	p.resetWriteProgress()

	for _, r := range sched.Range(p.records) {
		isNew := r.version.IsZero() && !isCutOff
		if isNew {
			r.version = p.currentVersion()
			p.moveWaitersToNewVersion(r)
		}
		if isNew || p.parent.opt.Store == store.InDatabase && p.stored.Before(r.version) {
			p.queueWholeStateForWrite(r)
		}
		if !isNew && !isCutOff && p.mayBeOutranked(r) {
			if o.renewed == nil {
				o.renewed = map[string]store.Version{}
			}
			o.renewed[r.key] = r.version
			p.renewVersion(r, p.currentVersion())
		}

		p.resetFirstChange(r)
		if isCutOff {
			r.withdrawRejections()
		}

		r.isEvicted = false
		if r.isEmpty() {
			o.deleted = append(o.deleted, r)
		}
		if o.durable.Before(r.durable) {
			o.durable = r.durable
		}
		p.startHoldingMessages(r)
	}
}

// mayBeOutranked reports whether a state that a new owner has inherited could be replaced by a higher version from another node's disk,
// when the partition is reloaded from the replicas' files. That is possible unless the state is known to be acknowledged. See renewVersion.
func (p *partition) mayBeOutranked(r *Record) bool {
	isInherited := r.version.Term < p.owner.term && r.base == shared
	isInDoubt := p.stored.Before(r.version) || r.version.Term < p.assignment.StartTerm
	return p.parent.opt.Store == store.InFiles && isInherited && isInDoubt
}

// renewVersion gives a state a version of the owner's term, without changing it. When a partition is reloaded from the replicas' files, the
// highest version wins. Example: an owner in term 5 made a deposit, and died before it was acknowledged. The owner of term 6 never saw it,
// and died with another change on its disk. The owner of term 7 has the deposit, and acknowledges it. Under its old version it would lose
// against that other change.
func (p *partition) renewVersion(r *Record, version store.Version) {
	follows := r.version
	r.version = version
	p.queueChangeForWrite(r, follows, noChange, r.isEmpty())
}

var noChange = new(state.Change).Append(nil)

// moveWaitersToNewVersion makes everything that waited for an unversioned change wait for the record's new version.
func (p *partition) moveWaitersToNewVersion(r *Record) {
	if r.durable == maxVersion {
		r.durable = r.version
	}
	for i := range r.held {
		if h := &r.held[i]; h.version.IsZero() || h.durable == maxVersion {
			h.version = r.version
			h.durable = r.versionToStore(h.barrier)
			if h.wantsFlush {
				h.flushed = r.versionToStore(AfterStore)
			}
		}
	}
}

// currentVersion returns the version for the partition's latest change: the owner's term and the change's position. A node that is cut off
// from the majority has no term of its own, so its versions are zero.
func (p *partition) currentVersion() store.Version {
	if p.owner.isCutOff {
		return store.Version{}
	}
	return store.Version{Term: p.owner.term, Count: p.lastPosition}
}

// giveUpOwnership steps down as the owner. Held messages are dropped, and their callers retry with the next owner.
func (p *partition) giveUpOwnership() {
	for _, r := range p.owner.waiting {
		r.held = nil
		r.isWaiting = false
	}
	for _, r := range sched.Range(p.records) {
		r.mustHold.Store(true)
	}

	p.owner = nil
	p.isOwned.Store(false)
	p.copy = copyState{releasingSince: p.parent.opt.Now()}
	p.setNewReplicaCaughtUp(false)
	p.resetWriteProgress()
}

// restartReplicationStream asks a follower to compare its entities with the owner's.
func (p *partition) restartReplicationStream(f *follower) {
	if f.id != (streamID{}) {
		p.parent.streamRestarts.Add(1)
	}

	p.streamCount++
	f.stream = stream{id: streamID{p.owner.term, p.streamCount}, phase: streamChecking, waitingSince: p.parent.opt.Now(), listedUntil: lastKey}
	if p.parent.opt.Store == store.InFiles && f.status < reported {
		f.status = filling
		f.listedUntil = ""
		f.confirmed = confirmation{}
	}

	if p.start != nil {
		f.phase = streamBroken
		return
	}

	check := versionCheck{Term: p.assignment.Term, Alarms: p.alarms.digest, Entries: make([]byte, 0, 32*len(p.records))}
	inherited := store.Version{Term: p.owner.term, Count: p.owner.firstPosition}
	for _, key := range slices.Sorted(maps.Keys(p.records)) { // sorted, so that simulations are deterministic
		version := p.records[key].version
		check.Entries = appendEntry(check.Entries, key, version)
		if before, isRenewed := p.owner.renewed[key]; isRenewed && version == inherited {
			check.Renewed = appendEntry(check.Renewed, key, before)
		}
	}
	if p.sendSyncMessage(f.node, &syncMessage{Round: f.id, Check: &check}) != nil {
		f.phase = streamBroken
	}
}

func (f *follower) owesAnswer() bool {
	return f.phase == streamChecking || f.acked < f.sent || f.page == pageSent
}

// retryOrUpdateFollowers restarts broken streams, probes unresponsive followers, and sends progress updates to the others.
func (p *partition) retryOrUpdateFollowers(now time.Time) {
	if p.stored.Term == p.owner.term { // all copies have the new versions
		p.owner.renewed = nil
	}

	for _, f := range p.owner.followers {
		silent := now.Sub(f.waitingSince)
		switch {
		case f.phase == streamBroken:
			p.restartReplicationStream(f)
		case f.owesAnswer():
			if silent >= AnswerTimeout<<f.retries {
				p.handleSilence(f, now)
			}
		case f.phase == streamLive && p.needsProgressUpdate(f, silent):
			p.sendUpdate(f, &update{action: progressOnly})
		}
	}
}

// handleSilence probes an unresponsive replica with an empty update. A replica that is only busy confirms it after the earlier updates, and
// one that has missed a message asks for a new stream. Restarting the stream at once would discard the confirmations in flight, and add
// load to a node that is overloaded already.
func (p *partition) handleSilence(f *follower, now time.Time) {
	// A lost listing takes two timeouts, one before its probe and one after. It must double the backoff only once.
	if isFirstProbeOfListing := f.page == pageSent && f.sent == f.sentBeforePage; !isFirstProbeOfListing {
		f.retries = min(f.retries+1, maxRetries)
	}
	if isListingLost := f.page == pageSent && f.acked > f.sentBeforePage; isListingLost {
		p.restartReplicationStream(f)
		return
	}
	f.waitingSince = now
	p.sendUpdate(f, &update{action: progressOnly})
}

// needsProgressUpdate reports whether a follower should get an update although nothing has changed.
func (p *partition) needsProgressUpdate(f *follower, silence time.Duration) bool {
	hasNews := f.lastProgress.stored != p.stored || f.lastProgress.isRestored != p.isRestored
	if hasNews && f.lastProgress.stored.Before(p.owner.durable) { // if it took over in a store outage, it would hold back replies needlessly
		return true
	}

	switch {
	case p.parent.opt.Store == store.InMemory || silence < AnswerTimeout:
		return false
	case f.confirmed.term < p.assignment.Term || f.lastProgress.isRestored != p.isRestored:
		return true
	case p.parent.opt.Store == store.InDatabase:
		return hasNews
	}
	return f.confirmed.disk < f.lastProgress.position && p.isWaitingForDiskOf(f)
}

// isWaitingForDiskOf reports whether the owner needs a follower's persisted position now. Otherwise the owner learns that with the next
// change. During a live show, always asking for it would take a third more messages.
func (p *partition) isWaitingForDiskOf(f *follower) bool {
	holdsBack := p.stored.Before(p.owner.durable) || p.stored.Before(p.owner.evictionWaitsFor) || p.isFlushing()
	isNeededByEntity := holdsBack || p.owner.isWritingForRejection()
	return isNeededByEntity || f.status == awaited || f.confirmed.isDiskFailing
}

// findFollower returns the follower that a message of the current stream came from, or nil.
func (p *partition) findFollower(from envelope.NodeID, id streamID) *follower {
	for i := 0; p.owner != nil && i < len(p.owner.followers); i++ {
		if f := p.owner.followers[i]; f.node == from && f.id == id {
			return f
		}
	}
	return nil
}

// handleSnapshotRequest queues the entities' states that a replica has requested after comparing its versions with the owner's.
func (p *partition) handleSnapshotRequest(f *follower, request *snapshotRequest) {
	switch {
	case f.phase == streamChecking && request.Until == "":
		f.phase = streamCatchingUp
		if request.NeedsAlarms {
			p.queueAllAlarms(f)
		}
		if f.status == filling {
			p.queueUnstoredDurableStates(f)
		}
	case f.page == pageSent && request.NeedsEntries:
		p.sendListingPage(f, true)
		return
	case f.page == pageSent && request.Until > f.listedUntil:
		f.page = noPage
		f.listedUntil = min(request.Until, lastKey)
	default:
		return
	}

	f.waitingSince = p.parent.opt.Now()
	for c := wire.NewCursor(request.Keys); len(c.Rest()) > 0; {
		key, ok := c.Text()
		if !ok {
			break
		}
		switch key := string(key); {
		case shard.PartitionOf(key) != p.number || !store.ValidKey(key):
		case request.Until == "":
			p.queueSnapshot(f, key)
		default:
			f.markMissing(key)
			f.listedKeys++
			f.prefetcher.unread = append(f.prefetcher.unread, key)
		}
	}

	if !p.finishCatchUpIfDone(f) {
		p.scheduleSnapshots()
	}
}

// finishCatchUpIfDone checks whether everything that a follower needs has been sent. If so, it tells the follower its position and returns
// true.
func (p *partition) finishCatchUpIfDone(f *follower) bool {
	lacksStates := len(f.missing) > 0 || f.transfer != nil || f.listedUntil != lastKey
	if f.phase != streamCatchingUp || lacksStates || len(f.unsentAlarms) > 0 {
		return false
	}

	f.phase = streamLive
	f.missing = nil // although empty, these hold memory for each entity that was sent
	f.unrequested = nil
	f.prefetcher = prefetcher{}
	p.sendUpdate(f, &update{action: progressOnly, isDurable: true})
	return true
}

// handleConfirmation handles a follower's confirmation.
func (p *partition) handleConfirmation(f *follower, c *confirmation) {
	if f.phase == streamChecking { // the reply to the check was sent before this confirmation, so it is lost
		f.phase = streamBroken
		return
	}
	if c.number > f.sent || c.memory > f.lastProgress.position {
		return
	}
	if c.number > f.acked {
		// The reply to a listing (a page of the entities on the owner's disk) has a timeout, which confirmations of later updates must not
		// extend. Otherwise a busy partition would never notice that the page was lost, and the replica would never catch up.
		if f.page != pageSent || f.acked < f.sentBeforePage {
			f.waitingSince = p.parent.opt.Now()
		}
		f.acked = c.number
	}

	f.confirmed = confirmation{
		memory:        max(f.confirmed.memory, c.memory),
		disk:          max(f.confirmed.disk, c.disk),
		term:          max(f.confirmed.term, c.term),
		isDiskFailing: c.isDiskFailing,
	}
	if c.memory > 0 && f.phase == streamLive {
		f.retries = 0
		p.promoteFillingFollower(f)
	}
	p.releaseCommittedMessages()
}

// promoteFillingFollower advances the status of a follower that was catching up, and has just confirmed that it gets every change.
func (p *partition) promoteFillingFollower(f *follower) {
	if f.status == filling {
		f.status = awaited
		f.promoteAt = f.lastProgress.position
	}
	isOnDisk := p.parent.opt.Store != store.InFiles || f.confirmed.disk >= f.promoteAt
	if f.status == awaited && f.confirmed.memory >= f.promoteAt && isOnDisk {
		f.status = reported
		f.listedKeys = 0
		p.owner.lastReport = catchUpReport{node: f.node, term: p.assignment.Term}
		p.setNewReplicaCaughtUp(true)
	}
}

// sendUpdate sends the next update of a stream.
func (p *partition) sendUpdate(f *follower, u *update) {
	if f.phase == streamBroken {
		return
	}
	if !f.owesAnswer() {
		f.waitingSince = p.parent.opt.Now() // the reply timeout starts now
	}

	f.sent++
	u.stream = f.id
	u.number = f.sent
	u.position = 0

	if f.phase == streamLive {
		u.position = p.lastPosition
		u.stored = p.stored
		u.storedBatch = p.storedBatch
		u.isRestored = p.isRestored
		f.lastProgress.position = u.position
		f.lastProgress.stored = u.stored
		f.lastProgress.isRestored = u.isRestored
	}

	e := envelopePool.Get().(*envelope.Envelope)
	e.Kind = envelope.Replicate
	e.Key = u.key
	e.Payload = u.appendEncoded(e.Payload)

	if p.sendPooledEnvelope(f.node, e) != nil {
		f.phase = streamBroken
	}
}

// setNewReplicaCaughtUp records whether the partition's new replica has caught up.
func (p *partition) setNewReplicaCaughtUp(isCaughtUp bool) {
	ps := p.parent
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if !isCaughtUp {
		ps.filled.Remove(p.number)
		return
	}
	ps.filled.Add(p.number)
	ps.isReported = false
	ps.opt.Wake()
}

func (ps *Partitions) setFilledReportTerm(tableTerm uint64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.filledTerm = tableTerm
	ps.isReported = false
	if tableTerm != 0 && ps.opt.Wake != nil {
		ps.opt.Wake()
	}
}
