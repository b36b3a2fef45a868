package replica

import (
	"errors"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// Router delivers the messages of an outbox.
type Router interface {
	Self() envelope.NodeID
	Table() *shard.Table
	Route(e *envelope.Envelope) error
	ToNode(n envelope.NodeID, e *envelope.Envelope) error
}

// Policy holds the dependencies that all outboxes of a node share. Its fields do not change.
type Policy struct {
	Router     Router
	Partitions *Partitions
}

// HasStore reports whether the state of an evicted entity can be loaded again.
func (policy *Policy) HasStore() bool { return policy.Partitions.opt.Store != store.InMemory }

// Outbox holds back an entity's outgoing messages until the state behind them is replicated to every copy, and its durable changes are
// persisted. It belongs to one entity, and so to one goroutine. The zero value is ready to use.
//
// Invariants:
//   - batch, isDurable, flushesFirst and needsFlush describe the message being handled, and Finish clears them. The flags are independent.
//   - Nothing leaves before Finish has committed the change of the message that sent it.
//   - Once this node has stopped being the owner, nothing leaves. The next owner knows all that has left before.
type Outbox struct {
	// Barrier applies to all messages that are sent from now on.
	Barrier Barrier
	// UsesStore says that the entity makes durable changes; see InDoubt.
	UsesStore bool

	partition    *partition    // nil until the entity has handled something
	record       *Record       // nil: the entity has no state
	batch        *messageBatch // what the entity has sent while handling the current message; nil: nothing
	isDurable    bool          // the message being handled has changed something durable
	flushesFirst bool          // further messages wait until the current change is persisted, as long as the store works
	needsFlush   bool          // the message being handled has sent something with AfterStore or SendAfterFlush
}

// Barrier specifies what a message waits for, besides replication. Messages with the same barrier are sent in order. Others may overtake
// them.
type Barrier uint8

// The barriers.
const (
	AfterDurable Barrier = iota // the entity's durable changes are persisted
	AfterCopies                 // replication only: the message depends on no unpersisted durable change
	AfterStore                  // the entity's whole state is persisted; it is written at once
)

const (
	// MaxState is the largest state that one entity should have, in bytes.
	MaxState = 64 << 20
	// maxWhole is the largest state that a copy accepts. It is far above MaxState, because a rejected state blocks its whole partition.
	maxWhole = 16 * MaxState
)

// maxHeldEver is the hard limit on an entity's held messages, including those that no call has caused. For example, a room that tallies
// the answers of a show sends a few to each node. The minimum must leave room for a reply after all that a room sends when it is loaded.
var maxHeldEver = knob.New("outbox: all messages", 64<<10, 64)

// MaxHeld is how many messages of one entity may wait. Beyond it, calls are rejected.
var MaxHeld = knob.New("outbox: messages before calls are rejected", 1024, 4)

type outgoingMessage struct {
	env        envelope.Envelope
	node       envelope.NodeID // zero: by key
	barrier    Barrier
	wantsFlush bool // it also waits until the whole state is persisted, but only while the store works
	usesStore  bool // Outbox.UsesStore
}

// messageBatch holds the messages that an entity sends while it handles one message. Batches are pooled, so that an idle entity holds none.
type messageBatch struct{ list []outgoingMessage }

var batches = sync.Pool{New: func() any { return new(messageBatch) }}

// maxPooledBatch is the longest batch that is returned to the pool.
const maxPooledBatch = 256

// Route queues e to be routed by its key after the current message is handled.
func (o *Outbox) Route(e *envelope.Envelope) { o.queueMessage(e, envelope.NodeID{}, o.Barrier) }

// RouteBehind is Route with a barrier for this message alone.
func (o *Outbox) RouteBehind(b Barrier, e *envelope.Envelope) {
	o.queueMessage(e, envelope.NodeID{}, b)
}

// ToNode queues e to be sent to a node after the current message is handled.
func (o *Outbox) ToNode(n envelope.NodeID, e *envelope.Envelope) { o.queueMessage(e, n, o.Barrier) }

// SendAfterFlush queues e for a node, or for the entity of its key if node is zero. While the store works, e waits as with AfterStore. If
// the store fails, now or during that wait, e waits only for the barrier b, and leaves with envelope.FlagUnsaved.
func (o *Outbox) SendAfterFlush(b Barrier, node envelope.NodeID, e *envelope.Envelope) {
	o.queueMessage(e, node, b)
	o.batch.list[len(o.batch.list)-1].wantsFlush = true
	o.needsFlush = true
}

func (o *Outbox) queueMessage(e *envelope.Envelope, node envelope.NodeID, b Barrier) {
	if o.batch == nil {
		o.batch = batches.Get().(*messageBatch)
	}
	o.batch.list = append(o.batch.list, outgoingMessage{env: *e, node: node, barrier: b})
	o.needsFlush = o.needsFlush || b == AfterStore
}

// HasMessages reports whether the message being handled has sent anything.
func (o *Outbox) HasMessages() bool { return o.batch != nil }

// returnToPool releases the batch for reuse.
func (b *messageBatch) returnToPool() {
	if b == nil {
		return
	}
	clear(b.list)
	b.list = b.list[:0]
	if cap(b.list) <= maxPooledBatch {
		batches.Put(b)
	}
}

// MarkDurable marks the change of the message being handled as durable, see AfterDurable.
func (o *Outbox) MarkDurable() { o.isDurable = true }

// FlushFirst holds the entity's further messages until the current message's change is persisted. Unlike a durable change, it waits only as
// long as the store works: a show continues without its database.
func (o *Outbox) FlushFirst() { o.flushesFirst = true }

// MustHold reports whether the entity's messages must be held: a change is not replicated yet, an awaited change is not persisted yet, or
// this node is no longer the owner.
func (o *Outbox) MustHold() bool {
	if o.record == nil {
		return o.partition != nil && !o.partition.isOwned.Load()
	}
	return o.record.mustHold.Load()
}

// WouldHold reports whether a message with this barrier would have to wait.
func (o *Outbox) WouldHold(b Barrier) bool {
	if !o.MustHold() {
		return false
	}

	p := o.partition
	r := o.record
	p.mu.Lock()
	defer p.mu.Unlock()
	if r == nil || !o.mayCommit(r.key) {
		return true
	}
	return r.awaitsFlush || p.isAwaitingCopiesOrStore(r.version, r.versionToStore(b))
}

// Mark implements resend.Outbox.
func (o *Outbox) Mark() uint64 {
	if o.partition == nil {
		return 0
	}
	return o.partition.lastHeld.Load()
}

// Holds implements resend.Outbox. A room may have thousands of timers and held messages, so only its oldest ones are compared. A
// player's are all compared, because a message of one part overtakes those of another that wait for the store.
func (o *Outbox) Holds(mark uint64, kind envelope.Kind, key string) bool {
	const maxCompared = 64
	if o.record == nil || !o.MustHold() {
		return false
	}

	o.partition.mu.Lock()
	defer o.partition.mu.Unlock()
	_, isPlayer := envelope.PlayerOf(o.record.key)
	for i := 0; i < len(o.record.held) && o.record.held[i].number <= mark; i++ {
		e := &o.record.held[i].env
		matches := e.Kind == kind && (key == "" || e.Key == key)
		if matches || i == maxCompared && !isPlayer {
			return true
		}
	}
	return false
}

// MayLackDurableChange reports whether the entity has an unpersisted durable change, or the outbox cannot know yet.
func (o *Outbox) MayLackDurableChange() bool {
	if o.record == nil || !o.MustHold() {
		return o.partition == nil
	}
	o.partition.mu.Lock()
	defer o.partition.mu.Unlock()
	return o.partition.stored.Before(o.record.durable)
}

// Errors with which an entity rejects calls.
var (
	ErrCopyBehind = errors.New("the copy is behind")
	ErrUnstored   = errors.New("an earlier change must be persisted first, but the store is not available")
)

// Refusal returns why the entity should reject calls at once, because their replies would wait for too long at the current barrier. Usually
// it is nil.
func (o *Outbox) Refusal() error {
	if o.record == nil || !o.MustHold() {
		return nil
	}

	p := o.partition
	p.mu.Lock()
	defer p.mu.Unlock()

	held := o.record.held
	isUnstored := p.stored.Before(o.record.versionToStore(o.Barrier))
	switch {
	case p.owner == nil:
	case isUnstored && p.checkDurableChangesPossible() != nil:
		return ErrUnstored
	case !MaxHeld.IsReached(len(held)):
	case p.owner.isWritingForRejection() && p.isWritingFirstChange(o.record):
		return ErrCopyBehind
	case isUnstored || p.owner.confirmed.Before(held[len(held)-MaxHeld.Value()].version):
		return ErrCopyBehind
	}
	return nil
}

// CanHoldUrgent reports whether an urgent call can wait for the copies although Refusal rejects others. The rest of maxHeldEver is
// reserved for messages that no call has caused.
func (o *Outbox) CanHoldUrgent() bool {
	if !errors.Is(o.Refusal(), ErrCopyBehind) {
		return false
	}
	o.partition.mu.Lock()
	defer o.partition.mu.Unlock()
	return len(o.record.held) < maxHeldEver.Value()/2
}

// attachToPartition connects the outbox of a new entity to its partition. If the partition already has an empty record (its entry for an
// entity's state) from which this entity is being built, the outbox takes that over.
func (o *Outbox) attachToPartition(ps *Partitions, key string) {
	p := ps.lockPartition(shard.PartitionOf(key))
	defer p.mu.Unlock()
	o.partition = p
	if r := p.records[key]; r.isReservedAndEmpty() {
		o.record = r
		r.phase = running
	}
}

// mayCommit reports whether this node owns the partition, and the outbox's entity is still the current one for the key. The partition must
// be locked.
func (o *Outbox) mayCommit(key string) bool {
	p := o.partition
	if o.record == nil { // with a store, every entity gets a record when it is loaded
		return p.owner != nil && p.records[key] == nil && p.parent.opt.Store == store.InMemory
	}
	return p.owner != nil && o.record.phase == running
}

// Finish completes the handling of a message. The change goes to the copies and the store. The entity's outgoing messages are sent or held.
func (o *Outbox) Finish(policy *Policy, key string, change *state.Change) {
	if o.partition == nil {
		o.attachToPartition(policy.Partitions, key)
	}

	p := o.partition
	b := o.batch
	isDurable := o.isDurable
	flushesFirst := o.flushesFirst
	needsFlush := o.needsFlush
	o.needsFlush = false
	o.batch = nil
	o.isDurable = false
	o.flushesFirst = false

	b.bundlePushes()
	needsStore := isDurable || needsFlush
	isRead := change.Empty() && !needsStore
	if isRead && !o.MustHold() && !o.mayHoldAnyRejection(b) { // the fast path
		for i := 0; b != nil && i < len(b.list); i++ {
			p.parent.opt.SendCommitted(&b.list[i].env, b.list[i].node)
		}
		b.returnToPool()
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	defer b.returnToPool()

	if !o.mayCommit(key) { // the node was replaced as owner: nobody may observe this change. The worker drops the entity next
		o.markChangeAsUnreplicated(change, isDurable)
		return
	}

	if !change.Empty() {
		if o.record == nil {
			o.record = p.addRecord(key)
			o.record.phase = running
			o.record.base = nowhere
		}
		p.commitChange(o.record, change, edit, isDurable)
	} else if isDurable && o.record != nil && o.record.base == shared {
		p.requireStoreWriteBeforeSending(o.record)
		p.holdMessagesIfUncommitted(o.record)
		if p.parent.opt.Store == store.InFiles && p.stored.Before(o.record.durable) {
			p.sendToFollowers(&update{action: progressOnly, isDurable: true})
		}
	}

	if flushesFirst && o.record != nil && p.beginFlush() {
		o.record.awaitsFlush = true
		p.startHoldingMessages(o.record)
	}

	if needsFlush && o.record != nil && p.stored.Before(o.record.versionToStore(AfterStore)) {
		p.beginFlush()
		p.startHoldingMessages(o.record)
	}

	for i := 0; b != nil && i < len(b.list); i++ {
		b.list[i].usesStore = o.UsesStore
		p.sendOrHoldMessage(o.record, &b.list[i])
	}
}

// markChangeAsUnreplicated records a change that no other node will learn of.
func (o *Outbox) markChangeAsUnreplicated(change *state.Change, isDurable bool) {
	switch r := o.record; {
	case r == nil:
		o.record = &Record{phase: removed}
		o.record.mustHold.Store(true)
	case r.phase == running && !change.Empty():
		r.version = store.Version{}
		r.base = shared
		if isDurable {
			o.partition.requireStoreWriteBeforeSending(r)
		}
	}
}

// SendAfterCommit sends to a node after everything else that the message sent. Call it after Finish. It copies e only if e has to wait.
func (o *Outbox) SendAfterCommit(policy *Policy, n envelope.NodeID, e *envelope.Envelope) {
	if !o.MustHold() && !o.mayHoldRejection(e) {
		policy.Partitions.opt.SendCommitted(e, n)
		return
	}
	p := o.partition
	p.mu.Lock()
	defer p.mu.Unlock()
	if o.record != nil && o.mayCommit(o.record.key) {
		p.sendOrHoldMessage(o.record, &outgoingMessage{env: *e, node: n, barrier: o.Barrier, usesStore: o.UsesStore})
	}
}

// Restored is called when an entity has been built from the state s, before it changes anything. The function whole writes the entity's
// whole state into a change.
func (o *Outbox) Restored(policy *Policy, key string, s state.Sections, whole func(*state.Change)) {
	p := policy.Partitions.lockPartition(shard.PartitionOf(key))
	defer p.mu.Unlock()

	o.partition = p
	r := p.records[key]
	if r == nil && o.mayCommit(key) {
		r = p.addRecord(key)
		r.phase = running
	}
	if r == nil || r.phase == inactive {
		o.markChangeAsUnreplicated(nil, false)
		return
	}

	isOwnState := r.phase == building // otherwise it replaces an entity that panicked, perhaps after changing something
	o.record = r
	r.phase = running
	r.sections = state.Packed{}

	if isOwnState && (r.base == shared || p.owner == nil) {
		return
	}

	var all state.Change
	whole(&all)
	switch {
	case isOwnState:
		p.sendLoadedStateToFollowers(r, &all)
	case p.owner != nil:
		r.base = nowhere
		p.commitChange(r, &all, edit, false)
	default:
		o.markChangeAsUnreplicated(&all, false)
	}
}

// IsStored reports whether the whole state is persisted and can be loaded again. If so, the entity may be evicted.
func (o *Outbox) IsStored() bool {
	if o.record == nil {
		return false
	}
	o.partition.mu.Lock()
	defer o.partition.mu.Unlock()
	return o.mayCommit(o.record.key) && !o.partition.owner.isCutOff && o.partition.isStoredAndEvictable(o.record)
}

// Drop tells the copies that the entity has left memory. If hasState is false, the store deletes it too. The alarm loads it again, and so
// does a scan of one of the followedTopics.
func (o *Outbox) Drop(policy *Policy, key string, hasState bool, alarm Alarm, followedTopics ...string) {
	if o.partition == nil {
		o.attachToPartition(policy.Partitions, key)
	}

	p := o.partition
	r := o.record
	p.mu.Lock()
	defer p.mu.Unlock()

	switch {
	case r == nil || !o.mayCommit(key):
	case hasState || r.base == nowhere || p.parent.opt.Store == store.InMemory: // a follower may have a snapshot even of an empty state
		p.setAlarm(key, alarm, followedTopics...)
		p.evictRecord(r)
	default:
		p.deleteEntityState(r, false)
	}
	o.record = nil
}

// Errors of CheckStorable.
var (
	errCutOff          = errors.New("this node is cut off from the majority of the cluster's nodes")
	errFenced          = errors.New("the database knows a newer owner of the partition, and rejects writes from this node")
	errLocked          = errors.New("another transaction has locked a row in the database")
	errCopyDiskFailing = errors.New("the disk of a replica node is failing")
	errLoneHolder      = errors.New("this node has the only replica of the partition, and a durable change needs two disks")
)

// loneGrace is how long durable changes wait for a second replica, if the owner is the only one left, before they are rejected. After a
// restart of all nodes that is usually enough.
const loneGrace = 3 * time.Second

// expectsCopySoon reports whether a lone owner should still begin durable changes. A first copy, as after a restore, may take minutes. An
// entity with a durable change would wait for it, and could not even be read.
func (p *partition) expectsCopySoon() bool {
	return p.assignment.IsReplicated() && p.parent.opt.Now().Sub(p.owner.loneSince) <= loneGrace
}

// CheckStorable returns nil when durable changes of an entity are possible now. Otherwise a durable change must not be started, because it
// could not be acknowledged.
func (policy *Policy) CheckStorable(key string) error {
	p := policy.Partitions.lockPartition(shard.PartitionOf(key))
	defer p.mu.Unlock()
	return p.checkDurableChangesPossible()
}

func (p *partition) checkDurableChangesPossible() error {
	switch o := p.owner; {
	case o == nil: // the reply will not be sent anyway
	case o.isCutOff:
		return errCutOff
	case o.isLone() && !p.expectsCopySoon():
		return errLoneHolder
	case p.writes.isFenced:
		return errFenced
	case p.writes.isLocked:
		return errLocked
	case slices.ContainsFunc(o.followers, func(f *follower) bool { return f.status != filling && f.confirmed.isDiskFailing }):
		return errCopyDiskFailing
	}
	return p.parent.StoreFailure()
}
