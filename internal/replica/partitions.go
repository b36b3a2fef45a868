package replica

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// Partitions keeps the committed state of every partition that this node has a seat for.
//
// Every partition has its own lock. Workers, the readers of mesh links, the feeder and the Keeper hold it for microseconds. Nothing that is
// called under it may wait. Methods may be called from any goroutine.
type Partitions struct {
	opt   PartitionsOptions
	table atomic.Pointer[shard.Table]
	parts [shard.Partitions]partition

	epoch time.Time
	now   atomic.Int64 // nanoseconds from epoch to the last Tick: cheaper than the clock, and exact enough for idle times

	budget   int       // bytes that Feed may still send to filling nodes
	refilled time.Time // when the budget was last renewed

	storing storing

	mu         sync.Mutex         // guards what follows; locked after a partition's lock, never before it
	hungry     shard.PartitionSet // partitions with followers that need whole states
	filled     shard.PartitionSet // partitions whose filling node has everything
	filledBy   uint64             // the table for which filled is true; 0: one is being installed
	isReported bool               // opt.Filled knows both
}

// PartitionsOptions configures Partitions. The functions must not block. They must not call back into Partitions unless their comment says
// so.
type PartitionsOptions struct {
	Self  envelope.NodeID
	Store store.Kind // a store needs a Keeper
	// Send queues a copy of e for another node, in order. An error means that e was not sent.
	Send func(to envelope.NodeID, e *envelope.Envelope) error
	// Leave sends a message whose state is safe. It goes to node, or to the entity of its key if node is zero.
	Leave func(e *envelope.Envelope, node envelope.NodeID)
	// Whole calls f on the worker of an entity, with the entity's whole state, or with nil if it is not in memory. f calls back into
	// Partitions.
	Whole func(key string, f func(whole *state.Change))
	// Room reports whether a node's queue has room for states that no player waits for.
	Room func(to envelope.NodeID) bool
	// IsBusy reports whether filling nodes have to wait for more urgent work. It may be nil.
	IsBusy func() bool
	// Committed gets the time until all copies had a change, for a sample of the changes. It may be nil.
	Committed func(seconds float64)
	// Wake asks for a call of Feed.
	Wake func()
	// Now returns the time; nil: time.Now.
	Now func() time.Time
	// Filled gets all partitions of this node whose filling node has everything, by the table with this number.
	Filled func(table uint64, parts shard.PartitionSet)
}

// partition is what this node has of one partition.
type partition struct {
	all     *Partitions
	number  uint16
	isOwned atomic.Bool // owner is set

	mu      sync.Mutex // guards what follows
	role    shard.Role
	line    shard.Assignment
	leader  envelope.NodeID // the owner by this node's table; zero: there is none
	records map[string]*Record
	stored  store.Version // the store has every change up to this one, as far as this node knows

	// isRestored says that all entities with unfinished work are in memory. After a start from the store the owner has to look for them.
	isRestored bool

	last   uint64 // the position of the last change that this node has made as an owner; it never falls
	rounds uint64 // how many rounds this node has started

	owner   *ownerState // nil: this node is not the owner
	copy    copyState
	early   *earlyCheck
	saving  saving
	reading reading
}

// NewPartitions returns the partitions of a node that has no state in memory yet.
func NewPartitions(opt PartitionsOptions) *Partitions {
	if opt.Now == nil {
		opt.Now = time.Now
	}

	ps := &Partitions{opt: opt, epoch: opt.Now()}
	ps.storing.wake, ps.storing.reads = make(chan struct{}, 1), make(chan read, readsFor(opt.Store))
	ps.table.Store(shard.Initial())
	for i := range ps.parts {
		ps.parts[i].all = ps
		ps.parts[i].number = uint16(i)
	}
	return ps
}

// lock returns a partition, locked.
func (ps *Partitions) lock(part uint16) *partition {
	p := &ps.parts[part]
	p.mu.Lock()
	return p
}

// each yields all partitions. Each is locked while it is yielded.
func (ps *Partitions) each(yield func(*partition) bool) {
	for part := range uint16(shard.Partitions) {
		p := ps.lock(part)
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
func (ps *Partitions) Owns(part uint16) bool {
	return int(part) < shard.Partitions && ps.parts[part].isOwned.Load()
}

// Change says what a new table means for this node. A partition that starts from the store on its present owner is in both lists.
type Change struct {
	Lost   []uint16 // the entities of these partitions must stop: give each one's state to Put, then call Released
	Gained []uint16 // this node runs the entities of these partitions from now on: see Keys and Take
}

// Install adopts a new table. Tables must be installed in order.
func (ps *Partitions) Install(t *shard.Table) (c Change) {
	before := ps.table.Swap(t)
	ps.setFilledBy(0)
	roles := t.Roles(ps.opt.Self)
	isListed := t.MemberOf(ps.opt.Self) != nil
	wasListed := before.MemberOf(ps.opt.Self) != nil
	for p := range ps.each {
		was := p.role
		old := p.line
		p.role = roles[p.number]
		p.line = t.Assignments[p.number]
		p.leader, _ = t.OwnerOf(p.number)

		startsAnew := p.line.StartTerm > before.Term || !t.Follows(before)
		if p.owner != nil && (p.role != shard.Owner || startsAnew) {
			c.Lost = append(c.Lost, p.number)
			p.resign()
		}

		// A table that does not list this process may still name its data directory (rule 6).
		isNews := was != shard.Nothing || !wasListed
		isUnnamed := p.role == shard.Nothing && isListed && isNews
		if startsAnew || isUnnamed {
			p.dropMemory(isUnnamed)
		}
		if p.role != shard.Owner {
			p.follow(&old)
			continue
		}
		if p.owner == nil {
			c.Gained = append(c.Gained, p.number)
		}
		p.lead(t, &old)
	}

	ps.setFilledBy(t.Term)
	return c
}

// dropMemory forgets all entities. With erase, the files lose them too.
func (p *partition) dropMemory(erase bool) {
	for _, r := range p.records {
		p.forget(r)
	}
	p.records = nil
	p.stored = store.Version{}
	p.isRestored = false
	p.copy = copyState{releasing: p.copy.releasing}
	p.saving.erase = p.saving.erase || erase && p.all.opt.Store == store.InFiles
	p.readAfterWrites()
}

// Keys returns the keys of the entities of a partition, sorted.
func (ps *Partitions) Keys(part uint16) []string {
	p := ps.lock(part)
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.records)), func(key string) bool { return p.records[key].isEmpty() })
}

// Take returns the state of an entity that is about to run here, and for how long it has not changed. It is nil when the entity has none.
// The caller must not change the state before it has called Outbox.Restored.
func (ps *Partitions) Take(key string, part uint16) (s state.Sections, idle time.Duration) {
	p := ps.lock(part)
	defer p.mu.Unlock()

	r := p.records[key]
	if r == nil || p.owner == nil || r.isDamaged() {
		return nil, 0
	}
	if r.phase == running { // its entity ended in a panic
		p.abandon(r)
		return nil, 0
	}

	r.phase = building
	if r.isEmpty() {
		return nil, 0
	}
	return r.sections.Sections(), time.Duration(ps.now.Load() - r.changed)
}

// Put stores the state of an entity that no longer runs here.
func (ps *Partitions) Put(key string, part uint16, s state.Sections) {
	p := ps.lock(part)
	defer p.mu.Unlock()
	if r := p.records[key]; r != nil && r.phase == running {
		r.phase, r.sections = resting, state.Pack(s)
	}
}

// Released reports that the workers have released all entities of partitions that this node lost. Now all their state is in the records,
// and the new owner can compare it with its own.
func (ps *Partitions) Released(parts []uint16) {
	for _, part := range parts {
		p := ps.lock(part)
		for _, r := range p.records {
			if r.phase == running && p.owner == nil { // its entity had ended in a panic
				p.forget(r)
			}
		}
		p.copy.releasing = time.Time{}
		p.askForCheck()
		p.mu.Unlock()
	}
}

// Peek returns this node's copy of the state of an entity that runs elsewhere.
func (ps *Partitions) Peek(key string) (s state.Sections, ok bool) {
	p := ps.lock(shard.PartitionOf(key))
	defer p.mu.Unlock()
	r := p.records[key]
	if r == nil || r.phase == running {
		return nil, false
	}
	return r.whole().Sections(), true
}

// Count returns how many entities this node owns whose key begins with prefix, in the chosen partitions. It looks at all of them.
func (ps *Partitions) Count(prefix string, chosen func(part uint16) bool) (n int) {
	for p := range ps.each {
		if p.owner == nil || !chosen(p.number) {
			continue
		}
		for key := range p.records {
			if strings.HasPrefix(key, prefix) {
				n++
			}
		}
	}
	return n
}

// Tick repeats the questions that were not answered in time. Call it about ten times a second. It returns the average number of entities in
// the partitions that have any.
func (ps *Partitions) Tick(now time.Time) (entities int) {
	ps.now.Store(int64(now.Sub(ps.epoch)))
	used := 0
	for p := range ps.each {
		entities = entities + len(p.records)
		used = used + min(len(p.records), 1)
		p.expireReads(now)
		if p.owner != nil {
			p.lookAtFollowers(now)
			p.evictEnded()
		} else if since := p.copy.releasing; !since.IsZero() && now.Sub(since) >= answerIn {
			p.copy.releasing = time.Time{} // a worker is blocked: get its states from the new owner
			p.askForCheck()
		} else if !p.copy.hasToldFailure && p.isDiskFailing() {
			p.sendConfirmation()
		}
	}
	return entities / max(used, 1)
}

// Linked reports a new connection to a node. Whatever the node has not answered may have been lost with the old one.
func (ps *Partitions) Linked(name string) {
	for p := range ps.each {
		for i := 0; p.owner != nil && i < len(p.owner.followers); i++ {
			if f := p.owner.followers[i]; f.node.Name == name && (f.progress == lost || f.owesAnswer()) {
				p.startRound(f)
			}
		}
	}
}
