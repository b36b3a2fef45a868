package player

import (
	"net/netip"
	"sync"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// Rooms charge their memory to the names of players, and only a player's owner knows the address. If an eviction ended that charge, clients
// could fill a node with rooms that they open and leave. So the node keeps a small record of the evicted player.

const (
	// minEvictedCharge is the smallest charge that is worth a record, in bytes. One room that the player has just left reaches it.
	minEvictedCharge = membershipBytes
	// A node keeps one record of about 200 bytes for each evictedShare * minEvictedCharge bytes of its limit. Further players are charged
	// to nobody. But an address that has caused all records is charged an eighth of the limit, so it is a large one already.
	evictedShare = 8
)

// evictedPlayer is what remains of an evicted player while other entities hold memory for it.
type evictedPlayer struct {
	address netip.Addr
	touches touchCharge
}

// evictedPlayers has the records of one node. No worker could keep them, because it may end with its last entity. The zero value is empty.
// It is safe for concurrent use, and not replicated.
type evictedPlayers struct {
	mu    sync.Mutex                // guards what follows
	byKey map[string]*evictedPlayer // by the key of the player's entity
}

func (e *evictedPlayers) add(key string, record evictedPlayer, maxRecords int) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.byKey == nil {
		e.byKey = map[string]*evictedPlayer{}
	}
	if len(e.byKey) < maxRecords {
		e.byKey[key] = &record
	}
}

// remove returns a player's record, or nil.
func (e *evictedPlayers) remove(key string) *evictedPlayer {
	e.mu.Lock()
	defer e.mu.Unlock()

	record := e.byKey[key]
	delete(e.byKey, key)
	return record
}

// keepIf drops the records for which keep returns false. keep may change its record, and must not block.
func (e *evictedPlayers) keepIf(keep func(key string, record *evictedPlayer) bool) {
	e.mu.Lock()
	defer e.mu.Unlock()

	for key, record := range sched.Range(e.byKey) {
		if !keep(key, record) {
			delete(e.byKey, key)
		}
	}
	if len(e.byKey) == 0 {
		e.byKey = nil // a map does not shrink
	}
}

// CountEvicted adds the node's evicted players to a census. It forgets those whose charge has ended, and those of partitions that this
// node does not own: such a player may have logged in elsewhere, from another address.
func (d *Deps) CountEvicted(now time.Time, isOwned func(partition uint16) bool, census *budget.Census) {
	d.evicted.keepIf(func(key string, record *evictedPlayer) bool {
		name, _ := envelope.PlayerOf(key)
		bytes := record.touches.current(now) + d.bytesInRoomsOf(name)
		if bytes < minEvictedCharge || !isOwned(shard.PartitionOf(key)) {
			return false
		}
		census.AddPlayer(record.address, bytes)
		return true
	})
}

func (d *Deps) bytesInRoomsOf(player string) int {
	return d.Memory.BytesInRooms(player) + d.Memory.OrphanedBytes(player)
}

// keepCharge is called at the eviction. The rooms that the player has just left count as touched, because a census may not have seen
// them yet, and reports only the largest writers.
func (p *Entity) keepCharge(now time.Time) {
	f := p.footprint
	if f == nil || !f.lastAddress.IsValid() {
		return
	}

	bytes := f.touches.current(now) + p.bytesInRecentTopics(now)
	if bytes+p.deps.bytesInRoomsOf(p.Name()) >= minEvictedCharge {
		record := evictedPlayer{address: f.lastAddress, touches: touchCharge{bytes: bytes, halvedAt: f.touches.halvedAt}}
		p.deps.evicted.add(p.Key, record, p.deps.Memory.Share(evictedShare)/minEvictedCharge)
	}
}

// takeChargeBack is called when a session begins. From then on the entity counts the player again.
func (p *Entity) takeChargeBack() {
	if record := p.deps.evicted.remove(p.Key); record != nil {
		p.ensureFootprint().touches = record.touches // only a session adds any, so the entity has none
	}
}
