package replica

import (
	"encoding/binary"

	"gamed/internal/entity/part"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// poisonSection lists the commands of an entity whose handlers never returned, 8 bytes each. Without the list, the gateway would send such
// a command to the next owner, and so end one node after the other.
const poisonSection = "!"

// Poison tells the copies that a command has blocked its worker. The worker cannot do that itself. Safe reports when the copies know it.
func (ps *Partitions) Poison(key string, command uint64) {
	part := shard.PartitionOf(key)
	p := &ps.parts[part]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.owner == nil {
		return
	}
	var c state.Change
	c.Extend(poisonSection, binary.BigEndian.AppendUint64(nil, command))
	r := ps.change(p, key)
	ps.spread(p, part, key, r.seq, 0, c.Append(nil))
	ps.release(p)
}

// Poisonous returns the answer to a command that has blocked a worker before, and must not be executed. For all others it returns nil.
func (o *Outbox) Poisonous(command uint64) *part.Answer {
	for b := o.poisons; len(b) >= 8; b = b[8:] {
		if binary.BigEndian.Uint64(b) == command {
			return &part.Answer{Set: true, Code: protocol.CodeInvalid, Retry: -1, Text: "the handler of this command did not return; it is not executed again"}
		}
	}
	return nil
}

// Record adds the outbox's own sections to the entity's whole state.
func (o *Outbox) Record(c *state.Change) {
	if o.marked {
		c.Put(unstoredSection, []byte{1})
	}
	if len(o.poisons) > 0 {
		c.Put(poisonSection, o.poisons)
	}
}
