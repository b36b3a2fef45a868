package standings

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// Subscriber is a Player that can be a map key. String returns the entity's key.
type Subscriber interface {
	comparable
	fmt.Stringer
	Player
}

// Subscribers tracks which players of a worker follow which rooms. Only that worker may use it, except for HasTopic. It is generic so that
// a subscription costs one pointer, where an interface value would cost two.
type Subscribers[P Subscriber] struct {
	hostOf func(shard.Entity) P

	topicsMu sync.Mutex                // held while a topic is added to topics or removed, for HasTopic
	topics   map[string]map[P]struct{} // by topic: members with a player part, and former members that still follow the room

	// received caches the last positive result of HaveReceived for large topics. A show asks twice a second while a question is open.
	received map[string]version

	pending     []*pendingStanding[P] // oldest first
	isNotifying bool                  // the next batch of them is in the mailbox
}

// version identifies a standing of a topic.
type version struct {
	room   part.Incarnation
	number uint64
}

// NewSubscribers returns an empty set. hostOf converts a player's entity.
func NewSubscribers[P Subscriber](hostOf func(shard.Entity) P) *Subscribers[P] {
	return &Subscribers[P]{hostOf: hostOf, topics: map[string]map[P]struct{}{}, received: map[string]version{}}
}

// Add subscribes a player to a topic's standings. It does nothing unless the player has a part there.
func (s *Subscribers[P]) Add(p P, topic string) {
	if p.FindPart(topic) == nil {
		return
	}

	players := s.topics[topic]
	if players == nil {
		players = map[P]struct{}{}
		s.topicsMu.Lock()
		s.topics[topic] = players
		s.topicsMu.Unlock()
	}
	players[p] = struct{}{}
	s.Invalidate(topic)
}

// Invalidate must be called when a subscriber's part loses its standing.
func (s *Subscribers[P]) Invalidate(topic string) { delete(s.received, topic) }

// Remove ends a player's subscription to a topic, if it has one.
func (s *Subscribers[P]) Remove(p P, topic string) {
	players, exists := s.topics[topic]
	delete(players, p)
	if exists && len(players) == 0 {
		s.topicsMu.Lock()
		defer s.topicsMu.Unlock()
		delete(s.topics, topic)
		s.Invalidate(topic)
	}
}

// RemoveAll ends the subscriptions of all of a player's parts.
func (s *Subscribers[P]) RemoveAll(p P) {
	for _, pt := range p.Parts() {
		s.Remove(p, pt.Topic)
	}
}

// Restore subscribes a restored player to the rooms that it follows, and gives it the cached standings that were sent in ownerTerm or
// later. A room in memory is about to send any other. But a room without members may have been evicted, so Restore reports whether a part
// [MustFetch] its standing.
func (s *Subscribers[P]) Restore(w *shard.Worker, p P, cache *Cache, ownerTerm uint64) (mustFetch bool) {
	for _, pt := range slices.Clone(p.Parts()) {
		if Follows(p, pt) {
			s.Add(p, pt.Topic)
			Adopt(w, p.Runtime(), pt, cache.confirmed(pt.Topic, ownerTerm))
		}
	}
	return slices.ContainsFunc(p.Parts(), func(pt *entity.Part) bool { return MustFetch(p, pt) })
}

// Shrink frees the space of ended subscriptions.
func (s *Subscribers[P]) Shrink() {
	s.topicsMu.Lock()
	defer s.topicsMu.Unlock()
	for topic, players := range sched.Range(s.topics) {
		s.topics[topic] = maps.Collect(sched.Range(players))
	}
}

// HasTopic reports whether a topic has a subscriber. Any goroutine may call it, even while the worker is blocked.
func (s *Subscribers[P]) HasTopic(topic string) bool {
	s.topicsMu.Lock()
	defer s.topicsMu.Unlock()
	return s.topics[topic] != nil
}

// Select returns the keys of a topic's subscribers whose name matches.
func (s *Subscribers[P]) Select(topic string, matches func(name string) bool) (keys []string) {
	for p := range sched.Range(s.topics[topic]) {
		if key := p.String(); matches(key[len(envelope.PlayerPrefix):]) {
			keys = append(keys, key)
		}
	}
	return keys
}

// HaveReceived reports whether all subscribers of a topic have the standing with this number, or a later one.
func (s *Subscribers[P]) HaveReceived(topic string, room part.Incarnation, number uint64) bool {
	wanted := version{room: room, number: number}
	if s.received[topic] == wanted {
		return true
	}

	for p := range sched.Range(s.topics[topic]) {
		if IsMissing(p.FindPart(topic), room, number) {
			return false
		}
	}
	if BatchSize.IsExceeded(len(s.topics[topic])) {
		s.received[topic] = wanted
	}
	return true
}

// Missing returns the keys of a topic's subscribers that are missing the standing with this number. If the number is 0, it returns all.
func (s *Subscribers[P]) Missing(topic string, room part.Incarnation, number uint64) (keys []string) {
	for p := range sched.Range(s.topics[topic]) {
		if number == 0 || IsMissing(p.FindPart(topic), room, number) {
			keys = append(keys, p.String())
		}
	}
	return keys
}
