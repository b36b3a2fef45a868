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
	resumeEvery = 100 * time.Millisecond // the pause before a resume is sent again
	leaveTries  = 60
)

// resuming is the errand that asks a room to continue its stream at the session's connection.
type resuming struct {
	player *Entity
	resume *resume
	link   uint64 // the number of the link that the call was sent over
}

// Answered implements entity.Errand.
func (r *resuming) Answered(w *shard.Worker, call *entity.Call, a part.Answer, flags envelope.Flags) {
	if r.isCurrent() {
		r.player.resumed(w, call, a, flags.Has(envelope.FlagMissed))
	}
}

// Retry implements entity.Errand.
func (r *resuming) Retry(w *shard.Worker, call *entity.Call) {
	if r.isCurrent() {
		r.player.askRoom(w, call.Topic)
	}
}

// isCurrent returns false if another HELLO came meanwhile, and has asked the rooms itself.
func (r *resuming) isCurrent() bool {
	return r.player.session != nil && r.player.session.resume == r.resume
}

// leaving is the errand that tells a room that a session has left it. It is repeated until the room has answered, up to leaveTries times.
type leaving struct {
	player  *Entity
	session string
	tries   int
}

func (p *Entity) tellLeft(w *shard.Worker, topic, session string) {
	errand := &leaving{player: p, session: session}
	errand.Retry(w, &entity.Call{Topic: topic, Errand: errand})
}

// Retry implements entity.Errand.
func (l *leaving) Retry(w *shard.Worker, call *entity.Call) {
	p := l.player
	isUnderWay := false
	p.dirty |= dirtyLeaves

	p.EachCall(func(other *entity.Call, isOpen bool) {
		if errand, ok := other.Errand.(*leaving); ok && isOpen {
			isUnderWay = isUnderWay || errand.session == l.session && other.Topic == call.Topic
		}
	})

	if isUnderWay {
		return
	}

	l.tries++
	e := membership.NewCall(p.Key, call.Topic, &membership.Leave{Session: l.session}, part.CallTimeout)
	if !p.Send(call, e, w.Now().Add(e.TTL)) {
		p.RetryAt(w.Now().Add(entity.RetryEvery), call)
	}
}

// Answered implements entity.Errand.
func (l *leaving) Answered(w *shard.Worker, call *entity.Call, a part.Answer, _ envelope.Flags) {
	l.player.dirty |= dirtyLeaves
	if a.Code.Class() == protocol.ClassRetry && l.tries < leaveTries {
		l.player.RetryAt(w.Now().Add(entity.RetryEvery), call)
	}
}

// replied handles the answer to a call, of the client or of the entity's own.
func (p *Entity) replied(w *shard.Worker, e *envelope.Envelope) {
	a := e.Answer()
	strayed := false // the player joined or resumed over a socket that has been replaced since
	switch {
	case e.Session == "":
		strayed = p.isLateResume(e)
	case p.session == nil || p.session.id != e.Session:
		if e.Flags.Has(envelope.FlagJoined) { // the session ended while its call to join was on the way
			p.tellLeft(w, e.FromTopic, e.Session)
		}
	case e.Flags.Has(envelope.FlagJoined):
		strayed = e.Conn != 0 && !p.session.in(e.FromTopic) && !p.current(e)
		// a room can take a player in by any event, which refusesJoin cannot foresee
		p.joined(w, e.FromTopic, e.Notice)
		if !p.session.in(e.FromTopic) {
			a = tooManyTopics
		}

	case e.Flags.Has(envelope.FlagLeft) && p.session.in(e.FromTopic):
		p.leave(w.Now(), e.FromTopic)
		p.notifyLeft(w, e.FromTopic)
	}

	if e.Flags.Has(envelope.FlagAttached) && p.session != nil && p.session.id == e.Session {
		p.open(e.FromTopic, a.Payload)
	}

	if !e.Flags.Has(envelope.FlagClient) {
		p.Answered(w, e.Ref, a, e.Flags)
	} else if p.session != nil && p.session.awaits(e) {
		p.roomAnswered(w, p.session.open[p.session.findOpen(e.Ref)], a, e.Flags.Has(envelope.FlagChanged))
	}

	if !strayed || !p.session.in(e.FromTopic) {
		return
	}

	if r := p.session.resume; r != nil { // the player's other rooms are being resumed; this one is added to them
		r.missed = slices.DeleteFunc(r.missed, func(m protocol.Missed) bool { return m.Topic == e.FromTopic })
		r.left++
		r.seen = append(r.seen, protocol.Seen{Topic: e.FromTopic})
		p.askRoom(w, e.FromTopic)
		return
	}

	p.flush()
	p.resumeFor(e.FromTopic)
}

// isLateResume reports whether a room has given its stream to an old socket, after it had given it to the present one. Example: the old
// socket's resume waited on a paused node. The client would stay connected and hear nothing of the room.
func (p *Entity) isLateResume(e *envelope.Envelope) bool {
	s := p.session
	if e.Conn == 0 || e.Answer().Code != protocol.CodeOK || s == nil || s.conn == 0 || p.current(e) || !s.in(e.FromTopic) {
		return false
	}
	return s.resume == nil || slices.ContainsFunc(s.resume.missed, func(m protocol.Missed) bool { return m.Topic == e.FromTopic })
}
