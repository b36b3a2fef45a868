package player

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// leftFor is how long an empty room stays in memory, see vacantFor in package room.
const leftFor = 10 * time.Second

// leftTopic is a topic that the player has left, and that still counts towards maxTopics.
type leftTopic struct {
	topic string
	until time.Time
}

// tooManyTopics answers a join beyond maxTopics.
var tooManyTopics = part.Failed(protocol.CodeForbidden, -1, "you are in 128 topics: leave one first")

// refusesJoin answers a join with an error if the player occupies too many rooms. Those that the player has just left count too.
// Otherwise a client that joins and leaves at its full rate would keep 300 more rooms in memory.
//
// Joins and leaves that the rooms have not answered yet count as done. So the limit also holds for calls that come in one write.
func (p *Entity) refusesJoin(now time.Time, ref uint64, topic string) bool {
	p.left = slices.DeleteFunc(p.left, func(l leftTopic) bool { return !l.until.After(now) || p.session.in(l.topic) })
	joining, leaving := p.session.changingTopics()
	if p.session.in(topic) || slices.Contains(joining, topic) {
		return false
	}

	occupied := len(p.session.topics) + len(joining)
	wait := leftFor
	if occupied-len(leaving) >= maxTopics {
		p.settle(ref, &tooManyTopics, false)
		return true
	}

	for _, l := range p.left {
		if l.topic == topic {
			return false
		}
		if !slices.Contains(joining, l.topic) {
			occupied, wait = occupied+1, min(wait, l.until.Sub(now))
		}
	}

	if occupied >= maxTopics {
		p.fail(ref, protocol.CodeBusy, wait, "you were in 128 topics within 10 s: wait before you join another")
		return true
	}
	if ref == 0 { // a cast is no open call, so nothing else would count its room
		p.noteLeft(now, topic)
	}
	return false
}

// changingTopics returns the topics that the session enters with its open calls, and those that it has left after them.
func (s *session) changingTopics() (joining, leaving []string) {
	for i := range s.open {
		call := s.open[i].room
		if call == nil || call.event != joinEvent && call.event != "leave" {
			continue
		}
		leaving = slices.DeleteFunc(leaving, func(topic string) bool { return topic == call.topic })
		switch isInside := s.in(call.topic) || slices.Contains(joining, call.topic); {
		case call.event == joinEvent && !isInside:
			joining = append(joining, call.topic)
		case call.event != joinEvent && isInside:
			leaving = append(leaving, call.topic)
		}
	}
	return joining, leaving
}

func (p *Entity) noteLeft(now time.Time, topic string) {
	p.left = slices.DeleteFunc(p.left, func(l leftTopic) bool { return !l.until.After(now) || l.topic == topic })
	p.left = append(p.left, leftTopic{strings.Clone(topic), now.Add(leftFor)})
}

// joined notes that the room of topic has taken the player in as a member. The player part hears the room's notices after number noticed.
func (p *Entity) joined(w *shard.Worker, topic string, noticed uint64) {
	if p.session.in(topic) {
		return
	}

	if len(p.session.topics) >= maxTopics {
		p.noteLeft(w.Now(), topic)
		p.tellLeft(w, topic, p.session.id)
		return
	}

	p.session.topics = append(p.session.topics, topic)
	p.dirty |= dirtySession | dirtyState
	p.index(topic)
	if pt := p.find(topic); pt != nil && noticed != pt.Noticed {
		pt.Noticed = noticed
		p.recordNoticed(pt)
	}
}

// index adds the player to the worker's list of members of a topic, so that the player part hears the room's notices.
func (p *Entity) index(topic string) {
	if p.find(topic) == nil {
		return
	}

	m := p.local.topics[topic]
	if m == nil {
		m = map[*Entity]struct{}{}
		p.local.keys.Lock()
		p.local.topics[topic] = m
		p.local.keys.Unlock()
	}
	m[p] = struct{}{}
}

func (p *Entity) leave(now time.Time, topic string) {
	if i := slices.Index(p.session.topics, topic); i >= 0 {
		p.session.topics = slices.Delete(p.session.topics, i, i+1)
		p.dirty |= dirtySession | dirtyState
		p.unindex(topic)
		p.noteLeft(now, topic)
	}
}

func (p *Entity) unindex(topic string) {
	m := p.local.topics[topic]
	delete(m, p)
	if len(m) == 0 {
		p.local.keys.Lock()
		defer p.local.keys.Unlock()
		delete(p.local.topics, topic)
	}
}

// leftRoom handles the room's message that the membership ended without the client having asked for it.
func (p *Entity) leftRoom(w *shard.Worker, m *membership.Removed, tookDetour bool) {
	if p.session == nil || p.session.id != m.Session || !p.session.in(m.Topic) {
		return
	}
	p.leave(w.Now(), m.Topic)
	p.notifyLeft(w, m.Topic)
	if tookDetour { // the player may have joined again meanwhile. Telling the room makes both agree
		p.tellLeft(w, m.Topic, m.Session)
	}
}

func (p *Entity) notifyLeft(w *shard.Worker, topic string) {
	entity.Invoke(&p.Runtime, w, p.find(topic), func(h part.Leaver, c *part.Context) { h.Left(c, p.Name()) })
}

// staleEvery is the number of kept answers between two messages to each room. With maxTopics rooms that is one message for two calls.
const staleEvery = 256

// tellStaleRefs tells the session's rooms now and then which answers they may forget. The message waits in the outbox until the copies know
// these refs as stale too. If it is lost, the next one replaces it.
func (p *Entity) tellStaleRefs() {
	s := p.session
	if s.answers.order%staleEvery != 0 {
		return
	}
	if len(s.topics) == 0 { // the hot path of a player without rooms must not allocate
		return
	}

	m := membership.Stale{Player: p.Key, Session: s.id, Except: numbers(p.appendOldRefs(nil)),
		UpTo: s.answers.dropped, HasManyTopics: len(s.topics) > fewTopics}
	for _, topic := range s.topics {
		p.Outbox.Route(envelope.Pack(envelope.RoomKey(topic), &m))
	}
}
