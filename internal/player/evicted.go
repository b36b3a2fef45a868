package player

import (
	"net/netip"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// Rooms charge their memory to the names of players, and only a player's owner knows the address. If an eviction ended that charge, clients
// could fill a node with rooms that they open and leave. So the worker keeps a small record of the evicted player.

const (
	// minEvictedCharge is the smallest charge that is worth a record, in bytes. One room that the player has just left reaches it.
	minEvictedCharge = membershipBytes
	// maxEvictedPlayers bounds the records of one worker, to about 6 MiB. Further players are charged to nobody. An address that has
	// caused so many records is charged at least 32 MiB for each worker.
	maxEvictedPlayers = 1 << 15
)

// evictedPlayer is what remains of an evicted player while other entities hold memory for it.
type evictedPlayer struct {
	address netip.Addr
	touches touchCharge
}

// evictedPlayers has the records of one worker, by the key of the player's entity. The zero value is empty. It is not replicated.
type evictedPlayers struct{ byKey map[string]*evictedPlayer }

func (e *evictedPlayers) add(key string, record evictedPlayer) {
	if e.byKey == nil {
		e.byKey = map[string]*evictedPlayer{}
	}
	if len(e.byKey) < maxEvictedPlayers {
		e.byKey[key] = &record
	}
}

// remove returns a player's record, or nil.
func (e *evictedPlayers) remove(key string) *evictedPlayer {
	record := e.byKey[key]
	delete(e.byKey, key)
	if len(e.byKey) == 0 {
		e.byKey = nil // a map does not shrink
	}
	return record
}

// CountEvicted adds the worker's evicted players to a census. It forgets those whose charge has ended, and those of partitions that this
// node does not own: such a player may have logged in elsewhere, from another address.
func (l *Local) CountEvicted(now time.Time, memory *budget.Budget, isOwned func(partition uint16) bool, census *budget.Census) {
	for key, record := range sched.Range(l.evicted.byKey) {
		name, _ := envelope.PlayerOf(key)
		bytes := record.touches.current(now) + memory.BytesInRooms(name)
		if bytes < minEvictedCharge || !isOwned(shard.PartitionOf(key)) {
			l.evicted.remove(key)
			continue
		}
		census.AddPlayer(record.address, bytes)
	}
}

// keepCharge is called at the eviction. The rooms that the player has just left count as touched, because a census may not have seen
// them yet, and reports only the largest writers.
func (p *Entity) keepCharge(now time.Time) {
	f := p.footprint
	if f == nil || !f.lastAddress.IsValid() {
		return
	}

	bytes := f.touches.current(now) + p.bytesInRecentTopics(now)
	if bytes+p.deps.Memory.BytesInRooms(p.Name()) >= minEvictedCharge {
		p.local.evicted.add(p.Key, evictedPlayer{address: f.lastAddress, touches: touchCharge{bytes: bytes, halvedAt: f.touches.halvedAt}})
	}
}

// takeChargeBack is called when a session begins. From then on the entity counts the player again.
func (p *Entity) takeChargeBack() {
	if record := p.local.evicted.remove(p.Key); record != nil {
		p.ensureFootprint().touches = record.touches // only a session adds any, so the entity has none
	}
}
