package player

import (
	"sync"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/part"
)

// SharedValueCache caches the values that rooms share with the players of this node. The zero value is empty. It is safe for concurrent
// use.
type SharedValueCache struct {
	values sync.Map // topic → *cachedSharedValue

	mu      sync.Mutex // guards sweptAt, and orders the writes to values
	sweptAt time.Time
}

type cachedSharedValue struct {
	part.SharedValue
	term      uint64 // of the room's owner
	room      part.Incarnation
	expiresAt time.Time
}

// sharedValueTTL is how long a value is cached. A room with members on this node refreshes it before then.
const sharedValueTTL = 3 * membership.ShareEvery

// Put caches a room's value.
func (s *SharedValueCache) Put(now time.Time, m *membership.Share) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if old := s.unexpiredValue(now, m.Topic); old != nil && old.term > m.Term { // the sender was paused and is not the owner any more
		return
	}

	s.values.Store(m.Topic, &cachedSharedValue{SharedValue: part.SharedValue{Payload: m.Value}, term: m.Term, room: m.Room,
		expiresAt: now.Add(sharedValueTTL)})
	if now.Sub(s.sweptAt) < sharedValueTTL {
		return
	}

	s.sweptAt = now
	for topic, v := range s.values.Range {
		if now.After(v.(*cachedSharedValue).expiresAt) {
			s.values.Delete(topic)
		}
	}
}

func (s *SharedValueCache) unexpiredValue(now time.Time, topic string) *cachedSharedValue {
	if v, ok := s.values.Load(topic); ok && !now.After(v.(*cachedSharedValue).expiresAt) {
		return v.(*cachedSharedValue)
	}
	return nil
}

// IsMember implements part.Membership.
func (ps *partServices) IsMember(topic string) bool { return ps.player.session.isMemberOf(topic) }

// IsSpectator implements part.Membership.
func (ps *partServices) IsSpectator(topic string) bool { return ps.player.session.isSpectatorOf(topic) }

// MayCatchUp implements part.Membership.
func (ps *partServices) MayCatchUp(topic string) bool {
	pt := ps.player.findPart(topic)
	if !pt.HasStanding {
		panic("game: CatchUp needs game.Standing in the room part")
	}

	now := ps.player.deps.Clock.Of(ps.now).UnixNano()
	if ps.player.local.hasCaughtUp || now-pt.CaughtUpAt < int64(time.Second) {
		return false
	}
	pt.CaughtUpAt = now
	return true
}

// Shared implements part.Membership. Only the room's members get the value. The room sends it only to nodes with members, so the result for
// any other player would depend on whether some member happens to live on the same node.
func (ps *partServices) Shared(topic string) *part.SharedValue {
	v := ps.player.deps.Shares.unexpiredValue(ps.now, topic)
	if v != nil && ps.IsMember(topic) && v.room == ps.player.incarnationOf(topic) {
		return &v.SharedValue
	}
	return nil
}
