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

// passed is a client's call that the player's entity forwarded to a room. It is kept until it is answered. If the room's owner dies, the
// call goes to the next owner. The dead owner may have executed it already. The room recognizes the call by session and ref, so it
// executes the call once and repeats the first answer.
type passed struct {
	topic, event string
	payload      []byte
	age          time.Duration   // of the call when the player's entity began it
	owner        envelope.NodeID // the node that the call was sent to
	term         uint64          // the owner's term for the room; 0: no node has the call, it waits for an owner
	link         uint64          // the number of the link that the call was sent over, see Deps.Link
	attempt      uint8           // session.passes when the call was last sent
	again        bool            // the call was sent a second time, because no answer came
	behind       *protocol.Call  // of part.BriefEvent: the client's call that is executed again after the answer
}

const (
	roomWait  = 4 * time.Second        // the longest wait for a room that cannot be reached; then the call fails with unavailable
	roomEvery = 250 * time.Millisecond // the pause between two tries to reach a room
	roomSlow  = 3 * time.Second        // without an answer for so long, the call is sent once more, because it may have met a full queue
	maxPassed = 256 << 10              // bytes of payload that a session may have at rooms
)

// forward sends the client's call to the room of the topic. The room answers to the client's ref.
func (p *Entity) forward(w *shard.Worker, ref uint64, topic, event string, payload []byte) {
	p.session.trail.add(ref, topic, event)
	t := p.deps.Replica.Router.Table()
	bytes := len(payload)
	waits := false
	for i := range p.session.open {
		if r := p.session.open[i].room; r != nil {
			bytes += len(r.payload)
			waits = waits || r.topic == topic && !p.has(t, r)
		}
	}

	if ref == 0 {
		if !waits { // otherwise the cast is dropped: casts do not wait, and must not overtake the calls that wait
			e := p.toRoom(envelope.Cast, topic, event, payload)
			e.TTL = callLimit
			p.Outbox.Route(&e)
		}
		return
	}

	if bytes > maxPassed {
		p.fail(ref, protocol.CodeBusy, 100*time.Millisecond, "too much waits for rooms")
		return
	}

	o := openCall{ref: ref, sum: actor.Fingerprint(topic, event, payload), deadline: w.Now().Add(callLimit),
		room: &passed{topic: topic, event: event, payload: slices.Clone(payload), age: p.local.age}}
	if waits { // the call must not overtake those that wait
		p.unreached(w, o.room)
	} else {
		p.pass(w, &o)
	}
	p.opened(ref, o)
}

// forwardAs forwards something else under the ref of a client's call. It returns the open call; nil: there is none.
func (p *Entity) forwardAs(w *shard.Worker, c *protocol.Call, event string, payload []byte) *openCall {
	p.forward(w, c.Ref, string(c.Topic), event, payload)
	i := p.session.findOpen(c.Ref)
	if i < 0 {
		return nil
	}
	p.session.open[i].sum = fingerprint(c) // by which the client's call is recognized when it comes again
	return &p.session.open[i]
}

// catchUp asks the room for its brief under the ref of a client's call, see part.Context.CatchUp.
func (p *Entity) catchUp(w *shard.Worker, c *protocol.Call) {
	if o := p.forwardAs(w, c, part.BriefEvent, c.Payload); o != nil { // with the payload, so that maxPassed bounds it
		o.room.behind = &protocol.Call{Ref: c.Ref, Topic: slices.Clone(c.Topic), Event: slices.Clone(c.Event), Payload: o.room.payload}
	}
}

// awaitsBrief reports whether a new call of the client has to follow an earlier one that waits for the room's brief. Example: after a
// crash the gateway sends two answers to a question again. The second must neither overtake the first, nor meet a part that is behind.
func (p *Entity) awaitsBrief(topic string) bool {
	isNew := !p.local.hasCaughtUp && !p.local.replay && p.local.telling == ""
	return isNew && slices.ContainsFunc(p.session.open, func(o openCall) bool {
		return o.room != nil && o.room.behind != nil && o.room.topic == topic
	})
}

// roomAnswered handles the room's answer to an open call of the client. The player part may have a word before the client gets it.
func (p *Entity) roomAnswered(w *shard.Worker, o openCall, a part.Answer, hasChanged bool) {
	var pt *entity.Part
	if o.room != nil {
		pt = p.find(o.room.topic)
	}

	switch {
	case pt == nil:
	case o.room.behind != nil && a.Code == protocol.CodeBusy && w.Now().Sub(o.begun()) < roomWait:
		p.unreached(w, o.room) // if the client had to call again, its call would be that much later, and perhaps too late
		return
	case o.room.behind != nil:
		entity.Invoke(&p.Runtime, w, pt, func(h part.Answered, c *part.Context) {
			h.Answered(c, part.BriefEvent, a.Code, envelope.AnswerPayload(a))
		})
		if a.Code == protocol.CodeOK {
			p.session.closeCall(o.ref)
			p.local.in = *o.room.behind
			p.local.age = o.room.age + w.Now().Sub(o.begun())
			p.local.hasCaughtUp = true
			p.do(w, &p.local.in)
			return
		}
		if a.Code.Class() == protocol.ClassRetry { // the client retries soon, and the part must not judge that call by what it knew before
			pt.CaughtUp = 0
		}

	case o.room.event == joinEvent && a.Code == protocol.CodeOK:
		a = p.completeJoin(w, pt, a)
	}
	p.settle(o.ref, &a, hasChanged)
}

// completeJoin returns the answer to join as the player part wants it, see part.Joiner.
func (p *Entity) completeJoin(w *shard.Worker, pt *entity.Part, ofRoom part.Answer) part.Answer {
	var own part.Answer
	isDone := entity.Invoke(&p.Runtime, w, pt, func(h part.Joiner, c *part.Context) {
		c.To.Client = true // so that the answer is checked against the limits of a frame
		h.Joined(c, ofRoom.Payload)
		own = c.Outcome().Answer
	})

	switch {
	case !isDone:
		return entity.HandlerFailed
	case own.Set:
		return own
	}
	return ofRoom
}

// has reports whether the node that a call was sent to still has it, as far as this node knows.
func (p *Entity) has(t *shard.Table, r *passed) bool {
	if r.term != t.PartitionTerm[shard.PartitionOf(envelope.RoomKey(r.topic))] {
		return false // the room has a new owner, and the old one has not answered since
	}
	return r.term != 0 && t.Has(r.owner) && r.link == p.deps.Link(r.owner)
}

func (p *Entity) toRoom(kind envelope.Kind, topic, event string, payload []byte) envelope.Envelope {
	s, e := p.session, envelope.NewCall(kind, p.Key, topic, part.Address{Topic: topic}, event, payload)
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

// pass sends a call to its room's owner. It returns false if the room has no owner.
func (p *Entity) pass(w *shard.Worker, o *openCall) bool {
	r := o.room
	e := p.toRoom(envelope.Call, r.topic, r.event, r.payload)
	e.Ref, e.TTL = o.ref, max(o.deadline.Sub(w.Now()), 1)
	e.Age = max(r.age+w.Now().Sub(o.begun()), 0).Truncate(time.Millisecond) // the room's part.Frame.Age
	t := p.deps.Replica.Router.Table()
	partition := shard.PartitionOf(e.Key)
	owner, ok := t.OwnerOf(partition)
	r.owner = owner
	r.term = t.PartitionTerm[partition]
	r.link = p.deps.Link(owner)

	if !ok {
		p.unreached(w, r)
		return false
	}

	// if either changes while the call waits for the copies, it must not overtake earlier calls
	e.Term = r.term
	e.Link = uint32(r.link) + 1
	p.session.passes = max(p.session.passes+1, 1)
	r.attempt = p.session.passes
	e.Attempt = p.session.passes

	if !r.again {
		p.lookAgain(o.begun().Add(roomSlow))
	}

	p.Outbox.Route(&e)
	return true
}

// unreached makes a call wait for an owner of its room.
func (p *Entity) unreached(w *shard.Worker, r *passed) {
	r.term = 0
	p.lookAgain(w.Now().Add(roomEvery))
}

// lookAgain schedules passAgain for a time, unless it is scheduled earlier.
func (p *Entity) lookAgain(at time.Time) {
	if p.session.rooms.IsZero() || at.Before(p.session.rooms) {
		p.session.rooms = at
	}
}

// returned handles the message that an open call did not reach its room.
func (p *Entity) returned(w *shard.Worker, m *shard.Returned) {
	if p.session == nil || p.session.id != m.Session || !p.session.isOpen(m.Ref) {
		return
	}

	switch o := &p.session.open[p.session.findOpen(m.Ref)]; {
	case o.room == nil: // an earlier owner of the player sent the call
		p.fail(o.ref, protocol.CodeUnavailable, 500*time.Millisecond, "the room's owner cannot be reached")
	case m.Term < o.room.term: // the call was sent to another owner meanwhile. If it failed now, later calls would overtake it
	case w.Now().Sub(o.begun()) >= roomWait:
		p.giveUp(o.room.topic, p.session.findOpen(o.ref))
	default:
		p.unreached(w, o.room)
	}
}

// giveUp fails the calls to a room that cannot be reached, from s.open[first] on. The younger ones fail with the oldest. If they went on
// waiting, the room would execute them before the client has sent the oldest one again.
func (p *Entity) giveUp(topic string, first int) {
	for _, o := range slices.Clone(p.session.open[first:]) {
		if o.room != nil && o.room.topic == topic {
			p.fail(o.ref, protocol.CodeUnavailable, 500*time.Millisecond, "the room's owner cannot be reached")
		}
	}
}

// awaits reports whether a reply answers an open call. An answer that changed nothing counts only for the last attempt, because a later
// attempt may still be executed.
func (s *session) awaits(e *envelope.Envelope) bool {
	i := s.findOpen(e.Ref)
	if i < 0 || s.id != e.Session {
		return false
	}
	r := s.open[i].room
	isLast := r == nil || e.Attempt == 0 || e.Attempt == r.attempt
	return isLast || e.Flags.Has(envelope.FlagChanged)
}

// PassedTo reports whether a node has calls of the client that are not answered.
func (p *Entity) PassedTo(name string) bool {
	return p.session != nil && slices.ContainsFunc(p.session.open, func(o openCall) bool { return o.room != nil && o.room.owner.Name == name })
}

// Unlinked is called when the link to a node broke. Calls that were sent to it may be lost, so they are sent again before any others.
func (p *Entity) Unlinked(w *shard.Worker, name string) {
	p.start()
	for i := range p.session.open {
		if r := p.session.open[i].room; r != nil && r.owner.Name == name {
			p.unreached(w, r)
		}
	}
	p.finish(w)
}

// handBack is called when the entity is replaced on its worker. It tells the clients to send those calls again that wait here for a room or
// for a gateway's confirmation.
func (p *Entity) handBack() {
	back := func(node envelope.NodeID, conn uint64, replies []byte) {
		if len(replies) > 0 {
			// an error means that the gateway is gone, and the socket with it
			_ = p.deps.Replica.Router.ToNode(node, new(envelope.NewOut(conn, 0, replies)))
		}
	}

	for _, a := range p.asked {
		back(a.node, a.conn, shard.RefuseFrames(nil, a.frames, errNotHere))
	}
	if p.session == nil {
		return
	}

	var replies []byte
	p.session.open = slices.DeleteFunc(p.session.open, func(o openCall) bool {
		if o.room == nil || o.room.term != 0 {
			return false
		}
		p.session.answers.keepOpen(o.ref)
		replies = protocol.AppendReplyError(replies, o.ref, protocol.CodeMoved, "another node owns the player now: ask again", 100)
		return true
	})
	back(p.session.node, p.session.conn, replies)
}

// passAgain sends the calls that no node has to the present owners of their rooms, in order. It also sends calls a second time that had no
// answer for roomSlow.
func (p *Entity) passAgain(w *shard.Worker) {
	s, t := p.session, p.deps.Replica.Router.Table()
	s.rooms = time.Time{}
	for i := 0; i < len(s.open); i++ {
		o := &s.open[i]
		r, age := o.room, w.Now().Sub(o.begun())
		if r == nil {
			continue
		}

		if p.has(t, r) {
			if r.again {
				continue
			}
			if age < roomSlow {
				p.lookAgain(o.begun().Add(roomSlow))
				continue
			}
			r.again = true
		}

		if p.pass(w, o) || age < roomWait {
			continue
		}

		p.giveUp(r.topic, i)
		i-- // the call has left s.open
	}
}

// comeAgain is the pause after which a client should reconnect if its socket does not get a topic's stream.
const comeAgain = 50 * time.Millisecond

// roomAsks answers a room that does not know whether the player is a member, or where the player's socket is. If the player is a member,
// the client has to resume. Otherwise the room is told that the player has left.
func (p *Entity) roomAsks(m *membership.AskMember) {
	if !p.session.in(m.Topic) {
		p.Outbox.Route(envelope.Pack(envelope.RoomKey(m.Topic), &membership.NoMember{Player: p.Key, Session: m.Session}))
		return
	}
	p.resumeFor(m.Topic)
}

// resumeFor makes the client resume, because a room's stream does not reach its socket. The session keeps the socket until the gateway
// says that the socket has ended: this message may be lost, and is sent again then.
func (p *Entity) resumeFor(topic string) {
	if p.session.conn != 0 && p.session.resume == nil { // otherwise it is resuming already, or will
		e := envelope.NewOut(p.session.conn, envelope.FlagClose, protocol.AppendGoaway(nil, protocol.Goaway{
			Code: protocol.CodeMoved, Reason: "topic " + topic + " does not reach this connection: resume", RetryMS: comeAgain.Milliseconds()}))
		e.Key = p.Key
		p.Outbox.ToNode(p.session.node, &e)
	}
}
