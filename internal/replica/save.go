package replica

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/protocol"
)

// Saver takes the states of changed entities for the store. It is a store.Queue. No call waits for the store.
type Saver interface {
	Put(r store.Record, saved func()) bool
	Has(part uint16, key string) bool
	Ready() error
}

// saving is what an outbox knows about the store.
type saving struct {
	due   time.Time     // when to give the state to the store; zero: the store's queue has it
	pause time.Duration // time between a change and due; longer for a large state
}

// saveAfter is the least time between an entity's first change and the saving of its state. saveShare makes that time longer for large
// states: it is at least saveShare times as long as the last saving took, so that a worker does not spend its time on one large room. A
// state that came from a copy is saved at a random time within restoredWithin, so that a failover does not become a burst of writes.
const (
	saveAfter      = 100 * time.Millisecond
	saveShare      = 50
	restoredWithin = time.Second
)

// unsaved records that the store does not have the entity's last change.
func (o *Outbox) unsaved(p *Policy, now time.Time) {
	if p.Store == nil {
		return
	}
	if due := now.Add(max(saveAfter, o.saving.pause)); o.saving.due.IsZero() || due.Before(o.saving.due) {
		o.saving.due = due
	}
}

// Deadline returns when Due must be called, if at all.
func (o *Outbox) Deadline() (time.Time, bool) { return o.saving.due, !o.saving.due.IsZero() }

// Due gives the state to the store if it is time for that.
func (o *Outbox) Due(p *Policy, now time.Time, key string, whole func(*state.Change)) {
	switch {
	case o.saving.due.IsZero() || now.Before(o.saving.due):
	case len(o.storing) > 0 && !p.Store.Has(shard.PartitionOf(key), key): // the store has the state, but its message was lost
		o.saveNow(p, now, key, whole)
	case !o.Save(p, key, whole, nil): // this node was replaced as owner, or the queue is full
		o.saving.due = now.Add(saveAfter + rand.N(restoredWithin))
	case len(o.storing) > 0:
		o.saving.due = now.Add(storeAgain)
	}
}

// Save gives the entity's whole state to the store now. If saved is not nil, it is called when the store has the state. Save returns false
// when the state was not accepted.
func (o *Outbox) Save(p *Policy, key string, whole func(*state.Change), saved func()) bool {
	term, count := o.version()
	if p.Store == nil || term == 0 {
		return false
	}
	began := time.Now()
	var c state.Change
	whole(&c)
	r := store.Record{Part: o.part, Key: key, Term: term, Count: count, State: c.Append(protocol.AppendUint(make([]byte, 0, c.Len()+16), 0))}
	if !p.Store.Put(r, saved) {
		return false
	}
	o.saving = saving{pause: saveShare * time.Since(began)}
	return true
}

// Stored reports whether the store has the whole state and can return it. Then the entity may leave memory with its state.
func (o *Outbox) Stored(p *Policy, key string) bool {
	return p.Evict && o.saving.due.IsZero() && !p.Store.Has(shard.PartitionOf(key), key)
}

// storedSection marks a state that was read from the store. Without the mark, the state would be written back immediately.
// Its value is the number of the last change: within one term the store accepts only larger numbers.
const storedSection = "fs"

var errStored = errors.New("replica: malformed state in the store")

// Stored decodes the state in a record that an outbox or SaveCopies has written.
func Stored(r *store.Record) (state.Sections, error) {
	c := protocol.NewCursor(r.State)
	_, ok := c.Uint()
	s := state.Sections{}
	if !ok || s.Apply(c.Rest()) != nil {
		return nil, errStored
	}
	s[storedSection] = protocol.AppendUint(nil, r.Count)
	return s, nil
}

// Flush gives the store what it does not have yet. It is called when the node stops.
func (o *Outbox) Flush(p *Policy, key string, whole func(*state.Change)) {
	if !o.saving.due.IsZero() {
		o.Save(p, key, whole, nil)
	}
}

// copyKey identifies a copy that changed since it was last written to this node's disk.
type copyKey struct {
	part uint16
	key  string
}

// unsavedCopies remembers which copies have changed since they were last written to this node's disk. It may be used concurrently.
type unsavedCopies struct {
	onDisk bool // set before the first change
	lock   sync.Mutex
	copies map[copyKey]uint64 // 0, or the number of the last change of an entity that has left memory
}

// KeepOnDisk has changed copies remembered for SaveCopies. Call it before the first change.
func (u *unsavedCopies) KeepOnDisk() { u.onDisk, u.copies = true, map[copyKey]uint64{} }

// noteUnsaved records that a copy has changed. If the entity has left memory, removed is the number of its last change, otherwise 0.
func (u *unsavedCopies) noteUnsaved(part uint16, key string, removed uint64) {
	if !u.onDisk {
		return
	}
	u.lock.Lock()
	defer u.lock.Unlock()
	if old, there := u.copies[copyKey{part, key}]; !there || old != removed {
		u.copies[copyKey{part, strings.Clone(key)}] = removed
	}
}

// takeUnsaved returns the copies that have changed since the last call. The caller owns the map.
func (u *unsavedCopies) takeUnsaved() map[copyKey]uint64 {
	u.lock.Lock()
	defer u.lock.Unlock()
	list := u.copies
	if len(list) == 0 {
		return nil
	}
	u.copies = make(map[copyKey]uint64, len(list))
	return list
}

// SaveCopies writes the copies that have changed since the last call to this node's own store. If the owner and all copies lose power, each
// disk still has what was acknowledged.
func (ps *Partitions) SaveCopies(to Saver) {
	for k, removed := range ps.takeUnsaved() {
		p := &ps.parts[k.part]
		p.mu.Lock()
		r := store.Record{Part: k.part, Key: k.key, Term: p.term, Count: removed}
		if kept := p.records[k.key]; kept != nil && kept.phase == resting {
			r.Term, r.Count = kept.term, kept.seq
			r.State = kept.sections.Change().Append(protocol.AppendUint(nil, 0))
		} else if removed == 0 {
			p.mu.Unlock()
			continue // this node has become the owner
		}
		p.mu.Unlock()
		if !to.Put(r, nil) {
			ps.noteUnsaved(k.part, k.key, removed)
		}
	}
}
