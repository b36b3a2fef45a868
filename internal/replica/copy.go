package replica

import (
	"cmp"
	"errors"
	"strings"
	"sync"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// copyState is the replication state of a partition on a node that does not own it. The entities' states are in partition.records.
type copyState struct {
	stream           streamID            // zero: no version check received yet
	applied          uint64              // the number of the last update of the stream that was applied
	position         uint64              // this node has everything up to here
	urgent           uint64              // the owner waits until this position is persisted
	awaitingSnapshot map[string]struct{} // entities that differ from the owner's: their changes are ignored until the snapshot has come
	partial          *partialSnapshot
	gapReportedIn    streamID // the last stream in which this node reported a missing update to the owner

	hasReportedDiskFailure bool      // the last confirmation reported a disk failure
	releasingSince         time.Time // since when the workers should release the entities of this partition; zero: they have
}

// partialSnapshot is a large state of which only some pieces have arrived.
type partialSnapshot struct {
	key      string
	sections state.Packed
	size     int
}

// pendingVersionCheck is an owner's version check that this node cannot handle yet: it came before the partition table that it refers to,
// or while this node's workers still had the partition's entities.
type pendingVersionCheck struct {
	from   envelope.NodeID
	stream streamID
	term   uint64
}

// Receive handles a message of kind Replicate, Confirm or Sync from another node. e is needed only during the call.
func (ps *Partitions) Receive(from envelope.NodeID, e *envelope.Envelope) {
	if int(e.Partition) >= shard.Partitions {
		return
	}

	p := ps.lockPartition(e.Partition)
	defer p.mu.Unlock()
	switch e.Kind {
	case envelope.Replicate:
		if u, ok := parseUpdate(e); ok && p.acceptsUpdatesFrom(from, u.stream) {
			p.handleUpdate(&u)
		}
	case envelope.Confirm:
		c, ok := parseConfirmation(e.Payload)
		if f := p.findFollower(from, c.stream); ok && f != nil {
			p.handleConfirmation(f, &c)
		}
	case envelope.Sync:
		var m syncMessage
		if envelope.Unmarshal(e.Payload, &m) == nil {
			p.handleSyncMessage(from, &m)
		}
	default: // the other kinds are not for partitions
	}
}

func (p *partition) handleSyncMessage(from envelope.NodeID, m *syncMessage) {
	switch f := p.findFollower(from, m.Round); {
	case m.Query != nil:
		p.answerFileQuery(from, m.Round, m.Query)
	case m.Answer != nil:
		p.handleFileAnswer(from, m.Round, m.Answer)
	case m.Check != nil:
		p.handleVersionCheck(pendingVersionCheck{from: from, stream: m.Round, term: m.Check.Term}, m.Check)
	case m.Listing != nil && p.acceptsUpdatesFrom(from, m.Round):
		p.requestKeysDifferingFromListing(m.Round, m.Listing)
	case f == nil:
	case m.Wants != nil:
		p.handleSnapshotRequest(f, m.Wants)
	case m.Restart != nil && m.Restart.IsReady:
		p.restartReplicationStream(f)
	case m.Restart != nil:
		f.phase = streamBroken
	}
}

// applyTableAsNonOwner applies a table that does not name this node as the owner. old is the partition's assignment in the table before.
func (p *partition) applyTableAsNonOwner(old *shard.Assignment) {
	switch {
	case !p.acceptsUpdatesFrom(p.ownerNode, p.copy.stream):
		p.copy = copyState{releasingSince: p.copy.releasingSince}
	case p.assignment.Term != old.Term:
		p.sendConfirmation() // the owner waits for this before it writes to a database in the new term
	}
	p.askToRepeatVersionCheck()
}

// acceptsUpdatesFrom reports whether this node accepts the partition's state from a node, which must be the current owner (rule 2). Suppose
// that an owner was paused, and another node has replaced it. However late it wakes up, no copy confirms its changes, so it cannot
// acknowledge anything.
func (p *partition) acceptsUpdatesFrom(from envelope.NodeID, id streamID) bool {
	isFollower := p.role == shard.Copy || p.role == shard.Filling
	return isFollower && from == p.ownerNode && id.OwnerTerm == p.assignment.OwnerTerm
}

// canAnswerVersionCheck reports whether this node can now compare its entities' versions with those that the owner has sent. It must first
// have the partition table that the owner refers to. Otherwise an older table that is still in flight could take this node's replica away,
// and the node would delete the states that it has just confirmed.
func (p *partition) canAnswerVersionCheck(c *pendingVersionCheck) bool {
	hasAllRecords := p.copy.releasingSince.IsZero() && !p.isPreloading
	return p.acceptsUpdatesFrom(c.from, c.stream) && p.assignment.Term >= c.term && hasAllRecords
}

// askToRepeatVersionCheck asks the owner to repeat a version check that came too early, once it can be handled. Otherwise players would
// wait for the owner's timeout whenever a partition moves.
func (p *partition) askToRepeatVersionCheck() {
	if c := p.earlyCheck; c != nil && p.canAnswerVersionCheck(c) {
		p.earlyCheck = nil
		_ = p.sendSyncMessage(c.from, &syncMessage{Round: c.stream, Restart: &restartRequest{IsReady: true}})
	}
}

// fork records that a copy has left its stream because it was cut off. Under the policy "available" it may then own the partition, and
// change it. If the same owner is still there afterwards, that owner knows nothing of this, so the copy must ask for a version check.
type fork struct {
	stream   streamID
	hasOwned bool
	askAt    time.Time
}

// trackFork is called with the partition's new role, before the old stream is dropped.
func (p *partition) trackFork(t *shard.Table) {
	switch {
	case t.IsCutOff:
		p.fork.stream = cmp.Or(p.copy.stream, p.fork.stream)
		p.fork.hasOwned = p.fork.hasOwned || p.role == shard.Owner
	case !p.acceptsUpdatesFrom(p.ownerNode, p.fork.stream): // any later stream begins with a check
		p.fork = fork{}
	}
}

// askToUndoFork repeats its request until a version check arrives. The owner ignores the repetitions, because they name an old stream.
func (p *partition) askToUndoFork(now time.Time) {
	if p.acceptsUpdatesFrom(p.ownerNode, p.fork.stream) && !now.Before(p.fork.askAt) {
		p.fork.askAt = now.Add(AnswerTimeout)
		_ = p.sendSyncMessage(p.ownerNode, &syncMessage{Round: p.fork.stream, Restart: &restartRequest{}})
	}
}

// handleVersionCheck compares the entities in memory with those of the owner, and asks for the states that differ.
func (p *partition) handleVersionCheck(c pendingVersionCheck, check *versionCheck) {
	if !p.canAnswerVersionCheck(&c) {
		if p.earlyCheck == nil || c.term >= p.earlyCheck.term {
			p.earlyCheck = &c
		}
		return
	}

	ownerVersions, ok := parseEntries(check.Entries)
	renewed, isRenewedOK := parseEntries(check.Renewed)
	if !ok || !isRenewedOK {
		return
	}

	laterCheck := p.earlyCheck
	if laterCheck != nil && laterCheck.term <= c.term {
		laterCheck = nil
	}
	p.earlyCheck = cmp.Or(laterCheck, &c)
	if p.preloadFromFiles(ownerVersions) {
		return
	}
	p.earlyCheck = laterCheck

	p.fork = fork{}
	p.copy = copyState{stream: c.stream, awaitingSnapshot: map[string]struct{}{}}
	p.resetWriteProgress()
	var keys []byte
	want := func(key string) {
		p.copy.awaitingSnapshot[key] = struct{}{}
		keys = wire.AppendStr(keys, key)
	}
	for key, version := range sched.Range(ownerVersions) {
		r := p.records[key]
		if r != nil && r.hasVersion(renewed[key]) {
			p.renewVersion(r, version)
		}
		if r != nil && r.hasVersion(version) {
			r.base = shared
			r.isEvicted = false
		} else {
			want(key)
		}
	}

	for key, r := range sched.Range(p.records) {
		switch _, isListed := ownerVersions[key]; {
		case isListed:
		case p.parent.opt.Store == store.InFiles: // the owner's files may have another state than the files here
			want(key)
		default: // otherwise a state that was deleted would come back after the next crash
			p.removeRecord(r)
		}
	}

	needsAlarms := p.alarms.digest != check.Alarms
	if needsAlarms {
		p.alarms = alarmSet{}
		p.isRestored = false // if this node takes over before it has caught up, it has to scan the store
	}
	_ = p.sendSyncMessage(c.from, &syncMessage{Round: c.stream, Wants: &snapshotRequest{Keys: keys, NeedsAlarms: needsAlarms}})
}

// hasVersion reports whether the changes that follow v can be applied to this replica, in memory and in its files.
func (r *Record) hasVersion(v store.Version) bool {
	return r.version == v && r.hasCommittedVersion() && r.phase != running
}

// handleUpdate applies and confirms an update from the partition's owner. After a gap, it asks the owner to restart the stream.
func (p *partition) handleUpdate(u *update) {
	c := &p.copy
	if u.stream == c.stream && u.number <= c.applied {
		return
	}

	if u.stream != c.stream || u.number != c.applied+1 || !p.applyUpdate(u) {
		isNewGap := c.gapReportedIn != u.stream && p.earlyCheck == nil
		if isNewGap || u.action == progressOnly { // a probe always gets a reply, because the first request may have been lost
			c.gapReportedIn = u.stream
			_ = p.sendSyncMessage(p.ownerNode, &syncMessage{Round: u.stream, Restart: &restartRequest{}})
		}
		return
	}

	c.applied = u.number
	if u.position > 0 {
		p.stored = u.stored
		p.storedBatch = u.storedBatch
		p.isRestored = u.isRestored
	}
	if u.isDurable {
		c.urgent = max(c.urgent, u.position)
	}

	c.position = max(c.position, u.position)
	if u.position > p.writes.position {
		p.scheduleStoreWrite(urgencyOf(u.isDurable))
	}
	p.sendConfirmation()
}

// isDiskFailing reports whether this node has received changes from the partition's owner that it cannot write to its disk.
func (p *partition) isDiskFailing() bool { return p.isDiskBehind() && p.parent.StoreFailure() != nil }

func (p *partition) isDiskBehind() bool {
	return p.parent.opt.Store == store.InFiles && p.writes.position < p.copy.position
}

func (p *partition) sendConfirmation() {
	c := confirmation{stream: p.copy.stream, number: p.copy.applied, memory: p.copy.position, disk: p.writes.position, term: p.assignment.Term}
	c.isDiskFailing = p.isDiskFailing()
	p.copy.hasReportedDiskFailure = c.isDiskFailing
	e := envelopePool.Get().(*envelope.Envelope)
	e.Kind = envelope.Confirm
	e.Payload = c.appendEncoded(e.Payload)
	_ = p.sendPooledEnvelope(p.ownerNode, e) // if it is lost, the owner asks again
}

// applyUpdate applies an update to this node's replica of the partition. It returns false when the update is corrupt, or does not fit what
// this node has.
func (p *partition) applyUpdate(u *update) bool {
	if u.action == progressOnly {
		return true
	}
	if u.action == setAlarms {
		return p.alarms.apply(u.body)
	}
	if shard.PartitionOf(u.key) != p.number {
		return false
	}

	c := &p.copy
	r := p.records[u.key]
	_, isAwaited := c.awaitingSnapshot[u.key]
	switch u.action {
	case whole:
		return p.applySnapshotPiece(&partialSnapshot{key: strings.Clone(u.key)}, u)
	case piece:
		return c.partial != nil && c.partial.key == u.key && p.applySnapshotPiece(c.partial, u)
	case evict:
		delete(c.awaitingSnapshot, u.key)
		if r != nil && (isAwaited || r.hasNoPendingWrites()) {
			p.removeRecord(r)
		} else if r != nil {
			r.isEvicted = true
		}
		return true
	case edit:
		return isAwaited || r != nil && p.applyEdit(r, u)
	default:
		return false
	}
}

var resolvers = sync.Pool{New: func() any { return new(state.Resolver) }}

func (p *partition) applyEdit(r *Record, u *update) bool {
	change := u.body
	err := r.sections.Apply(change)
	if errors.Is(err, state.ErrPatches) {
		resolver := resolvers.Get().(*state.Resolver)
		defer resolvers.Put(resolver)
		if change, err = resolver.Resolve(&r.sections, change); err == nil {
			err = r.sections.Apply(change)
		}
	}

	if err != nil {
		return false
	}

	follows := r.version
	p.setVersionFromUpdate(r, u)
	p.queueChangeForWrite(r, follows, change, false)
	return true
}

// applySnapshotPiece adds a piece to a whole state. When the last piece has come, that state replaces the current one.
func (p *partition) applySnapshotPiece(snapshot *partialSnapshot, u *update) bool {
	snapshot.size += len(u.body)
	if snapshot.size > maxWhole || snapshot.sections.Apply(u.body) != nil {
		return false
	}
	if u.hasMore {
		p.copy.partial = snapshot
		return true
	}
	if p.copy.partial == snapshot {
		p.copy.partial = nil
	}

	delete(p.copy.awaitingSnapshot, snapshot.key)
	r := p.records[snapshot.key]
	if r != nil && r.phase == running { // its worker is blocked
		p.removeRecord(r)
	}
	if r == nil || r.phase == removed {
		r = p.addRecord(snapshot.key)
	}

	r.sections = snapshot.sections
	r.phase = inactive
	r.base = shared
	r.durable = store.Version{}
	r.needsVersion = false
	r.isEvicted = false
	p.setVersionFromUpdate(r, u)
	p.queueWholeStateForWrite(r)
	return true
}

func (p *partition) setVersionFromUpdate(r *Record, u *update) {
	r.version = u.version
	r.changedAt = p.parent.now.Load() - int64(u.idle)
	if u.isDurable {
		r.durable = u.version
	}
}
