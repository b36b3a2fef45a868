package player

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// The player calls rooms for two reasons of its own: to resume their streams, and to tell them that a session has left.

const (
	resumeRetryDelay = 100 * time.Millisecond // the pause before a resume is sent again
	maxLeaveAttempts = 60
)

// resumeCall is the internal call that asks a room to continue its stream at the session's connection.
type resumeCall struct {
	player *Entity
	resume *pendingResume
	link   uint64 // the number of the link that the call was sent over
}

// Answered implements entity.InternalCall.
func (r *resumeCall) Answered(w *shard.Worker, call *entity.Call, a part.Answer, flags envelope.Flags) {
	if r.isCurrent() {
		r.player.handleResumeAnswer(w, call, a, flags.Has(envelope.FlagMissed))
	}
}

// Retry implements entity.InternalCall.
func (r *resumeCall) Retry(w *shard.Worker, call *entity.Call) {
	if r.isCurrent() {
		r.player.sendResumeToRoom(w, call.Topic)
	}
}

// isCurrent returns false if another HELLO came meanwhile, and has asked the rooms itself.
func (r *resumeCall) isCurrent() bool {
	return r.player.session != nil && r.player.session.resume == r.resume
}

// leaveCall is the internal call that tells a room that a session has left it. It is repeated until the room has answered, up to
// maxLeaveAttempts times.
type leaveCall struct {
	player   *Entity
	session  string
	attempts int
}

func (p *Entity) sendLeaveToRoom(w *shard.Worker, topic, session string) {
	leave := &leaveCall{player: p, session: session}
	leave.Retry(w, &entity.Call{Topic: topic, Internal: leave})
}

// Retry implements entity.InternalCall.
func (l *leaveCall) Retry(w *shard.Worker, call *entity.Call) {
	p := l.player
	isInFlight := false
	p.dirty |= dirtyLeaves

	p.EachCall(func(other *entity.Call, isOpen bool) {
		if leave, ok := other.Internal.(*leaveCall); ok && isOpen {
			isInFlight = isInFlight || leave.session == l.session && other.Topic == call.Topic
		}
	})

	if isInFlight {
		return
	}

	l.attempts++
	e := membership.NewCall(p.Key, call.Topic, &membership.Leave{Session: l.session}, part.CallTimeout)
	if !p.Send(call, e, w.Now().Add(e.TTL)) {
		p.ScheduleRetry(w.Now().Add(entity.RetryEvery), call)
	}
}

// Answered implements entity.InternalCall.
func (l *leaveCall) Answered(w *shard.Worker, call *entity.Call, a part.Answer, _ envelope.Flags) {
	l.player.dirty |= dirtyLeaves
	if a.Code.Class() == protocol.ClassRetry && l.attempts < maxLeaveAttempts {
		l.player.ScheduleRetry(w.Now().Add(entity.RetryEvery), call)
	}
}

// handleReply handles the answer to a call, of the client or of the entity's own.
func (p *Entity) handleReply(w *shard.Worker, e *envelope.Envelope) {
	a := e.Answer()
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
		// a room can take a player in by any event, which refuseJoinIfOverLimit cannot foresee
		p.addMembership(w, e.FromTopic, e.Notice)
		if !p.session.isMemberOf(e.FromTopic) {
			a = tooManyTopics
		}
	case e.Flags.Has(envelope.FlagLeft) && p.session.isMemberOf(e.FromTopic):
		p.removeMembership(w.Now(), e.FromTopic)
		p.notifyPartOfLeave(w, e.FromTopic)
	}

	if e.Flags.Has(envelope.FlagAttached) && p.session != nil && p.session.id == e.Session {
		p.releaseHeldPushesAfterReply(e.FromTopic, a.Payload)
	}

	if !e.Flags.Has(envelope.FlagClient) {
		p.HandleReply(w, e.Ref, a, e.Flags)
	} else if p.session != nil && p.session.isAwaitingReply(e) {
		p.handleRoomAnswer(w, p.session.openCalls[p.session.openCallIndex(e.Ref)], a, e.Flags.Has(envelope.FlagChanged))
	}

	if !isOnOldSocket || !p.session.isMemberOf(e.FromTopic) {
		return
	}

	if r := p.session.resume; r != nil { // the player's other rooms are being resumed; this one is added to them
		r.missed = slices.DeleteFunc(r.missed, func(m protocol.Missed) bool { return m.Topic == e.FromTopic })
		r.pendingRooms++
		r.seen = append(r.seen, protocol.Seen{Topic: e.FromTopic})
		p.sendResumeToRoom(w, e.FromTopic)
		return
	}

	p.flushToClient()
	p.forceClientResume(e.FromTopic)
}

// isResumeReplyForOldSocket reports whether a room has given its stream to an old socket, after it had given it to the current one.
// Example: the old socket's resume waited on a paused node. The client would stay connected and hear nothing of the room.
func (p *Entity) isResumeReplyForOldSocket(e *envelope.Envelope) bool {
	s := p.session
	if e.Conn == 0 || e.Answer().Code != protocol.CodeOK || s == nil || s.conn == 0 || p.isFromSessionConn(e) || !s.isMemberOf(e.FromTopic) {
		return false
	}
	return s.resume == nil || slices.ContainsFunc(s.resume.missed, func(m protocol.Missed) bool { return m.Topic == e.FromTopic })
}
