package replica

import (
	"encoding/binary"
	"slices"

	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/protocol"
)

// poisonSection lists the commands of an entity whose handlers never returned, 8 bytes each. Without the list, the gateway would send such
// a command to the next owner, and so end one node after the other.
const poisonSection = "!"

// Poison tells the copies that a command has blocked its worker. The worker cannot do that itself.
func (ps *Partitions) Poison(key string, command uint64) {
	p := ps.lock(shard.PartitionOf(key))
	defer p.mu.Unlock()

	if p.owner == nil {
		return
	}

	r := p.records[key]
	if r == nil && ps.opt.Store == store.InMemory {
		r = p.add(key)
		r.base = nowhere
	}
	if r == nil || r.phase != running && !r.isEmpty() { // it is not a handler that blocks
		return
	}

	var c state.Change
	r.phase, r.poisons = running, binary.BigEndian.AppendUint64(slices.Clip(r.poisons), command)
	c.Put(poisonSection, r.poisons)
	p.commit(r, &c, edit, false)
}

// Poisonous returns the answer to a command that has blocked a worker before, and must not be executed. For all others it returns nil.
func (o *Outbox) Poisonous(command uint64) *part.Answer {
	for b := o.poisons; len(b) >= 8; b = b[8:] {
		if binary.BigEndian.Uint64(b) == command {
			return &part.Answer{Set: true, Code: protocol.CodeInvalid, Retry: -1,
				Text: "the handler of this command did not return; it is not executed again"}
		}
	}
	return nil
}

// Record adds the outbox's own sections to the entity's whole state.
func (o *Outbox) Record(c *state.Change) {
	if len(o.poisons) > 0 {
		c.Put(poisonSection, o.poisons)
	}
}
