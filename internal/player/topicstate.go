package player

import (
	"slices"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// A client that missed more of a topic than the room's history has gets the topic's state as a push. The state is the game's reply to join:
// for a member, join is idempotent. So clients need not join a second time, and a game describes its state in one place.

// stateEvent is the event of this push. joinEvent is the event that games answer with their state.
const (
	stateEvent = "state"
	joinEvent  = "join"
	leaveEvent = "leave"

	queueEvent   = "queue"   // the call to a matchmaker
	matchedEvent = "matched" // the push that names the room of a match
)

// stateRefBase and castRefBase are added to the refs of the calls that the entity makes in its client's name: for requestTopicState, and
// for a cast that needs the room's reply. A client's call with such a ref is rejected.
const (
	stateRefBase = membership.StateRefBase
	castRefBase  = 0xf1a8 << 48
)

func isCastRef(ref uint64) bool { return ref>>48 == castRefBase>>48 }

// giveRefToCast turns a cast into a call whose reply the client does not get. So a game's hooks run the same whether or not the client
// wants a reply. It returns false if too many calls are open; the cast is lost then.
func (p *Entity) giveRefToCast(c *clientCall) bool {
	if c.Ref != 0 {
		return true
	}
	p.session.internalRefs++
	c.Ref = castRefBase + p.session.internalRefs
	return len(p.session.openCalls) < MaxOpenCalls
}

// requestTopicState requests the topic's state from the game. The reply goes to the client, see sendTopicState.
func (p *Entity) requestTopicState(w *shard.Worker, topic string) {
	p.session.internalRefs++
	join := wire.Call{Ref: stateRefBase + p.session.internalRefs, Topic: []byte(topic), Event: []byte(joinEvent), Payload: part.EmptyMap}
	p.dispatchCall(w, &clientCall{Call: join, origin: forState, priority: envelope.FlagUrgent})
}

// endRejoin is called when a room that had lost the member has taken it back or refused it, or when the client leaves that room.
func (p *Entity) endRejoin(topic string) {
	s := p.session
	if i := slices.Index(s.rejoining, topic); i >= 0 {
		s.rejoining = slices.Delete(s.rejoining, i, i+1)
		p.dirty |= dirtySession
	}
}

// repairTopic sends a topic's state to a socket that may have missed a push. The request for it is a join, which must not undo a leave. If
// no state comes, the room repairs again.
func (p *Entity) repairTopic(w *shard.Worker, topic string, conn uint64) {
	s := p.session
	if !s.isMemberOf(topic) || s.conn != conn || s.resume != nil {
		return
	}
	isRequested := slices.ContainsFunc(s.openCalls, func(o openCall) bool { return o.stateTopic == topic })
	if _, leaving := s.pendingJoinsAndLeaves(); !isRequested && !slices.Contains(leaving, topic) {
		p.requestTopicState(w, topic)
	}
}

// sendTopicState sends a topic's state to the client. If the game cannot reply now, the client has to resume: without the state it would
// not know what it missed.
func (p *Entity) sendTopicState(topic string, a *part.Reply) {
	if a.Code != protocol.CodeUnavailable { // the room has decided
		p.endRejoin(topic)
	}

	switch {
	case a.Code == protocol.CodeOK:
		p.flushToClient()
		at := streamOffsetOf(a.Payload)
		e := envelope.NewOut(p.session.conn, envelope.FlagState, wire.AppendPush(nil, topic, at, stateEvent, entity.ToMsgpack(a.Payload)))
		e.OpenTopic(topic, at)
		p.Outbox.ToNode(p.session.node, &e)
	case a.Code.Class() == protocol.ClassRetry:
		p.flushToClient()
		p.sendToClient(envelope.FlagClose, wire.AppendGoaway(nil,
			wire.Goaway{Code: protocol.CodeUnavailable, Reason: "the state of " + topic + " cannot be sent: resume", RetryMS: 1000}))
	default: // a game without join has no state to send
		p.releaseHeldPushesAfterReply(topic, nil)
		if !p.session.isMemberOf(topic) { // the room has lost the member, and does not take it back
			p.pushMembershipEnd(topic, part.EndClosed)
		}
	}
}

const (
	maxCachedJoinBytes = 1 << 10  // bytes
	shortenedKey       = ".short" // marks a reply to join of which only the offset was cached
)

// shortenJoinReply returns the frame to cache for a reply to join. Of a long reply, only the offset is cached. Otherwise each member of a
// large chat would keep a list of a thousand names, on this node, on the copies and in the store.
func shortenJoinReply(frame []byte, ref uint64, answer part.Payload) []byte {
	if len(frame) <= maxCachedJoinBytes {
		return frame
	}
	shortened := part.WithOffset(part.EmptyMap, streamOffsetOf(answer)).With(shortenedKey, wire.AppendBool(nil, true))
	return wire.AppendReply(nil, ref, shortened)
}

// canReexecuteJoin reports whether a retried call is a join whose reply was shortened, and the game can return its state again. That is
// idempotent only for a member. A player who has left would be a member again.
func (s *session) canReexecuteJoin(c *wire.Call, cached cachedReply) bool {
	if string(c.Event) != joinEvent || !s.isMemberOf(string(c.Topic)) {
		return false
	}
	reply, _ := wire.ParseReply(cached.frame[wire.LengthSize:])
	fields := part.Payload(reply.Payload).Fields()
	_, leaving := s.pendingJoinsAndLeaves()
	return fields.Has(shortenedKey) && !slices.Contains(leaving, string(c.Topic))
}

// releaseHeldPushesAfterReply tells the gateway to send the topic's pushes that it holds back, after it has sent the frames that the
// current message produces. joinAnswer is the reply to join; its field offset says from where the topic's stream continues.
func (p *Entity) releaseHeldPushesAfterReply(topic string, joinAnswer part.Payload) {
	if p.local.out.topicToOpen != "" && p.local.out.topicToOpen != topic { // the replies for several topics came at once
		p.flushAndReleaseHeldPushes()
	}
	p.local.out.topicToOpen = topic
	p.local.out.openOffset = streamOffsetOf(joinAnswer)
}

func streamOffsetOf(answer part.Payload) uint64 {
	f := answer.Fields()
	return uint64(max(f.IntOr("offset", 0), 0))
}

// flushAndReleaseHeldPushes sends the buffered frames to the client, and tells the gateway to release the pushes of topicToOpen that it
// holds back. That frees topicToOpen for another topic.
func (p *Entity) flushAndReleaseHeldPushes() {
	p.flushToClient()
	e := envelope.NewOut(p.session.conn, 0, nil)
	e.OpenTopic(p.local.out.topicToOpen, p.local.out.openOffset)
	p.Outbox.ToNode(p.session.node, &e)
	p.local.out.topicToOpen = ""
}
