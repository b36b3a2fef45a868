package player

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/audit"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/standings"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// recentTopicTTL is how long an empty room stays in memory, see vacantRoomTTL in package room.
const recentTopicTTL = 10 * time.Second

// recentTopic is a topic that the player has left or tried to join, and that still counts towards maxTopics.
type recentTopic struct {
	topic     string
	expiresAt time.Time
}

// tooManyTopics is the reply to a join beyond maxTopics.
var tooManyTopics = part.Failed(protocol.CodeForbidden, -1, "you are in 128 topics: leave one first")

// pendingJoinsAndLeaves looks at the session's calls that still await a room's reply. It returns the topics that these calls join, and the
// topics that the player will have left once all of them are executed.
func (s *session) pendingJoinsAndLeaves() (joining, leaving []string) {
	for i := range s.openCalls {
		call := s.openCalls[i].forwarded
		if call == nil || call.Event != joinEvent && call.Event != "leave" {
			continue
		}
		leaving = slices.DeleteFunc(leaving, func(topic string) bool { return topic == call.Topic })
		switch isInside := s.isMemberOf(call.Topic) || slices.Contains(joining, call.Topic); {
		case call.Event == joinEvent && !isInside:
			joining = append(joining, call.Topic)
		case call.Event != joinEvent && isInside:
			leaving = append(leaving, call.Topic)
		}
	}
	return joining, leaving
}

func (p *Entity) addRecentTopic(now time.Time, topic string) {
	p.recentTopics = slices.DeleteFunc(p.recentTopics, func(r recentTopic) bool { return !r.expiresAt.After(now) || r.topic == topic })
	p.recentTopics = append(p.recentTopics, recentTopic{strings.Clone(topic), now.Add(recentTopicTTL)})
}

// hasRecentTopics reports whether the player has left or tried to join at least n rooms that may still be in memory.
func (p *Entity) hasRecentTopics(now time.Time, n int) bool {
	return len(p.recentTopics) >= n && p.recentTopics[len(p.recentTopics)-n].expiresAt.After(now)
}

// addMembership records that the room of topic has admitted the player as a member.
func (p *Entity) addMembership(w *shard.Worker, topic string) {
	if p.session.isMemberOf(topic) {
		return
	}

	p.endRejoin(topic)
	if len(p.session.topics) >= maxTopics {
		p.addRecentTopic(w.Now(), topic)
		p.sendLeaveToRoom(w, topic, p.session.id)
		return
	}

	p.session.topics = append(p.session.topics, topic)
	p.recentTopics = slices.DeleteFunc(p.recentTopics, func(r recentTopic) bool { return r.topic == topic })
	if len(p.recentTopics) == 0 {
		p.recentTopics = nil
	}
	p.session.sample = audit.Sample{}
	p.dirty |= dirtySession | dirtyState
	p.local.Subscribers.Add(follower{p}, topic)
	p.storeBinding(p.findPart(topic))
}

// setSpectator records whether the player is a spectator in a room. It does nothing unless the player is a member.
func (p *Entity) setSpectator(topic string, isSpectator bool) {
	s := p.session
	if s.isSpectatorOf(topic) == isSpectator || !s.isMemberOf(topic) {
		return
	}

	if isSpectator {
		s.spectating = append(s.spectating, topic)
	} else {
		s.spectating = slices.DeleteFunc(s.spectating, func(t string) bool { return t == topic })
	}
	p.dirty |= dirtySession | dirtyState
}

func (p *Entity) removeMembership(now time.Time, topic string) {
	if i := slices.Index(p.session.topics, topic); i >= 0 {
		p.setSpectator(topic, false)
		p.session.topics = slices.Delete(p.session.topics, i, i+1)
		p.session.sample = audit.Sample{}
		p.dirty |= dirtySession | dirtyState
		p.local.Subscribers.Remove(follower{p}, topic)
		p.addRecentTopic(now, topic)
	}
}

// handleRemovedFromRoom handles the room's message that the membership ended or changed without the client having asked for it.
func (p *Entity) handleRemovedFromRoom(w *shard.Worker, m *membership.Removed, wasRerouted bool) {
	isOfSession := p.session != nil && p.session.id == m.Session
	p.Outbox.Route(envelope.Pack(envelope.RoomKey(m.Topic), &membership.RemovalSeen{Player: p.Name(), Removed: m.WithoutFinalPushes()}))
	if !isOfSession || !p.session.isMemberOf(m.Topic) && !slices.Contains(p.session.rejoining, m.Topic) {
		return
	}
	if m.IsMove() {
		p.setSpectator(m.Topic, m.IsSpectator)
		return
	}

	wasMember := p.session.isMemberOf(m.Topic) // otherwise its part has left when the room was found to have lost it
	p.removeMembership(w.Now(), m.Topic)
	p.cancelStateRequests(m.Topic)
	if wasMember {
		p.notifyPartOfLeave(w, m.Topic)
	}
	if m.Reason != "" {
		p.session.closedRooms.add(&p.local.Change, m.Topic, m.FinalPushes)
		p.pushMembershipEnd(m.Topic, m.Reason)
	}
	if pt := p.findPart(m.Topic); pt != nil && p.mayHaveOutlivedRoom(pt) {
		p.roomChecks.Enqueue(m.Topic)
	}
	if wasRerouted { // the player may have joined again meanwhile. Telling the room makes both agree
		p.sendLeaveToRoom(w, m.Topic, m.Session)
	}
}

func (p *Entity) pushMembershipEnd(topic string, reason part.EndReason) {
	p.pushToOwnStream(protocol.EventEnded, part.NewMap().Text("topic", topic).Text("reason", string(reason)).Payload())
}

// cancelStateRequests cancels the entity's requests for a room's state. Such a request is a join, and would undo the player's removal.
func (p *Entity) cancelStateRequests(topic string) {
	s := p.session
	p.endRejoin(topic)
	if s.resume != nil {
		s.resume.missed = slices.DeleteFunc(s.resume.missed, func(m wire.Missed) bool { return m.Topic == topic })
	}
	p.CancelRequests(func(q *entity.Request) bool { return q.Topic == topic && membership.IsStateRequest(&q.Envelope) })
	s.openCalls = slices.DeleteFunc(s.openCalls, func(o openCall) bool { return o.stateTopic == topic })
}

func (p *Entity) notifyPartOfLeave(w *shard.Worker, topic string) {
	pt := p.findPart(topic)
	p.Invoke(w, pt, part.Handler{Kind: part.OnLeave}, func(c *part.Context) { pt.Player.OnLeave(c, p.Name()) })
	p.storeBinding(pt)
	if pt != nil && standings.Follows(follower{p}, pt) {
		p.local.Subscribers.Add(follower{p}, topic)
	}
}
