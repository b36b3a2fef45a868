package replica

import (
	"encoding/binary"

	"gamed/internal/shard"
	"gamed/internal/state"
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
	ps.spread(p, part, key, ps.change(p, key).seq, 0, c.Append(nil))
	ps.release(p)
}

// Poisonous reports whether a command has blocked a worker before. It must not be executed then.
func (o *Outbox) Poisonous(command uint64) bool {
	for b := o.poisons; len(b) >= 8; b = b[8:] {
		if binary.BigEndian.Uint64(b) == command {
			return true
		}
	}
	return false
}

// Record adds the outbox's own sections to the entity's whole state.
func (o *Outbox) Record(c *state.Change) {
	if len(o.poisons) > 0 {
		c.Put(poisonSection, o.poisons)
	}
}
