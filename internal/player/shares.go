package player

import (
	"sync"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/part"
)

// Shares has the values that rooms share with the players of this node. The zero value is empty. Any goroutine may use it.
type Shares struct {
	values sync.Map // topic → *share

	mu    sync.Mutex // guards swept, and orders the writes to values
	swept time.Time
}

type share struct {
	part.SharedValue
	term  uint64 // of the room's owner
	until time.Time
}

// shareFor is how long a value is kept. A room with members on this node sends it again before then.
const shareFor = 3 * membership.ShareEvery

// Put takes a room's value, and keeps it.
func (s *Shares) Put(now time.Time, m *membership.Share) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if old := s.get(now, m.Topic); old != nil && old.term > m.Term { // the sender was paused and is not the owner any more
		return
	}

	s.values.Store(m.Topic, &share{SharedValue: part.SharedValue{Payload: m.Value}, term: m.Term, until: now.Add(shareFor)})
	if now.Sub(s.swept) < shareFor {
		return
	}

	s.swept = now
	for topic, v := range s.values.Range {
		if now.After(v.(*share).until) {
			s.values.Delete(topic)
		}
	}
}

func (s *Shares) get(now time.Time, topic string) *share {
	if v, ok := s.values.Load(topic); ok && !now.After(v.(*share).until) {
		return v.(*share)
	}
	return nil
}

// IsMember implements part.Membership.
func (t *tallies) IsMember(topic string) bool { return t.player.session.in(topic) }

// MayCatchUp implements part.Membership.
func (t *tallies) MayCatchUp(topic string) bool {
	pt := t.player.find(topic)
	now := t.player.deps.Clock.Of(t.now).UnixNano()
	if t.player.local.hasCaughtUp || now-pt.CaughtUp < int64(time.Second) {
		return false
	}
	pt.CaughtUp = now
	return true
}

// Shared implements part.Membership. Only members get the value. Otherwise it would depend on whether some member happens to live on the
// same node.
func (t *tallies) Shared(topic string) *part.SharedValue {
	if v := t.player.deps.Shares.get(t.now, topic); v != nil && t.player.session.in(topic) {
		return &v.SharedValue
	}
	return nil
}
