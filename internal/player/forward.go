package player

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// forwardedCall is a client's call that the player's entity forwarded to a room. It is kept until it is answered. If the room's owner dies,
// the call goes to the next owner. The dead owner may have executed it already. The room recognizes the call by session and ref, so it
// executes the call once and repeats the first answer.
type forwardedCall struct {
	topic, event string
	payload      []byte
	age          time.Duration   // of the call when the player's entity began it
	owner        envelope.NodeID // the node that the call was sent to
	term         uint64          // the owner's term for the room; 0: no node has the call, it waits for an owner
	link         uint64          // the number of the link that the call was sent over, see Deps.Link
	attempt      uint8           // session.forwardCount when the call was last sent
	wasResent    bool            // the call was sent a second time, because no answer came
	blockedCall  *protocol.Call  // of part.BriefEvent: the client's call that is executed again after the answer
}

const (
	unreachableRoomTimeout = 4 * time.Second        // the longest wait for a room that cannot be reached; then the call fails with unavailable
	roomRetryDelay         = 250 * time.Millisecond // the pause between two tries to reach a room
	// without an answer for so long, the call is sent once more, because it may have met a full queue
	roomResendAfter   = 3 * time.Second
	maxForwardedBytes = 256 << 10 // bytes of payload that a session may have at rooms
)

// forwardToRoom sends the client's call to the room of the topic. The room answers to the client's ref.
func (p *Entity) forwardToRoom(w *shard.Worker, ref uint64, topic, event string, payload []byte) {
	p.session.history.add(ref, topic, event)
	t := p.deps.Replica.Router.Table()
	bytes := len(payload)
	mustWait := false
	for i := range p.session.openCalls {
		if r := p.session.openCalls[i].forwarded; r != nil {
			bytes += len(r.payload)
			mustWait = mustWait || r.topic == topic && !p.isStillInFlight(t, r)
		}
	}

	if ref == 0 {
		if !mustWait { // otherwise the cast is dropped: casts do not wait, and must not overtake the calls that wait
			e := p.newRoomEnvelope(envelope.Cast, topic, event, payload)
			e.TTL = callTimeout
			p.Outbox.Route(&e)
		}
		return
	}

	if bytes > maxForwardedBytes {
		p.failClientCall(ref, protocol.CodeBusy, 100*time.Millisecond, "too much waits for rooms")
		return
	}

	o := openCall{ref: ref, fingerprint: actor.Fingerprint(topic, event, payload), deadline: w.Now().Add(callTimeout),
		forwarded: &forwardedCall{topic: topic, event: event, payload: slices.Clone(payload), age: p.local.callAge}}
	if mustWait { // the call must not overtake those that wait
		p.parkUntilRoomReachable(w, o.forwarded)
	} else {
		p.sendToRoomOwner(w, &o)
	}
	p.addOpenCall(ref, o)
}

// forwardRewrittenCall forwards something else under the ref of a client's call. It returns the open call; nil: there is none.
func (p *Entity) forwardRewrittenCall(w *shard.Worker, original *protocol.Call, event string, payload []byte) *openCall {
	p.forwardToRoom(w, original.Ref, string(original.Topic), event, payload)
	i := p.session.openCallIndex(original.Ref)
	if i < 0 {
		return nil
	}
	p.session.openCalls[i].fingerprint = fingerprintOf(original) // by which the client's call is recognized when it comes again
	return &p.session.openCalls[i]
}

// parkCallUntilRoomSnapshot asks the room for its snapshot under the ref of a client's call, see part.Context.CatchUp.
func (p *Entity) parkCallUntilRoomSnapshot(w *shard.Worker, blockedCall *protocol.Call) {
	// the request carries the payload, so that maxForwardedBytes bounds it
	if o := p.forwardRewrittenCall(w, blockedCall, part.BriefEvent, blockedCall.Payload); o != nil {
		o.forwarded.blockedCall = &protocol.Call{Ref: blockedCall.Ref, Topic: slices.Clone(blockedCall.Topic),
			Event: slices.Clone(blockedCall.Event), Payload: o.forwarded.payload}
	}
}

// isAwaitingRoomSnapshot reports whether a new call of the client has to follow an earlier one that waits for the room's snapshot. Example:
// after a crash the gateway sends two answers to a question again. The second must neither overtake the first, nor meet a part that is
// behind.
func (p *Entity) isAwaitingRoomSnapshot(topic string) bool {
	isNew := !p.local.hasCaughtUp && !p.local.isReplay && p.local.stateTopic == ""
	return isNew && slices.ContainsFunc(p.session.openCalls, func(o openCall) bool {
		return o.forwarded != nil && o.forwarded.blockedCall != nil && o.forwarded.topic == topic
	})
}

// handleRoomAnswer handles the room's answer to an open call of the client. The player part may act on it, or change it, before the client
// gets it.
func (p *Entity) handleRoomAnswer(w *shard.Worker, o openCall, a part.Answer, hasChanged bool) {
	var pt *entity.Part
	if o.forwarded != nil {
		pt = p.findPart(o.forwarded.topic)
	}

	switch {
	case pt == nil:
	case o.forwarded.blockedCall != nil && a.Code == protocol.CodeBusy && w.Now().Sub(o.startedAt()) < unreachableRoomTimeout:
		p.parkUntilRoomReachable(w, o.forwarded) // if the client had to call again, its call would be that much later, and perhaps too late
		return
	case o.forwarded.blockedCall != nil:
		entity.Invoke(&p.Runtime, w, pt, func(h part.Answered, c *part.Context) {
			h.Answered(c, part.BriefEvent, a.Code, envelope.AnswerPayload(a))
		})
		if a.Code == protocol.CodeOK {
			p.session.removeOpenCall(o.ref)
			p.local.call = *o.forwarded.blockedCall
			p.local.callAge = o.forwarded.age + w.Now().Sub(o.startedAt())
			p.local.hasCaughtUp = true
			p.dispatchCall(w, &p.local.call)
			return
		}
		if a.Code.Class() == protocol.ClassRetry { // the client retries soon, and the part must not validate that call by what it knew before
			pt.CaughtUpAt = 0
		}
	case o.forwarded.event == joinEvent && a.Code == protocol.CodeOK:
		a = p.letPartAmendJoinAnswer(w, pt, a)
	}
	p.completeClientCall(o.ref, &a, hasChanged)
}

// letPartAmendJoinAnswer returns the answer to join as the player part wants it, see part.Joiner.
func (p *Entity) letPartAmendJoinAnswer(w *shard.Worker, pt *entity.Part, roomAnswer part.Answer) part.Answer {
	var partAnswer part.Answer
	isDone := entity.Invoke(&p.Runtime, w, pt, func(h part.Joiner, c *part.Context) {
		c.To.Client = true // so that the answer is checked against the limits of a frame
		h.Joined(c, roomAnswer.Payload)
		partAnswer = c.Outcome().Answer
	})

	switch {
	case !isDone:
		return entity.HandlerFailed
	case partAnswer.Set:
		return partAnswer
	}
	return roomAnswer
}

// isStillInFlight reports whether the node that a call was sent to still has it, as far as this node knows.
func (p *Entity) isStillInFlight(t *shard.Table, call *forwardedCall) bool {
	if call.term != t.PartitionTerm[shard.PartitionOf(envelope.RoomKey(call.topic))] {
		return false // the room has a new owner, and the old one has not answered since
	}
	return call.term != 0 && t.Has(call.owner) && call.link == p.deps.Link(call.owner)
}

func (p *Entity) newRoomEnvelope(kind envelope.Kind, topic, event string, payload []byte) envelope.Envelope {
	s := p.session
	e := envelope.NewCall(kind, p.Key, topic, part.Address{Topic: topic}, event, payload)
	e.Flags = envelope.FlagClient
	e.Role = s.role
	e.Node = s.node
	e.Conn = s.conn
	e.Session = s.id
	if len(s.topics) > fewTopics {
		e.Flags |= envelope.FlagManyTopics
	}
	return e
}

// sendToRoomOwner sends a call to its room's owner. It returns false if the room has no owner.
func (p *Entity) sendToRoomOwner(w *shard.Worker, o *openCall) (isSent bool) {
	r := o.forwarded
	e := p.newRoomEnvelope(envelope.Call, r.topic, r.event, r.payload)
	e.Ref = o.ref
	e.TTL = max(o.deadline.Sub(w.Now()), 1)
	e.Age = max(r.age+w.Now().Sub(o.startedAt()), 0).Truncate(time.Millisecond) // the room's part.Frame.Age
	t := p.deps.Replica.Router.Table()
	partition := shard.PartitionOf(e.Key)
	owner, ok := t.OwnerOf(partition)
	r.owner = owner
	r.term = t.PartitionTerm[partition]
	r.link = p.deps.Link(owner)

	if !ok {
		p.parkUntilRoomReachable(w, r)
		return false
	}

	// if either changes while the call waits for the copies, it must not overtake earlier calls
	e.Term = r.term
	e.Link = uint32(r.link) + 1
	p.session.forwardCount = max(p.session.forwardCount+1, 1)
	r.attempt = p.session.forwardCount
	e.Attempt = p.session.forwardCount

	if !r.wasResent {
		p.scheduleForwardRetry(o.startedAt().Add(roomResendAfter))
	}

	p.Outbox.Route(&e)
	return true
}

// parkUntilRoomReachable makes a call wait for an owner of its room.
func (p *Entity) parkUntilRoomReachable(w *shard.Worker, call *forwardedCall) {
	call.term = 0
	p.scheduleForwardRetry(w.Now().Add(roomRetryDelay))
}

// scheduleForwardRetry schedules retryForwardedCalls for a time, unless it is scheduled earlier.
func (p *Entity) scheduleForwardRetry(at time.Time) {
	if p.session.forwardRetryAt.IsZero() || at.Before(p.session.forwardRetryAt) {
		p.session.forwardRetryAt = at
	}
}

// handleUndeliveredCall handles the message that an open call did not reach its room.
func (p *Entity) handleUndeliveredCall(w *shard.Worker, undelivered *shard.Returned) {
	if p.session == nil || p.session.id != undelivered.Session || !p.session.isCallOpen(undelivered.Ref) {
		return
	}

	switch o := &p.session.openCalls[p.session.openCallIndex(undelivered.Ref)]; {
	case o.forwarded == nil: // an earlier owner of the player sent the call
		p.failClientCall(o.ref, protocol.CodeUnavailable, 500*time.Millisecond, "the room's owner cannot be reached")
	case undelivered.Term < o.forwarded.term: // the call was sent to another owner meanwhile. If it failed now, later calls would overtake it
	case w.Now().Sub(o.startedAt()) >= unreachableRoomTimeout:
		p.failCallsToRoom(o.forwarded.topic, p.session.openCallIndex(o.ref))
	default:
		p.parkUntilRoomReachable(w, o.forwarded)
	}
}

// failCallsToRoom fails the calls to a room that cannot be reached, from s.openCalls[firstIndex] on. The younger ones fail with the oldest.
// If they went on waiting, the room would execute them before the client has sent the oldest one again.
func (p *Entity) failCallsToRoom(topic string, firstIndex int) {
	for _, o := range slices.Clone(p.session.openCalls[firstIndex:]) {
		if o.forwarded != nil && o.forwarded.topic == topic {
			p.failClientCall(o.ref, protocol.CodeUnavailable, 500*time.Millisecond, "the room's owner cannot be reached")
		}
	}
}

// isAwaitingReply reports whether a reply answers an open call. An answer that changed nothing counts only for the last attempt, because a
// later attempt may still be executed.
func (s *session) isAwaitingReply(e *envelope.Envelope) bool {
	i := s.openCallIndex(e.Ref)
	if i < 0 || s.id != e.Session {
		return false
	}
	r := s.openCalls[i].forwarded
	isLast := r == nil || e.Attempt == 0 || e.Attempt == r.attempt
	return isLast || e.Flags.Has(envelope.FlagChanged)
}

// HasForwardedCallsTo reports whether a node has calls of the client that are not answered.
func (p *Entity) HasForwardedCallsTo(nodeName string) bool {
	return p.session != nil && slices.ContainsFunc(p.session.openCalls, func(o openCall) bool {
		return o.forwarded != nil && o.forwarded.owner.Name == nodeName
	})
}

// HandleLinkDown is called when the link to a node broke. Calls that were sent to it may be lost, so they are sent again before any others.
func (p *Entity) HandleLinkDown(w *shard.Worker, nodeName string) {
	p.beginMessage()
	for i := range p.session.openCalls {
		if r := p.session.openCalls[i].forwarded; r != nil && r.owner.Name == nodeName {
			p.parkUntilRoomReachable(w, r)
		}
	}
	p.finishMessage(w)
}

// refuseUnstartedCallsOnMove is called when the entity is replaced on its worker. It tells the clients to send those calls again that wait
// here for a room or for a gateway's confirmation.
func (p *Entity) refuseUnstartedCallsOnMove() {
	sendReplies := func(node envelope.NodeID, conn uint64, replies []byte) {
		if len(replies) > 0 {
			// an error means that the gateway is gone, and the socket with it
			_ = p.deps.Replica.Router.ToNode(node, new(envelope.NewOut(conn, 0, replies)))
		}
	}

	for _, a := range p.pendingHellos {
		sendReplies(a.node, a.conn, shard.RefuseFrames(nil, a.frames, errNotHere))
	}
	if p.session == nil {
		return
	}

	var replies []byte
	p.session.openCalls = slices.DeleteFunc(p.session.openCalls, func(o openCall) bool {
		if o.forwarded == nil || o.forwarded.term != 0 {
			return false
		}
		p.session.replies.allowRetry(o.ref)
		replies = protocol.AppendReplyError(replies, o.ref, protocol.CodeMoved, "another node owns the player now: ask again", 100)
		return true
	})
	sendReplies(p.session.node, p.session.conn, replies)
}

// retryForwardedCalls sends the calls that no node has to the current owners of their rooms, in order. It also sends calls a second time
// that had no answer for roomResendAfter.
func (p *Entity) retryForwardedCalls(w *shard.Worker) {
	s := p.session
	t := p.deps.Replica.Router.Table()
	s.forwardRetryAt = time.Time{}
	for i := 0; i < len(s.openCalls); i++ {
		o := &s.openCalls[i]
		r := o.forwarded
		age := w.Now().Sub(o.startedAt())
		if r == nil {
			continue
		}

		if p.isStillInFlight(t, r) {
			if r.wasResent {
				continue
			}
			if age < roomResendAfter {
				p.scheduleForwardRetry(o.startedAt().Add(roomResendAfter))
				continue
			}
			r.wasResent = true
		}

		if p.sendToRoomOwner(w, o) || age < unreachableRoomTimeout {
			continue
		}

		p.failCallsToRoom(r.topic, i)
		i-- // the call has left s.openCalls
	}
}

// reconnectDelay is the pause after which a client should reconnect if its socket does not get a topic's stream.
const reconnectDelay = 50 * time.Millisecond

// handleMembershipQuery answers a room that does not know whether the player is a member, or where the player's socket is. If the player is
// a member, the client has to resume. Otherwise the room is told that the player has left.
func (p *Entity) handleMembershipQuery(m *membership.AskMember) {
	if !p.session.isMemberOf(m.Topic) {
		p.Outbox.Route(envelope.Pack(envelope.RoomKey(m.Topic), &membership.NoMember{Player: p.Key, Session: m.Session}))
		return
	}
	p.forceClientResume(m.Topic)
}

// forceClientResume makes the client resume, because a room's stream does not reach its socket. The session keeps the socket until the
// gateway says that the socket has ended: this message may be lost, and is sent again then.
func (p *Entity) forceClientResume(topic string) {
	if p.session.conn != 0 && p.session.resume == nil { // otherwise it is resuming already, or will
		e := envelope.NewOut(p.session.conn, envelope.FlagClose, protocol.AppendGoaway(nil, protocol.Goaway{
			Code: protocol.CodeMoved, Reason: "topic " + topic + " does not reach this connection: resume", RetryMS: reconnectDelay.Milliseconds()}))
		e.Key = p.Key
		p.Outbox.ToNode(p.session.node, &e)
	}
}
