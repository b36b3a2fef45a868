package player

import (
	"slices"
	"time"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/protocol"
)

// pending is a call that waits for its answer and was not made by the client. There are four kinds:
//   - a call of a game part
//   - the resume of a room's stream
//   - the message to a room that a session has left it
//   - a task
type pending struct {
	link   uint64 // of a resume: the number of the link that it was sent over
	ref    uint64
	topic  string // the topic of the part that called, or of the room
	tag    string
	to     envelope.NodeID // the receiver's owner when the call was sent
	place  replica.Place   // and its place, see replica.Policy.Elsewhere
	resume *resume         // set for a resume of a room's stream
	left   string          // set for a leave: the session that has left the room
	tries  int
	task   string // the name of the task
	arg    []byte // the argument of a task that the next owner starts again
}

// later is a pending call to be retried, namely a resume or a leave. Or it is a part's call whose answer could not be delivered: the part
// is then told that the call failed.
type later struct {
	at   time.Time
	call *pending
}

// Retries of what must not be lost.
const (
	retryEvery  = time.Second            // leaves, timers and answers whose handler failed
	resumeEvery = 100 * time.Millisecond // resumes
	leaveTries  = 60
)

func (p *Entity) sendCall(w *shard.Worker, pt *topicPart, f *part.Effect) {
	e := p.message(envelope.Call, pt, f)
	e.TTL = p.l.ctx.CallLimit()
	call := &pending{topic: pt.topic, tag: f.Name, to: p.owner(e.Key), place: p.d.Replica.PlaceOf(e.Key)}
	p.dirty |= dirtyCalls
	if !p.wait(call, w.Now().Add(e.TTL)) {
		p.d.Log.Warn("too many open calls of one player", "key", p.key)
		p.again = append(p.again, later{w.Now(), call})
		return
	}
	e.Ref = call.ref
	p.o.Route(&e)
}

// startTask begins a task. The task starts when the copy has what the handler changed.
func (p *Entity) startTask(w *shard.Worker, call *pending, arg []byte) {
	p.dirty |= dirtyCalls
	if p.d.Tasks.Again(call.topic, call.task) {
		call.arg = append([]byte{}, arg...)
		p.dirty |= dirtyTasks
	}
	if !p.wait(call, w.Now().Add(p.d.Tasks.Limit(call.topic, call.task))) {
		p.again = append(p.again, later{w.Now(), call})
		return
	}
	p.o.ToNode(p.d.Replica.Router.Self(), &envelope.Envelope{Kind: envelope.Task, Key: p.key, Ref: call.ref, Topic: call.topic, Event: call.task, Payload: arg})
}

// stopTasks ends the tasks that a part began with this tag.
func (p *Entity) stopTasks(topic, tag string) {
	var refs []uint64
	p.calls.Each(func(c *pending) {
		if c.task != "" && c.topic == topic && c.tag == tag {
			refs = append(refs, c.ref)
		}
	})
	for _, ref := range refs {
		p.calls.Take(ref)
		p.dirty |= dirtyCalls | dirtyTasks
		p.o.ToNode(p.d.Replica.Router.Self(), &envelope.Envelope{Kind: envelope.Task, Key: p.key, Ref: ref})
	}
}

// wait adds a call to the open ones and sets its reference. It returns false if too many are open.
func (p *Entity) wait(call *pending, deadline time.Time) (ok bool) {
	call.ref, ok = p.calls.Add(call, deadline)
	return ok
}

// replied handles the answer to a call, of the client or of the entity's own.
func (p *Entity) replied(w *shard.Worker, e *envelope.Envelope) {
	a := envelope.AnswerOf(e.Event, e.Payload)
	strayed := false // the player joined or resumed over a socket that has been replaced since
	switch {
	case e.Session == "":
		strayed = p.isLateResume(e)
	case p.s == nil || p.s.id != e.Session:
		if e.Flags&envelope.FlagJoined != 0 { // the session ended while its call to join was on the way
			p.tellLeft(w, &pending{topic: e.FromTopic, left: e.Session})
		}
	case e.Flags&envelope.FlagJoined != 0:
		strayed = e.Conn != 0 && !p.s.in(e.FromTopic) && !p.current(e)
		if p.joined(w, e.FromTopic, e.Offset); !p.s.in(e.FromTopic) { // a room can take a player in by any event, which refusesJoin cannot foresee
			a = tooManyTopics
		}
	case e.Flags&envelope.FlagLeft != 0 && p.s.in(e.FromTopic):
		p.leave(w.Now(), e.FromTopic)
		p.notifyLeft(w, e.FromTopic)
	}
	if e.Flags&envelope.FlagAttached != 0 && p.s != nil && p.s.id == e.Session {
		p.open(e.FromTopic, a.Payload)
	}
	if e.Flags&envelope.FlagClient == 0 {
		p.answered(w, e.Ref, a, e.Offset)
	} else if p.s != nil && p.s.awaits(e) {
		if o := &p.s.open[p.s.findOpen(e.Ref)]; e.Flags&envelope.FlagResume != 0 && o.room != nil {
			p.returned(w, o, e.Offset)
		} else {
			p.roomAnswered(w, *o, a, e.Flags&envelope.FlagChanged != 0)
		}
	}
	if !strayed || !p.s.in(e.FromTopic) {
		return
	}
	if r := p.s.resume; r != nil { // the player's other rooms are being resumed; this one is added to them
		r.missed = slices.DeleteFunc(r.missed, func(m protocol.Missed) bool { return m.Topic == e.FromTopic })
		r.left++
		r.seen = append(r.seen, protocol.Seen{Topic: e.FromTopic})
		p.askRoom(w, &pending{topic: e.FromTopic, resume: r})
		return
	}
	p.flush()
	p.resumeFor(e.FromTopic)
}

// isLateResume reports whether a room has given its stream to an old socket, after it had given it to the present one. Example: the old
// socket's resume waited on a paused node. The client would stay connected and hear nothing of the room.
func (p *Entity) isLateResume(e *envelope.Envelope) bool {
	s := p.s
	if e.Conn == 0 || e.Event != string(protocol.CodeOK) || s == nil || s.conn == 0 || p.current(e) || !s.in(e.FromTopic) {
		return false
	}
	return s.resume == nil || slices.ContainsFunc(s.resume.missed, func(m protocol.Missed) bool { return m.Topic == e.FromTopic })
}

// answered delivers the outcome of a call to its caller.
func (p *Entity) answered(w *shard.Worker, ref uint64, a part.Answer, offset uint64) {
	call, ok := p.calls.Take(ref)
	if !ok {
		return // its deadline has passed
	}
	switch {
	case call.resume != nil:
		p.resumed(w, call, a, offset)
	case call.left != "":
		p.dirty |= dirtyCalls
		if a.Code.Class() == protocol.ClassRetry && call.tries < leaveTries {
			p.again = append(p.again, later{w.Now().Add(retryEvery), call})
		}
	default:
		p.dirty |= dirtyCalls
		if call.arg != nil {
			p.dirty |= dirtyTasks
		}
		p.deliver(w, call, a)
	}
}

// deliver gives an answer to the part that called. If the player is in quarantine, the part is told later, and then only that the call
// failed.
func (p *Entity) deliver(w *shard.Worker, call *pending, a part.Answer) {
	if left := p.q.Left(w.Now()); left > 0 {
		p.again = append(p.again, later{w.Now().Add(left), call})
		return
	}
	pt := p.partOf(call.topic)
	if pt == nil {
		return
	}
	p.invoke(w, pt, func(c *part.Context) {
		if h, ok := pt.impl.(part.Answered); ok {
			h.Answered(c, call.tag, a.Code, envelope.AnswerPayload(a))
		}
	})
}

// partOf returns the part of a topic, and makes it if it is not in memory; nil: there can be none.
func (p *Entity) partOf(topic string) *topicPart {
	pt, _, _ := p.target([]byte(topic))
	return pt
}

// doAgain retries what is due in p.again.
func (p *Entity) doAgain(w *shard.Worker) {
	list := p.again
	p.again = nil
	for _, l := range list {
		switch {
		case l.at.After(w.Now()):
			p.again = append(p.again, l)
		case l.call.resume != nil:
			if p.s != nil && p.s.resume == l.call.resume {
				p.askRoom(w, l.call)
			}
		case l.call.left != "":
			p.tellLeft(w, l.call)
		default:
			p.dirty |= dirtyCalls
			if l.call.arg != nil {
				p.dirty |= dirtyTasks
			}
			p.deliver(w, l.call, failed(protocol.CodeUnavailable, -1, "no answer within its deadline"))
		}
	}
}

// tellLeft tells a room that a session has left it. It is repeated until the room has answered, up to leaveTries times.
func (p *Entity) tellLeft(w *shard.Worker, call *pending) {
	known := false
	p.calls.Each(func(c *pending) { known = known || c.left == call.left && c.topic == call.topic })
	if known {
		return
	}
	call.tries++
	key := envelope.RoomKey(call.topic)
	call.to, call.place = p.owner(key), p.d.Replica.PlaceOf(key)
	p.dirty |= dirtyCalls
	if !p.wait(call, w.Now().Add(part.CallTimeout)) {
		p.again = append(p.again, later{w.Now().Add(retryEvery), call})
		return
	}
	p.o.Route(&envelope.Envelope{Kind: envelope.Call, Key: key, Topic: call.topic, Flags: envelope.FlagLeft, From: p.key, FromTopic: call.topic,
		Session: call.left, Ref: call.ref, TTL: part.CallTimeout})
}

// abandonCalls fails the parts' calls to nodes that are gone, so that the parts need not wait for the deadline. The client's calls go to
// the next owners of their rooms.
func (p *Entity) abandonCalls(w *shard.Worker, alive func(envelope.NodeID) bool) {
	gone := func(n envelope.NodeID) bool { return !n.IsZero() && !alive(n) }
	if p.s != nil {
		p.passAgain(w)
	}
	var refs []uint64
	p.calls.Each(func(c *pending) {
		if gone(c.to) || p.d.Replica.Elsewhere(c.place) {
			refs = append(refs, c.ref)
		}
	})
	for _, ref := range refs {
		p.answered(w, ref, failed(protocol.CodeUnavailable, 100*time.Millisecond, "the node that had to answer is gone"), 0)
	}
}
