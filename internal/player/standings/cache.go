package standings

import (
	"bytes"
	"maps"
	"sync"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
)

// Cache caches each room's latest standing. So a node stores and decodes it once for all its players. The zero value is empty. It is safe
// for concurrent use.
type Cache struct {
	mu      sync.Mutex
	byTopic map[string]cachedStanding
	sweptAt time.Time
}

type cachedStanding struct {
	*entity.Standing
	ownerTerm uint64 // the partition table's OwnerTerm when the room computed the standing
	usedAt    time.Time
}

// standingTTL is how long the cache keeps a room's standing for players that are yet to be restored on this node. Players in memory have
// their own pointer to it.
const standingTTL = 5 * time.Minute

// Intern returns the room's standing in m, as a value that the players of this node share. It does not retain m.
func (c *Cache) Intern(now time.Time, m *membership.Standing) *entity.Standing {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byTopic == nil {
		c.byTopic = map[string]cachedStanding{}
	}
	if now.Sub(c.sweptAt) > standingTTL {
		c.sweptAt = now
		maps.DeleteFunc(c.byTopic, func(_ string, s cachedStanding) bool { return now.Sub(s.usedAt) > standingTTL })
	}

	old, isCached := c.byTopic[m.Topic]
	standing := old.Standing
	if isSameVersion := isCached && old.Number == m.Number && old.Room == m.Room; !isSameVersion || !bytes.Equal(old.Payload, m.Payload) {
		standing = &entity.Standing{Payload: bytes.Clone(m.Payload), Room: m.Room, Number: m.Number,
			Digest: membership.Digest(m.Payload), QuietAfter: m.QuietAfter}
	}
	isLatest := !isCached || m.Number >= old.Number
	if isLatest && m.Number != 0 { // clients can join any number of rooms that have published nothing
		c.byTopic[m.Topic] = cachedStanding{Standing: standing, ownerTerm: m.OwnerTerm, usedAt: now}
	}
	return standing
}

// confirmed returns a room's standing if the room has sent it since any partition last changed its owner, and otherwise nil. An older
// standing is unsafe for a restored player: this node may have been unreachable while the room closed a question and revealed the correct
// answer.
func (c *Cache) confirmed(topic string, ownerTerm uint64) *entity.Standing {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.byTopic[topic]; s.ownerTerm >= ownerTerm {
		return s.Standing
	}
	return nil
}

// Latest returns the cached standing of a topic, which may be outdated, or nil.
func (c *Cache) Latest(topic string) *entity.Standing { return c.confirmed(topic, 0) }
