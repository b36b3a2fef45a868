package player

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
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

// refusesJoin answers a join with an error if the player occupies too many rooms. Those that the player has just left count too.
// Otherwise a client that joins and leaves at its full rate would keep 300 more rooms in memory.
func (p *Entity) refusesJoin(now time.Time, ref uint64, topic string) bool {
	p.left = slices.DeleteFunc(p.left, func(l leftTopic) bool { return !l.until.After(now) || p.s.in(l.topic) })
	switch {
	case len(p.s.topics)+len(p.left) < maxTopics || p.s.in(topic):
		return false
	case len(p.s.topics) >= maxTopics:
		p.fail(ref, protocol.CodeForbidden, -1, "you are in 128 topics: leave one first")
	case slices.ContainsFunc(p.left, func(l leftTopic) bool { return l.topic == topic }):
		return false
	default:
		p.fail(ref, protocol.CodeBusy, p.left[0].until.Sub(now), "you were in 128 topics within 10 s: wait before you join another")
	}
	return true
}

func (p *Entity) noteLeft(now time.Time, topic string) {
	p.left = slices.DeleteFunc(p.left, func(l leftTopic) bool { return !l.until.After(now) || l.topic == topic })
	p.left = append(p.left, leftTopic{strings.Clone(topic), now.Add(leftFor)})
}

// joined notes that the room of topic has taken the player in as a member. The player part hears the room's notices after number noticed.
func (p *Entity) joined(w *shard.Worker, topic string, noticed uint64) {
	if p.s.in(topic) {
		return
	}
	if len(p.s.topics) >= maxTopics {
		p.noteLeft(w.Now(), topic)
		p.tellLeft(w, &pending{topic: topic, left: p.s.id})
		return
	}
	p.s.topics = append(p.s.topics, topic)
	p.dirty |= dirtySession | dirtyState
	p.index(topic)
	if pt := p.find(topic); pt != nil && noticed != pt.noticed {
		pt.noticed = noticed
		p.recordNoticed(pt)
	}
}

// index adds the player to the worker's list of members of a topic, so that the player part hears the room's notices.
func (p *Entity) index(topic string) {
	if p.find(topic) == nil {
		return
	}
	m := p.l.topics[topic]
	if m == nil {
		m = map[*Entity]struct{}{}
		p.l.keys.Lock()
		p.l.topics[topic] = m
		p.l.keys.Unlock()
	}
	m[p] = struct{}{}
}

func (p *Entity) leave(now time.Time, topic string) {
	if i := slices.Index(p.s.topics, topic); i >= 0 {
		p.s.topics = slices.Delete(p.s.topics, i, i+1)
		p.dirty |= dirtySession | dirtyState
		p.unindex(topic)
		p.noteLeft(now, topic)
	}
}

func (p *Entity) unindex(topic string) {
	m := p.l.topics[topic]
	delete(m, p)
	if len(m) == 0 {
		p.l.keys.Lock()
		defer p.l.keys.Unlock()
		delete(p.l.topics, topic)
	}
}

// leftRoom handles the room's message that the membership ended without the client having asked for it.
func (p *Entity) leftRoom(w *shard.Worker, e *envelope.Envelope) {
	if p.s == nil || p.s.id != e.Session || !p.s.in(e.Topic) {
		return
	}
	p.leave(w.Now(), e.Topic)
	p.notifyLeft(w, e.Topic)
	if e.Hops > 0 { // the message took a detour, and the player may have joined again meanwhile. Telling the room makes both agree
		p.tellLeft(w, &pending{topic: e.Topic, left: e.Session})
	}
}

func (p *Entity) notifyLeft(w *shard.Worker, topic string) {
	pt := p.find(topic)
	if pt == nil {
		return
	}
	p.invoke(w, pt, func(c *part.Context) {
		if h, ok := pt.impl.(part.Leaver); ok {
			h.Left(c, p.Name())
		}
	})
}

// staleEvery is the number of kept answers between two messages to each room. With maxTopics rooms that is one message for two calls.
const staleEvery = 256

// tellStaleRefs tells the session's rooms now and then which answers they may forget. The message waits in the outbox until the copies know
// these refs as stale too. If it is lost, the next one replaces it.
func (p *Entity) tellStaleRefs() {
	s := p.s
	if s.answers.order%staleEvery != 0 {
		return
	}
	except := p.appendOldRefs(nil)
	for _, topic := range s.topics {
		e := p.toRoom(topic, "", except)
		e.Kind, e.Offset = envelope.Seen, s.answers.dropped
		p.o.Route(&e)
	}
}
