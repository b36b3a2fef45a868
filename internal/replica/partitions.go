package replica

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// Partitions keeps the committed state of every partition that this node owns or copies, or that it is being filled with. It makes sure
// that no message leaves an owner before every copy has the state behind that message.
//
// A typical sequence, with node a as the owner and node b as a copy:
//
//	a  Install(table)            b  Install(table)
//	a  → sync "check": the entities that a has, with their versions
//	                             b  → sync "wants": the entities that differ here
//	a  → replicate: the whole states of these, then every change as it is committed
//	                             b  → confirm
//	a  sends the replies that waited for the confirmation
//
// The messages of one round are numbered. A copy that misses one tells the owner, and the owner starts another round. So a broken link, a
// full queue and a new owner are all handled in the same way.
//
// A copy accepts messages only from the owner that its own table names, and only with that owner's term. Suppose that an owner was paused,
// and another node has replaced it. However late it wakes up, no copy confirms its changes, so it cannot acknowledge anything.
//
// Every partition has its own lock. Workers, the readers of mesh links and the feeder hold it for microseconds. Nothing that is called
// under it may wait. Methods may be called from any goroutine.
type Partitions struct {
	opt   PartitionsOptions
	table atomic.Pointer[shard.Table]
	parts [shard.Partitions]partition

	stopping atomic.Bool // see SaveAll

	epoch time.Time
	now   atomic.Int64 // nanoseconds from epoch to the last Tick: cheaper than the clock, and exact enough for idle times

	budget   int       // bytes that Feed may still send to filling nodes
	refilled time.Time // when the budget was last renewed

	mu       sync.Mutex    // guards what follows
	fed      shard.PartSet // partitions with followers that need whole states
	full     shard.PartSet // partitions whose filling node has everything and must be reported
	fullBy   uint64        // hash of the table that named those nodes
	reported shard.PartSet // partitions that were reported for that table
}

// PartitionsOptions configures Partitions. The functions must not block. They must not call back into Partitions unless their comment says
// so.
type PartitionsOptions struct {
	Self envelope.NodeID
	// Forks says that both sides of a split serve.
	Forks bool
	// Send queues a copy of e for another node, in order. An error means that e was not sent.
	Send func(to envelope.NodeID, e *envelope.Envelope) error
	// Leave sends a message whose state all copies have. It goes to node, or to the entity of its key if node is zero.
	Leave func(e *envelope.Envelope, node envelope.NodeID)
	// Whole calls f on the worker of an entity, with the entity's whole state, or with nil if it is not in memory. f calls back into
	// Partitions.
	Whole func(key string, f func(whole *state.Change))
	// Room reports whether a node's queue has room for states that no player waits for.
	Room func(to envelope.NodeID) bool
	// Aside gets the states of the losing side of a split. The new owner needs their commands. s is valid only during the call. ran says
	// that this node was the owner.
	Aside func(key string, s state.Sections, ran bool)
	// Outdated is called when this node becomes the owner of a partition. It reports whether the store has newer states than this node.
	// nil means no.
	Outdated func(part uint16) bool
	// Committed gets the time until all copies had a change, for a sample of the changes. It may be nil.
	Committed func(seconds float64)
	// Wake asks for a call of Feed.
	Wake func()
	// Now returns the time; nil: time.Now.
	Now func() time.Time
	// Filled reports partitions of this node whose filling node has received everything. table is the hash of the table that named it.
	Filled func(table uint64, parts shard.PartSet)
}

// partition is what this node has of one partition.
type partition struct {
	role      atomic.Uint32 // a shard.Role; changed under mu
	confirmed atomic.Uint64 // on the owner: all copies have every change up to this one

	mu      sync.Mutex // guards what follows
	term    uint64     // term of the owner whose changes are accepted, or of this node as the owner
	last    uint64     // number of the last change
	records map[string]*Record
	spare   bool // the table does not name this node, but it still has a state. It keeps the state until an owner says that it has everything

	owner   *ownerState // nil: this node is not the owner
	copy    copyState
	early   *early
	foreign map[string]bool // running entities of the losing side of a split: Put gives them to Aside, with this value for ran
}

// Record is the committed state of one entity.
type Record struct {
	term, seq uint64         // its version: the number of its last change, and the term of the owner that made it
	wait      atomic.Uint64  // on the owner: the entity's messages leave when the copies have everything up to this change
	changed   int64          // when it last changed, see Partitions.now
	sections  state.Sections // the state, while the phase is resting
	phase     phase
}

// never is the value of Record.wait for a record that is replaced while a worker still has its entity. No message of that entity may
// leave any more.
const never = math.MaxUint64

// phase says where the state of a record is.
type phase uint8

const (
	resting  phase = iota // in the record
	building              // a worker has taken it and builds the entity
	running               // in the entity
)

// NewPartitions returns the partitions of a node that has no state yet.
func NewPartitions(opt PartitionsOptions) *Partitions {
	if opt.Now == nil {
		opt.Now = time.Now
	}
	ps := &Partitions{opt: opt, epoch: opt.Now()}
	ps.table.Store(shard.Initial())
	return ps
}

// Owns reports whether this node runs the entities of a partition.
func (ps *Partitions) Owns(part uint16) bool {
	return int(part) < shard.Partitions && ps.parts[part].is(shard.Owner)
}

func (p *partition) is(r shard.Role) bool { return shard.Role(p.role.Load()) == r }

// Change says what a new table means for this node.
type Change struct {
	Gained []uint16 // this node runs the entities of these partitions from now on: see Keys and Take
	Lost   []uint16 // this node no longer runs them: give each entity's state to Put, then call Released
}

// Install adopts a new table. Tables must be installed in order.
func (ps *Partitions) Install(t *shard.Table) (c Change) {
	before := ps.table.Load()
	ps.table.Store(t)
	ps.mu.Lock()
	ps.fullBy = 0 // until all partitions follow t, a report could belong to either table
	ps.mu.Unlock()
	roles := t.Roles(ps.opt.Self)
	other := before.Term > 0 && !t.Follows(before)
	wasSplit := ps.opt.Forks && slices.ContainsFunc(before.Missing, func(m shard.Missing) bool { return !m.Dead })
	for part := range uint16(shard.Partitions) {
		p := &ps.parts[part]
		p.mu.Lock()
		was, now := shard.Role(p.role.Load()), roles[part]
		// A split may have healed while this node was silent. Then the partition went on from the other side's state, and only this
		// node has the commands of its own side. Its sessions are old by now.
		missedHeal := wasSplit && was >= shard.Copy && now < shard.Copy
		// All holders on this side died, and a node that was cut off goes on. Then a spare state has commands that the owner lacks.
		outlived := ps.opt.Forks && p.spare && fallsBack(before, t, part)
		if (other || missedHeal || outlived) && now != shard.Owner && !continues(before, t, part) {
			ps.putAside(p, other)
		}
		switch {
		case now == shard.Owner:
			if was != shard.Owner {
				c.Gained = append(c.Gained, part)
				if ps.opt.Outdated != nil && ps.opt.Outdated(part) {
					p.records = nil
				}
				p.begin(t.PartTerm[part])
			}
			ps.follow(p, t, part)
		case was == shard.Owner:
			c.Lost = append(c.Lost, part)
			p.end(ps.opt.Now())
		case was == shard.Copy && now < shard.Copy, was == shard.Filling && t.Owner[part] == shard.None:
			p.spare = len(p.records) > 0
		}
		if now == shard.Nothing && !p.spare {
			p.records, p.copy = nil, copyState{releasing: p.copy.releasing}
		}
		p.role.Store(uint32(now))
		ps.askForCheck(p, part)
		p.mu.Unlock()
	}
	ps.mu.Lock()
	ps.full, ps.reported, ps.fullBy = shard.PartSet{}, shard.PartSet{}, t.Hash
	ps.mu.Unlock()
	for part := range uint16(shard.Partitions) { // a node that had everything by the last table still has it
		ps.reportAgain(part)
	}
	return c
}

// continues reports whether a partition continues from the state on this node's side of a split. That is so when its new owner comes from
// this side.
func continues(before, t *shard.Table, part uint16) bool {
	owner, ok := t.OwnerOf(part)
	return !ok || before.RoleOf(owner, part) >= shard.Copy
}

// fallsBack reports whether an unavailable partition gets an owner that is not one of its last holders.
func fallsBack(before, t *shard.Table, part uint16) bool {
	owner, ok := t.OwnerOf(part)
	for n := range before.Last[part].Len() {
		ok = ok && before.Missing[before.Last[part].At(n)].ID != owner
	}
	return ok && before.Owner[part] == shard.None
}

// putAside gives the states of the losing side of a split to Options.Aside. They also stay here as spares, until the new owner has answered
// (rule 6). If that owner has lost power just before the sides met, they are the only states left.
func (ps *Partitions) putAside(p *partition, withSessions bool) {
	for key, r := range p.records {
		r.term = 0 // the other side may have used the same version for another state
		if r.phase == resting {
			ps.opt.Aside(key, r.sections, p.owner != nil && withSessions)
			continue
		}
		if p.foreign == nil {
			p.foreign = map[string]bool{}
		}
		p.foreign[key] = withSessions
	}
	p.spare = len(p.records) > 0
}

// Keys returns the keys of the entities of a partition, sorted.
func (ps *Partitions) Keys(part uint16) []string {
	p := &ps.parts[part]
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.records))
}

// Take returns the state of an entity that is about to run here, and for how long it has not changed. The caller owns the state. It is nil
// when the entity has none.
func (ps *Partitions) Take(key string, part uint16) (s state.Sections, idle time.Duration) {
	p := &ps.parts[part]
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.records[key]
	if r == nil || p.owner == nil {
		return nil, 0
	}
	if r.phase != resting { // its entity ended in a panic. The next one begins empty, and so must the copies
		ps.drop(p, part, key)
		return nil, 0
	}
	s, r.phase, r.sections = r.sections, building, nil
	return s, time.Duration(ps.now.Load() - r.changed)
}

// Knows reports whether this node has a state of an entity, or runs it.
func (ps *Partitions) Knows(key string, part uint16) bool {
	p := &ps.parts[part]
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.records[key] != nil
}

// Put stores the state of an entity that no longer runs here.
func (ps *Partitions) Put(key string, part uint16, s state.Sections) {
	p := &ps.parts[part]
	p.mu.Lock()
	defer p.mu.Unlock()
	if ran, isForeign := p.foreign[key]; isForeign {
		delete(p.foreign, key)
		ps.opt.Aside(key, s, ran)
	}
	if r := p.records[key]; r != nil && r.phase != resting {
		r.phase, r.sections = resting, s
	}
}

// Released reports that the workers have released all entities of partitions that this node lost. Now all their state is in the records,
// and the new owner can compare it with its own.
func (ps *Partitions) Released(parts []uint16) {
	for _, part := range parts {
		p := &ps.parts[part]
		p.mu.Lock()
		for key, r := range p.records {
			if r.phase != resting && !p.is(shard.Owner) { // the entity had no state
				delete(p.records, key)
			}
		}
		p.copy.releasing = time.Time{}
		ps.askForCheck(p, part)
		p.mu.Unlock()
	}
}

// Peek returns this node's copy of the state of an entity that runs elsewhere.
func (ps *Partitions) Peek(key string) (s state.Sections, ok bool) {
	p := &ps.parts[shard.PartitionOf(key)]
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.records[key]
	if r == nil || r.phase != resting {
		return nil, false
	}
	c := r.sections.Change()
	return c.Sections(), true
}

// Spares returns the partitions of which this node has some state, whatever the table says of it. If all nodes that had everything are dead, the
// coordinator gives a partition to one of those that have something. entities is their average number in these partitions.
func (ps *Partitions) Spares() (set shard.PartSet, entities int) {
	parts := 0
	for part := range uint16(shard.Partitions) {
		p := &ps.parts[part]
		p.mu.Lock()
		if len(p.records) > 0 {
			set.Add(part)
			parts, entities = parts+1, entities+len(p.records)
		}
		p.mu.Unlock()
	}
	return set, entities / max(parts, 1)
}

// Tick repeats the questions that were not answered in time. Call it about ten times a second.
func (ps *Partitions) Tick(now time.Time) {
	t := ps.table.Load()
	ps.now.Store(int64(now.Sub(ps.epoch)))
	for part := range uint16(shard.Partitions) {
		p := &ps.parts[part]
		p.mu.Lock()
		switch {
		case p.owner != nil:
			ps.lookAtFollowers(p, part, now)
		case !p.copy.releasing.IsZero() && now.Sub(p.copy.releasing) >= answerIn: // a worker is blocked: get its states from the new owner
			for _, r := range p.records {
				r.wait.Store(never)
			}
			p.copy.releasing = time.Time{}
			ps.askForCheck(p, part)
		case p.spare && p.is(shard.Nothing) && now.Sub(p.copy.offered) >= offerEvery:
			p.copy.offered = now
			if owner, ok := t.OwnerOf(part); ok {
				_ = ps.opt.Send(owner, &envelope.Envelope{Kind: envelope.Sync, Event: syncSpare, Part: part, Term: t.PartTerm[part]}) // if lost, the state is offered again
			}
		}
		p.mu.Unlock()
	}
}

// Linked reports a new connection to a node. Whatever the node has not answered may have been lost with the old one.
func (ps *Partitions) Linked(name string) {
	for part := range uint16(shard.Partitions) {
		p := &ps.parts[part]
		p.mu.Lock()
		for i := 0; p.owner != nil && i < len(p.owner.followers); i++ {
			if f := p.owner.followers[i]; f.node.Name == name && (f.progress <= asked || f.acked < f.sent) {
				ps.ask(p, part, f)
			}
		}
		p.mu.Unlock()
	}
}

// offerEvery is how often a node asks the owner whether it may delete a spare state. A drain waits for the answer.
const offerEvery = 200 * time.Millisecond
