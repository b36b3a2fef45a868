package replica

import (
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/protocol"
)

// Saver takes the states of changed entities for the store. No call waits for the store.
type Saver interface {
	// Put is store.Queue.Put.
	Put(r store.Record, saved func()) bool
	// Has reports whether an entity must stay in memory, because the store could not give its last state back.
	Has(part uint16, key string) bool
	// Ready returns nil if a durable write will probably succeed.
	Ready(part uint16) error
}

// saving is what an outbox knows about the store.
type saving struct {
	due   time.Time     // when to give the state to the store; zero: the store's queue has it
	term  uint64        // the owner's term that the store has the state with, or will have at due
	pause time.Duration // time between a change and due; longer for a large state
}

// saveAfter is the least time between an entity's first change and the saving of its state. saveShare makes that time longer for large
// states: it is saveShare times as long as the last saving took, so that a worker does not spend its time on one large room. A
// state that came from a copy is saved at a random time within restoredWithin, so that a failover does not become a burst of writes.
const (
	saveAfter      = 100 * time.Millisecond
	saveShare      = 50
	maxPause       = 500 * time.Millisecond // limits saveShare: with the 200 ms of the queue and the write, a change is on disk within 1 s
	restoredWithin = 500 * time.Millisecond
)

// schedule decides at the end of each message when the entity is saved. It is saved again in each new term, even without a change: the
// store may have refused it in the old one, or may have a state from the other side of a split.
func (o *Outbox) schedule(p *Policy, now time.Time, changed bool) {
	wait := max(saveAfter, o.saving.pause)
	term := p.Router.Table().PartTerm[o.part]
	if !changed {
		if o.record == nil || term == o.saving.term {
			return
		}
		wait += rand.N(restoredWithin)
	}
	if due := now.Add(wait); o.saving.due.IsZero() || due.Before(o.saving.due) {
		o.saving.due = due
	}
	o.saving.term = term
}

// Deadline returns when Due must be called, if at all.
func (o *Outbox) Deadline() (time.Time, bool) { return o.saving.due, !o.saving.due.IsZero() }

// Due gives the state to the store if it is time for that.
func (o *Outbox) Due(p *Policy, now time.Time, key string, whole func(*state.Change)) {
	switch {
	case o.saving.due.IsZero() || now.Before(o.saving.due):
	case len(o.storing) > 0: // the store's confirmation may be lost
		o.saveNow(p, now, key, whole)
	case !o.Save(p, key, whole, nil): // this node was replaced as owner, or the queue is full
		o.saving.due = now.Add(saveAfter + rand.N(restoredWithin))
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
	r := store.Record{Part: o.part, Key: key, Term: term, Count: count, State: encode(&c)}
	if !p.Store.Put(r, saved) {
		return false
	}
	o.saving = saving{term: term, pause: min(saveShare*time.Since(began), maxPause)}
	return true
}

// Stored reports whether the store has the whole state and can return it. Then the entity may leave memory with its state.
func (o *Outbox) Stored(p *Policy, key string) bool {
	term, _ := o.version() // the store may have refused the state in an earlier term
	return p.Store != nil && o.saving.term >= term && o.saving.due.IsZero() && !p.Store.Has(shard.PartitionOf(key), key)
}

// storedSection marks a state that was read from the store. Without the mark, the state would be written back immediately.
// Its value is the number of the last change: within one term the store accepts only larger numbers.
const storedSection = "fs"

var errStored = errors.New("replica: malformed state in the store")

// Stored decodes the state in a record that an outbox or SaveAll has written.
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

// SaveAll is called when the node stops. From now on entities save each change at once. Otherwise the sender of a message could be saved
// after the delivery, and its receiver before. SaveAll itself saves the states that no worker has: when all nodes stop together, a partition
// may be between two owners.
func (ps *Partitions) SaveAll(to Saver) {
	ps.stopping.Store(true)
	for part := range uint16(shard.Partitions) {
		p := &ps.parts[part]
		var list []store.Record
		p.mu.Lock()
		for key, r := range p.records {
			if r.phase != resting || r.term == 0 || !p.is(shard.Owner) && !p.is(shard.Copy) {
				continue
			}
			x := store.Record{Part: part, Key: key, Term: r.term, Count: r.seq, State: encode(r.sections.Change())}
			if p.owner != nil {
				x.Term = p.term
			}
			list = append(list, x)
		}
		p.mu.Unlock()
		for _, r := range list {
			to.Put(r, nil) // if the queue is full, the store is down, and the node reports that when it ends
		}
	}
}

// encode returns a whole state as the store keeps it: the number of the format, then the sections.
func encode(c *state.Change) []byte {
	return c.Append(protocol.AppendUint(make([]byte, 0, c.Len()+16), 0))
}

// Count returns how many entities with state this node owns whose key begins with prefix, in the chosen partitions. It looks at all of them.
func (ps *Partitions) Count(prefix string, chosen func(part uint16) bool) (n int) {
	for part := range uint16(shard.Partitions) {
		if !chosen(part) {
			continue
		}
		p := &ps.parts[part]
		p.mu.Lock()
		for key := range p.records {
			if p.owner != nil && strings.HasPrefix(key, prefix) {
				n++
			}
		}
		p.mu.Unlock()
	}
	return n
}
