package player

import (
	"sync"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/part"
)

// Shares has the values that rooms share with the players of this node. The zero value is empty. Any goroutine may use it.
type Shares struct {
	values sync.Map // topic → *sharedEntry

	mu      sync.Mutex // guards sweptAt, and orders the writes to values
	sweptAt time.Time
}

type sharedEntry struct {
	part.SharedValue
	term      uint64 // of the room's owner
	expiresAt time.Time
}

// sharedValueTTL is how long a value is kept. A room with members on this node sends it again before then.
const sharedValueTTL = 3 * membership.ShareEvery

// Put takes a room's value, and keeps it.
func (s *Shares) Put(now time.Time, m *membership.Share) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if old := s.get(now, m.Topic); old != nil && old.term > m.Term { // the sender was paused and is not the owner any more
		return
	}

	s.values.Store(m.Topic, &sharedEntry{SharedValue: part.SharedValue{Payload: m.Value}, term: m.Term, expiresAt: now.Add(sharedValueTTL)})
	if now.Sub(s.sweptAt) < sharedValueTTL {
		return
	}

	s.sweptAt = now
	for topic, v := range s.values.Range {
		if now.After(v.(*sharedEntry).expiresAt) {
			s.values.Delete(topic)
		}
	}
}

func (s *Shares) get(now time.Time, topic string) *sharedEntry {
	if v, ok := s.values.Load(topic); ok && !now.After(v.(*sharedEntry).expiresAt) {
		return v.(*sharedEntry)
	}
	return nil
}

// IsMember implements part.Membership.
func (ps *partServices) IsMember(topic string) bool { return ps.player.session.isMemberOf(topic) }

// MayCatchUp implements part.Membership.
func (ps *partServices) MayCatchUp(topic string) bool {
	pt := ps.player.findPart(topic)
	now := ps.player.deps.Clock.Of(ps.now).UnixNano()
	if ps.player.local.hasCaughtUp || now-pt.CaughtUpAt < int64(time.Second) {
		return false
	}
	pt.CaughtUpAt = now
	return true
}

// Shared implements part.Membership. Only members get the value. Otherwise it would depend on whether some member happens to live on the
// same node.
func (ps *partServices) Shared(topic string) *part.SharedValue {
	if v := ps.player.deps.Shares.get(ps.now, topic); v != nil && ps.player.session.isMemberOf(topic) {
		return &v.SharedValue
	}
	return nil
}
