package player

import (
	"bytes"
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/roomchecks"
	"gamed/internal/player/standings"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Besides its client's calls, the player sends rooms requests of its own: to resume their streams, and to say that a session or its
// socket has ended.

var _ entity.Requester = host{}

// Refresh implements entity.Requester.
func (h host) Refresh(w *shard.Worker, q *entity.Request) {
	s := h.player.session
	if o := s.openCallOf(q); o != nil {
		q.Node = s.node
		q.Conn = s.conn
		q.Age = o.forwarded.ageAt(w.Now()).Truncate(time.Millisecond) // the room's part.Frame.Age
	}
}

// ShouldRetry implements entity.Requester.
func (h host) ShouldRetry(w *shard.Worker, q *entity.Request, a part.Reply) bool {
	hasTime := q.GiveUpAt.After(w.Now())
	isPoll := q.Event == tally.PollEvent
	switch {
	case isPoll:
		return h.player.session.openCallOf(q) != nil && !h.player.isRoundReopened(q)
	case q.Kind == envelope.Resume: // to close the socket of a busy room's member would only cause another login
		return a.Code == protocol.CodeBusy || hasTime
	case membership.IsStateRequest(&q.Envelope): // otherwise the client has to resume
		return a.Code == protocol.CodeBusy && hasTime && h.player.session.openCallOf(q) != nil
	case q.Event == part.StandingEvent: // if the client had to call again, its call would be that much later, and perhaps too late
		return a.Code == protocol.CodeBusy && hasTime
	}
	return q.Kind == envelope.Leave || q.Kind == envelope.Dropped
}

// Answered implements entity.Requester.
func (h host) Answered(w *shard.Worker, q *entity.Request, a part.Reply, flags envelope.Flags) {
	p := h.player
	if q.Kind == envelope.Resume {
		p.handleResumeAnswer(w, q.Topic, a, flags.Has(envelope.FlagMissed))
	} else if o := p.session.openCallOf(q); o != nil {
		p.handleRoomAnswer(w, *o, a, flags.Has(envelope.FlagNoted))
	} else if roomchecks.IsCheck(q) {
		p.roomChecks.HandleReply(w, q.Topic, a)
	}
}

// MayRepeat implements entity.Requester. A client's call may be repeated until the session has cached its outcome, or would reject its ref
// as stale.
func (h host) MayRepeat(session string, ref uint64) bool {
	s := h.player.session
	if s == nil || s.id != session || ref >= stateRefBase {
		return false
	}
	status, _ := s.replies.lookup(ref)
	return status == refNew
}

// inheritedRefs are the highest refs of a session that another owner of the player may have seen. They are not replicated.
type inheritedRefs struct {
	client   uint64 // raised by the gateway, see envelope.NewFrames
	internal uint64 // see session.internalRefs
}

// IsInherited implements entity.Requester.
func (h host) IsInherited(session string, ref uint64) bool {
	switch s := h.player.session; {
	case s == nil || s.id != session:
		return true
	case isCastRef(ref):
		return ref-castRefBase <= s.inherited.internal
	case membership.IsStateRef(ref):
		return ref-stateRefBase <= s.inherited.internal
	default:
		return ref <= s.inherited.client
	}
}

// sendLeaveToRoom tells a room that a session has left it.
func (p *Entity) sendLeaveToRoom(w *shard.Worker, topic, session string) {
	leave := &entity.Request{Envelope: membership.NewCall(p.Key, topic, &membership.Leave{Session: session}), IsStored: true}
	leave.IsFence = p.session != nil && p.session.id == session // otherwise a retry of the leave could arrive after a new join
	isSame := func(q *entity.Request) bool { return q.Key == leave.Key && bytes.Equal(q.Payload, leave.Payload) }
	if !slices.ContainsFunc(p.Requests(), isSame) {
		p.Send(w, leave)
	}
}

// endResume clears the session's resume in progress, and cancels the resume requests that rooms have not answered yet.
func (p *Entity) endResume(s *session) {
	s.resume = nil
	p.CancelRequests(func(q *entity.Request) bool { return q.Kind == envelope.Resume })
}

// handleReply handles the reply to a call, of the client or of the entity's own.
func (p *Entity) handleReply(w *shard.Worker, e *envelope.Envelope) {
	a := e.Answer()
	isJoined := e.Flags.Has(envelope.FlagJoined) && p.session != nil && p.session.id == e.Session
	if isJoined {
		// If the player has moved since the call, a part without state has stayed behind. A member without its part would get no standings.
		if pt, _, _ := p.findOrCreatePart([]byte(e.FromTopic)); pt != nil {
			p.joinRoom(w, pt, e.Room)
		}
	}
	if e.Flags.Has(envelope.FlagStanding) {
		a.Payload = p.unwrapJoinReply(w, e.FromTopic, a.Payload)
	}

	isOnOldSocket := false // the player joined or resumed over a socket that has been replaced since
	switch {
	case e.Session == "":
		isOnOldSocket = p.isResumeReplyForOldSocket(e)
	case p.session == nil || p.session.id != e.Session:
		if e.Flags.Has(envelope.FlagJoined) { // the session ended while its call to join was on the way
			p.sendLeaveToRoom(w, e.FromTopic, e.Session)
		}
	case e.Flags.Has(envelope.FlagJoined):
		isOnOldSocket = e.Conn != 0 && !p.session.isMemberOf(e.FromTopic) && !p.isFromSessionConn(e)
		// a room can admit a player on any event, which admission.checkJoinLimit cannot foresee
		p.addMembership(w, e.FromTopic)
		p.setSpectator(e.FromTopic, e.Flags.Has(envelope.FlagSpectator))
		if !p.session.isMemberOf(e.FromTopic) {
			a = tooManyTopics
		}
	case e.Flags.Has(envelope.FlagLeft) && p.session.isMemberOf(e.FromTopic):
		p.removeMembership(w.Now(), e.FromTopic)
		p.notifyPartOfLeave(w, e.FromTopic)
	}

	awaitsState := e.Flags.Has(envelope.FlagState) // the push "state" releases the stream, also if a former owner has made this request
	if e.Flags.Has(envelope.FlagAttached) && !awaitsState && p.session != nil && p.session.id == e.Session {
		p.releaseHeldPushesAfterReply(e.FromTopic, a.Payload)
	}

	p.HandleReply(w, e, a)
	if pt := p.findPart(e.FromTopic); pt != nil && e.Flags.Has(envelope.FlagStanding) { // after OnView, which knows more about a new member
		standings.Adopt(w, &p.Runtime, pt, pt.Standing)
	}
	if !isOnOldSocket || !p.session.isMemberOf(e.FromTopic) {
		return
	}

	if r := p.session.resume; r != nil { // the player's other rooms are being resumed; this one is added to them
		r.missed = slices.DeleteFunc(r.missed, func(m wire.Missed) bool { return m.Topic == e.FromTopic })
		r.pendingRooms++
		r.seen = append(r.seen, wire.Seen{Topic: e.FromTopic})
		p.sendResumeToRoom(w, e.FromTopic)
		return
	}

	if p.session.conn == 0 { // the socket ended before the player knew of this membership
		p.tellRoomOfDroppedSocket(w, e.FromTopic, e.Node, e.Conn)
	}
	p.flushToClient()
	p.forceClientResume(w.Now(), e.FromTopic)
}

// isResumeReplyForOldSocket reports whether a room has redirected the player's pushes to an old socket, after the current socket had
// already resumed. Example: the old socket's resume request was delayed on a paused node. The client would stay connected and receive
// nothing from the room.
func (p *Entity) isResumeReplyForOldSocket(e *envelope.Envelope) bool {
	s := p.session
	if e.Conn == 0 || e.Answer().Code != protocol.CodeOK || s == nil || s.conn == 0 || p.isFromSessionConn(e) || !s.isMemberOf(e.FromTopic) {
		return false
	}
	return s.resume == nil || slices.ContainsFunc(s.resume.missed, func(m wire.Missed) bool { return m.Topic == e.FromTopic })
}
