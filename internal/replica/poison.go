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

// Poison tells the copies that a command has blocked its worker. The worker cannot do that itself.
func (ps *Partitions) Poison(key string, command uint64) {
	p := ps.lockPartition(shard.PartitionOf(key))
	defer p.mu.Unlock()

	if p.owner == nil {
		return
	}

	r := p.records[key]
	if r == nil && ps.opt.Store == store.InMemory {
		r = p.addRecord(key)
		r.base = nowhere
	}
	if r == nil || r.phase != running && !r.isEmpty() { // it is not a handler that blocks
		return
	}

	var c state.Change
	r.phase = running
	r.poisonCommands = binary.BigEndian.AppendUint64(slices.Clip(r.poisonCommands), command)
	c.Put(state.PoisonSection, r.poisonCommands)
	p.commitChange(r, &c, edit, false)
}

// PoisonAnswer returns the answer to a command that has blocked a worker before, and must not be executed. For all others it returns nil.
func (o *Outbox) PoisonAnswer(command uint64) *part.Answer {
	for b := o.poisonCommands; len(b) >= 8; b = b[8:] {
		if binary.BigEndian.Uint64(b) == command {
			return &part.Answer{Set: true, Code: protocol.CodeInvalid, Retry: -1,
				Text: "the handler of this command did not return; it is not executed again"}
		}
	}
	return nil
}

// AddOwnSections adds the outbox's own sections to the entity's whole state.
func (o *Outbox) AddOwnSections(c *state.Change) {
	if len(o.poisonCommands) > 0 {
		c.Put(state.PoisonSection, o.poisonCommands)
	}
}
