package player

import (
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/timing"
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/standings"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// forwardedCall is a client's call that the player's entity forwarded to a room. It is not replicated: if the entity gets another owner,
// the gateway or the client retries the call. The room deduplicates it by session and ref, and returns the cached outcome.
type forwardedCall struct {
	entity.Request
	beganAt     time.Time        // when the player's entity began it
	firstAge    time.Duration    // the call's age at beganAt
	blockedCall *wire.Call       // set by parkCall: the client's call to run again after the reply
	cached      *entity.Standing // the standing that the reply may omit; the cache may have replaced it by then
}

func (f *forwardedCall) ageAt(now time.Time) time.Duration {
	return max(f.firstAge+now.Sub(f.beganAt), 0)
}

// maxForwardedBytes limits the bytes of payload that a session may have at rooms.
var maxForwardedBytes = knob.New("player: bytes of calls to rooms", 256<<10, 512)

var castCannotWait = part.Failed(protocol.CodeBusy, 0, "an earlier call is waiting for the room, and casts are not queued")

// forwardToRoom sends the client's call to the room of the topic.
func (p *Entity) forwardToRoom(w *shard.Worker, c *clientCall, topic, event string, payload []byte) {
	s := p.session
	ref := c.Ref
	s.history.add(ref, topic, event)
	p.chargeSentBytes(topic, event, len(payload))
	switch {
	case event == leaveEvent:
		p.endRejoin(topic)
	case event == joinEvent && !s.isMemberOf(topic): // a join that fails keeps its room in memory too
		p.addRecentTopic(w.Now(), topic)
	}
	if ref == 0 {
		e := p.newRoomEnvelope(w, c, envelope.Cast, topic, event, payload)
		if p.WouldOvertake(e.Key) {
			p.ReportCastAnswer(topic, event, &castCannotWait)
		} else {
			p.Outbox.Route(&e)
		}
		return
	}

	bytes := len(payload)
	for _, q := range p.Requests() {
		if q.Flags.Has(envelope.FlagClient) {
			bytes += len(q.Payload)
		}
	}
	for i := range s.openCalls {
		if call := s.openCalls[i].forwarded; call != nil && call.blockedCall != nil {
			bytes += len(call.blockedCall.Payload)
		}
	}
	if maxForwardedBytes.IsExceeded(bytes) || !p.HasRoomForRequest() {
		p.replyAtOnce(c, new(part.Failed(protocol.CodeBusy, 100*time.Millisecond, "too many calls are queued for rooms")))
		return
	}

	call := &forwardedCall{beganAt: w.Now(), firstAge: c.age}
	call.Envelope = p.newRoomEnvelope(w, c, envelope.Call, topic, event, slices.Clone(payload))
	call.Ref = ref
	call.GiveUpAt = w.Now().Add(timing.CallWithoutOwner)
	if event == tally.PollEvent {
		call.IsFence = true // one poll at a time is enough
		call.Flags &^= envelope.FlagUrgent
	}
	if event == part.StandingEvent || call.IsFence { // the client's ref is reserved for the parked call, which runs later
		s.internalRefs++
		call.Ref = stateRefBase + s.internalRefs
	}
	if event == part.StandingEvent || event == joinEvent {
		call.offerCached(p.deps.Standings.Latest(topic))
	}

	p.addOpenCall(c, openCall{fingerprint: actor.Fingerprint(topic, event, payload), forwarded: call})
	p.Send(w, &call.Request)
}

// openCallOf returns the client's call that waits for the room's reply to q. It returns nil if there is none, for example because the
// session has ended.
func (s *session) openCallOf(q *entity.Request) *openCall {
	for i := 0; s != nil && i < len(s.openCalls); i++ {
		if o := &s.openCalls[i]; o.forwarded != nil && &o.forwarded.Request == q {
			return o
		}
	}
	return nil
}

// forwardRewrittenCall sends event and payload to the room in place of the client's original call, under that call's ref. It returns the
// call that now waits for the reply, or nil if there is none.
func (p *Entity) forwardRewrittenCall(w *shard.Worker, original *clientCall, event string, payload []byte) *openCall {
	p.forwardToRoom(w, original, string(original.Topic), event, payload)
	i := p.session.openCallIndex(original.Ref)
	if i < 0 {
		return nil
	}
	p.session.openCalls[i].fingerprint = fingerprintOf(&original.Call) // identifies a retry of the client's call
	return &p.session.openCalls[i]
}

// prerequisite is a request to the room whose reply a parked call waits for. The zero value is none.
type prerequisite struct {
	event string // part.StandingEvent or tally.PollEvent
	round string // the round that a poll asks about
}

var currentStanding = prerequisite{event: part.StandingEvent}

// prerequisite returns what a parked call waits for.
func (f *forwardedCall) prerequisite() prerequisite {
	return prerequisite{event: f.Event, round: string(f.Payload)}
}

// parkCall holds a client's call back until the room has replied to awaited.
func (p *Entity) parkCall(w *shard.Worker, blockedCall *clientCall, awaited prerequisite) {
	ref := blockedCall.Ref
	if !p.giveRefToCast(blockedCall) {
		return
	}

	if o := p.forwardRewrittenCall(w, blockedCall, awaited.event, []byte(awaited.round)); o != nil {
		o.forwarded.blockedCall = &wire.Call{Ref: ref, Topic: slices.Clone(blockedCall.Topic),
			Event: slices.Clone(blockedCall.Event), Payload: slices.Clone(blockedCall.Payload)}
	}
}

// prerequisiteOf returns what a client's call must wait for, if anything. A new call also waits if an earlier call
// to the same topic is parked. For example, after a crash the gateway retries two answers to a question. The second must not overtake the
// first.
func (p *Entity) prerequisiteOf(c *clientCall, pt *entity.Part, event string) prerequisite {
	lacksStanding := pt.HasStanding && pt.Standing == nil && p.session.isMemberOf(pt.Topic)
	if lacksStanding && event != joinEvent {
		return currentStanding
	}
	if pt.EndsWithRoom && c.origin != afterParking && p.mayHaveOutlivedRoom(pt) {
		return currentStanding
	}

	for i := len(p.session.openCalls) - 1; i >= 0 && c.origin == fromSocket; i-- {
		if o := &p.session.openCalls[i]; o.isParkedIn(pt.Topic) {
			return o.forwarded.prerequisite()
		}
	}
	return prerequisite{}
}

func (p *Entity) runParkedCall(w *shard.Worker, o openCall) {
	p.session.removeOpenCall(o.ref)
	p.dispatchCall(w, &clientCall{Call: *o.forwarded.blockedCall, origin: afterParking, age: o.forwarded.ageAt(w.Now()),
		priority: o.forwarded.Flags & (envelope.FlagUrgent | envelope.FlagHeavy)})
}

// handleRoomAnswer handles the room's reply to an open call of the client. The player part may act on the reply, or change it, before the
// client gets it.
func (p *Entity) handleRoomAnswer(w *shard.Worker, o openCall, a part.Reply, isNoted bool) {
	p.DependOn(o.forwarded.Topic)
	switch pt := p.findPart(o.forwarded.Topic); {
	case a.Code == protocol.CodeConflict && !isNoted && o.ref < stateRefBase: // the other call with this ref may still be retried
		p.session.removeOpenCall(o.ref)
		p.refuseWithoutCaching(o.ref, a)
		return
	case o.forwarded.Event == tally.PollEvent && o.forwarded.blockedCall != nil:
		if a.Code == protocol.CodeOK {
			p.local.Tallies.Gate().MarkFinal(w.Now(), o.forwarded.Topic, p.incarnationOf(o.forwarded.Topic).Qualify(string(o.forwarded.Payload)))
		} else if !p.isRoundReopened(&o.forwarded.Request) {
			break
		}
		p.runCallsParkedWith(w, o.forwarded, p.session.openCalls)
		return
	case pt == nil:
	case o.forwarded.blockedCall != nil:
		if a.Code == protocol.CodeOK {
			var standing membership.Standing
			if envelope.Unmarshal(a.Payload, &standing) != nil {
				a = entity.HandlerFailed
				break
			}
			if p.awaitsLastMessage(pt, &standing) || !p.bindToRoom(w, pt, standing.Room) {
				a = stillEnding
				break
			}
			if pt.HasStanding {
				standings.Adopt(w, &p.Runtime, pt, p.standingOfReply(w, &standing))
			}
			// The room may have been too busy for the requests of earlier calls. This reply serves them too, and they must run first.
			p.runCallsParkedWith(w, o.forwarded, p.session.openCalls[:p.session.openCallIndex(o.ref)+1])
			return
		}
		if a.Code.Class() == protocol.ClassRetry { // the client retries soon, and the part must be allowed to fetch the room's state then
			pt.CaughtUpAt = 0
		}
	case o.forwarded.Event == joinEvent && a.Code == protocol.CodeOK:
		a = p.letPartAmendJoinAnswer(w, pt, a)
		if pt.Caps.AmendsView && !p.session.isMemberOf(pt.Topic) { // the room has repeated an old reply, which the part has taken for a join
			p.notifyPartOfLeave(w, pt.Topic)
		}
	}
	p.completeOpenCall(o.ref, &a, isNoted)
}

// letPartAmendJoinAnswer lets the player part change the room's reply to join, and returns the result; see part.Player.OnView.
func (p *Entity) letPartAmendJoinAnswer(w *shard.Worker, pt *entity.Part, roomAnswer part.Reply) part.Reply {
	var partAnswer part.Reply
	isDone := p.Invoke(w, pt, part.Handler{Kind: part.OnView}, func(c *part.Context) {
		c.To.Client = true // so that the reply is checked against the limits of a frame
		pt.Player.OnView(c, roomAnswer.Payload)
		partAnswer = c.Outcome().Reply
	})

	switch {
	case !isDone:
		return entity.HandlerFailed
	case partAnswer.Set:
		return partAnswer
	}
	return roomAnswer
}

func (p *Entity) newRoomEnvelope(w *shard.Worker, c *clientCall, kind envelope.Kind, topic, event string,
	payload []byte,
) envelope.Envelope {
	s := p.session
	e := envelope.NewCall(kind, p.Key, topic, part.Address{Topic: topic}, event, payload)
	e.Flags = envelope.FlagClient
	e.Role = s.role
	e.Node = s.node
	e.Conn = s.conn
	e.Session = s.id
	e.Received = p.callReceived(w.Now(), c.age)
	if event == joinEvent {
		e.Claims = s.identity.Claims
	}
	if len(s.topics) > fewTopics {
		e.Flags |= envelope.FlagManyTopics
	}

	p.markIfUrgent(w, c, topic)
	e.Flags |= c.priority
	return e
}

// HandleNewLink is called when there is a new link to a node from which the entity awaits replies. It resends the requests, because the old
// link may have lost them.
func (p *Entity) HandleNewLink(w *shard.Worker) {
	p.beginMessage()
	p.RepeatRequests(w)
	p.finishMessage(w)
}

// returnOpenCallsToClients is called when the entity is replaced on its worker. It tells the clients to retry the calls that wait for a
// room or for a gateway's confirmation.
func (p *Entity) returnOpenCallsToClients() {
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
		if o.forwarded == nil || o.ref >= stateRefBase {
			return false
		}
		p.session.replies.allowRetry(o.ref)
		replies = wire.AppendReplyError(replies, o.ref, protocol.CodeUnavailable, "the player was restarted: retry", 100)
		return true
	})
	sendReplies(p.session.node, p.session.conn, replies)
}

// reconnectDelay is the pause after which a client should reconnect if its socket does not get a topic's stream.
const reconnectDelay = 50 * time.Millisecond

// handleMembershipQuery replies to a room that does not know whether the player is a member, or where the player's socket is. If the player
// is a member, the client has to resume. Otherwise the room is told that the player has left.
func (p *Entity) handleMembershipQuery(w *shard.Worker, m *membership.AskMember) {
	if m.HeldConn != 0 {
		p.repairTopic(w, m.Topic, m.HeldConn)
		return
	}
	if !p.session.isMemberOf(m.Topic) {
		// If a failover has lost the reply to the join, the client is about to retry it. The room asks again.
		if m.JoinRef == 0 || !(host{p}).MayRepeat(m.Session, m.JoinRef) {
			p.sendLeaveToRoom(w, m.Topic, m.Session)
		}
		return
	}
	p.forceClientResume(w.Now(), m.Topic)
}

// forceClientResume makes the client resume, because a room's stream does not reach its socket. The session keeps the socket until the
// gateway reports that it has closed.
func (p *Entity) forceClientResume(now time.Time, topic string) {
	if p.session.conn != 0 && p.session.resume == nil { // otherwise it is resuming already, or will
		p.dismissSocket(now, resumeGoaway("topic "+topic+" does not reach this connection: resume"))
	}
}

func resumeGoaway(reason string) *wire.Goaway {
	return &wire.Goaway{Code: protocol.CodeMoved, RetryMS: reconnectDelay.Milliseconds(), Reason: reason}
}

// dismissSocket sends GOAWAY to the session's socket. It is sent again whenever the gateway reports that the socket is still open.
func (p *Entity) dismissSocket(now time.Time, goaway *wire.Goaway) {
	s := p.session
	s.goaway = goaway
	s.offsetQuery.Sent(now, resend.Normal, p.pathToGateway())
	e := envelope.NewOut(s.conn, envelope.FlagClose, wire.AppendGoaway(nil, *goaway))
	e.Key = p.Key
	p.Outbox.ToNode(s.node, &e)
}
