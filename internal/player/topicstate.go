package player

import (
	"slices"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// A client that missed more of a topic than the room's history has gets the topic's state as a push. The state is the game's answer to
// join: if a member joins again, that changes nothing. So clients need not join a second time, and a game describes its state in one
// place.

// stateEvent is the event of this push. joinEvent is the event that games answer with their state.
const (
	stateEvent = "state"
	joinEvent  = "join"
)

// stateRefs is added to the refs of the calls that askState makes. Clients count their refs from 1 and never get so far.
const stateRefs = 0xf1a7 << 48

// askState requests the topic's state from the game. The answer goes to the client, see tellState.
func (p *Entity) askState(w *shard.Worker, topic string) {
	p.session.states++
	p.local.telling = topic
	p.do(w, &protocol.Call{Ref: stateRefs + p.session.states, Topic: []byte(topic), Event: []byte(joinEvent), Payload: part.EmptyMap})
	p.local.telling = ""
}

// tellState sends a topic's state to the client. If the game cannot answer now, the client has to resume: without the state it would not
// know what it missed.
func (p *Entity) tellState(topic string, a *part.Answer) {
	switch {
	case a.Code == protocol.CodeOK:
		p.flush()
		at := offsetOf(a.Payload)
		e := envelope.NewOut(p.session.conn, envelope.FlagState, protocol.AppendPush(nil, topic, at, stateEvent, entity.Plain(a.Payload)))
		e.OpenTopic(topic, at)
		p.Outbox.ToNode(p.session.node, &e)
	case a.Code.Class() == protocol.ClassRetry:
		p.flush()
		p.send(envelope.FlagClose, protocol.AppendGoaway(nil,
			protocol.Goaway{Code: protocol.CodeUnavailable, Reason: "the state of " + topic + " cannot be told: resume", RetryMS: 1000}))
	default: // a game without join has no state to tell
		p.open(topic, nil)
	}
}

const (
	maxKeptJoin = 1 << 10  // bytes
	shortKey    = ".short" // marks an answer to join of which only the offset was kept
)

// shortenJoin returns the frame to keep of an answer to join. Of a long answer that is only the offset. Otherwise each member of a large
// chat would keep a thousand names, here, on the copies and in the store.
func shortenJoin(frame []byte, ref uint64, answer part.Payload) []byte {
	if len(frame) <= maxKeptJoin {
		return frame
	}
	return protocol.AppendReply(nil, ref, part.EmptyMap.WithOffset(offsetOf(answer)).With(shortKey, protocol.AppendBool(nil, true)))
}

// mayJoinAgain reports whether a call that came again is a join whose answer was shortened, and the game can tell its state again. That
// changes nothing only for a member. A player who has left would be a member again.
func (s *session) mayJoinAgain(c *protocol.Call, kept answer) bool {
	if string(c.Event) != joinEvent || !s.in(string(c.Topic)) {
		return false
	}
	reply, _ := protocol.ParseReply(kept.frame[protocol.LengthSize:])
	fields := part.Payload(reply.Payload).Fields()
	_, leaving := s.changingTopics()
	return fields.Has(shortKey) && !slices.Contains(leaving, string(c.Topic))
}

// open lets the gateway continue a topic's stream after it has sent this message's frames. told is the answer to join; its
// field offset says from where the stream continues.
func (p *Entity) open(topic string, told part.Payload) {
	if p.local.opened != "" && p.local.opened != topic { // the answers for several topics came at once
		p.openNow()
	}
	p.local.opened, p.local.at = topic, offsetOf(told)
}

func offsetOf(answer part.Payload) uint64 {
	f := answer.Fields()
	return uint64(max(f.IntOr("offset", 0), 0))
}

// openNow sends what was written so far and opens its topic, so that another topic can be opened.
func (p *Entity) openNow() {
	p.flush()
	e := envelope.NewOut(p.session.conn, 0, nil)
	e.OpenTopic(p.local.opened, p.local.at)
	p.Outbox.ToNode(p.session.node, &e)
	p.local.opened = ""
}
