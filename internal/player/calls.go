package player

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// openCall is a call of the client that was begun and has no answer yet.
type openCall struct {
	ref      uint64
	sum      uint64 // see actor.Fingerprint; 0: not known, because another owner began the call
	deadline time.Time
	room     *passed // set when a room has to answer; nil: the player's game part answers
	saved    bool    // the copy knows the call, and has what the call changed so far
	state    string  // a topic: the call was not made by the client but by askState
}

func (o *openCall) begun() time.Time { return o.deadline.Add(-callLimit) }

// frames handles the frames that the gateway read from the client's socket in one piece.
func (p *Entity) frames(w *shard.Worker, e *envelope.Envelope) {
	if i := p.askedOf(e); i >= 0 {
		p.keepAsked(&p.asked[i], e)
		return
	}
	if p.session == nil {
		p.lost(e)
		return
	}

	if !p.current(e) { // either the socket was replaced, or its HELLO has not come yet
		if b := shard.RefuseFrames(nil, e.Payload, errNotHere); len(b) > 0 {
			p.sendTo(p.gateway(e), e.Conn, 0, b)
		}
		// asks the gateway about the connection. If its client has got WELCOME, the gateway answers, and the method seen closes the connection
		p.Outbox.ToNode(p.gateway(e), new(envelope.NewAskSeen(p.Key, e.Conn)))
		return
	}

	p.local.age, p.local.resent = 0, e.Flags.Has(envelope.FlagAgain)
	if e.Received > 0 {
		p.local.age = max(p.deps.Clock.Of(w.Now()).Sub(time.UnixMilli(int64(e.Received))), 0) // an absurd time only makes the call look old
	}

	b := e.Payload
	calls := uint64(0)
	p.local.warmed ^= p.session.answers.warm(len(b))

	for len(b) >= protocol.LengthSize && p.session != nil {
		n := int(binary.BigEndian.Uint32(b))
		if n < 1 || n > len(b)-protocol.LengthSize {
			break
		}

		body := b[protocol.LengthSize : protocol.LengthSize+n]
		b = b[protocol.LengthSize+n:]
		if p.local.in.Parse(body) {
			p.call(w, &p.local.in)
			p.local.replay = false
			calls++
			// the gateway refused the call; the client may send it again under this ref
		} else if r, ok := protocol.ParseReply(body); ok && r.Ref > 0 {
			if v, _ := p.session.answers.judge(r.Ref); v == refNew { // otherwise the call was answered before
				p.session.answers.begun(r.Ref)
				p.session.answers.keepOpen(r.Ref)
			}
		}
	}

	p.deps.Metrics.calls.Add(calls) // one atomic operation per read, not per call, because it waits for all writes before it
	p.deps.Metrics.Reads.Inc()
}

// gateway returns the node that an envelope of a connection came from.
func (p *Entity) gateway(e *envelope.Envelope) envelope.NodeID {
	if e.Node.IsZero() {
		return p.deps.Replica.Router.Self()
	}
	return e.Node
}

// current reports whether e comes from the session's present connection.
func (p *Entity) current(e *envelope.Envelope) bool {
	return p.session.conn == e.Conn && p.session.node == p.gateway(e)
}

// lost tells the client that this node does not have its session any more.
func (p *Entity) lost(e *envelope.Envelope) {
	f := protocol.AppendGoaway(nil, protocol.Goaway{Code: protocol.CodeUnavailable,
		Reason: "the session is not known here any more: say hello again", RetryMS: 100})
	p.sendTo(p.gateway(e), e.Conn, envelope.FlagClose, f)
}

// call begins one call of the client. If the client sent the call before, it gets the first answer; nothing is executed twice.
func (p *Entity) call(w *shard.Worker, c *protocol.Call) {
	s := p.session
	ref := c.Ref
	p.dirty &^= dirtyState // what earlier calls of the same read changed does not count for this one

	if ref != 0 {
		if (ref <= s.answers.highest || ref <= s.lost || len(s.open) > 0) && p.handleUsedRef(c) {
			return
		}
		p.local.replay = p.local.resent && ref <= s.answers.highest && !slices.Contains(s.answers.retry, ref)
		s.answers.begun(ref)
		if a := p.Refusal(); a != nil {
			s.answers.keepOpen(ref)
			p.refuseAtOnce(ref, a)
			return
		}
		if len(s.open) >= OpenCalls {
			p.fail(ref, protocol.CodeBusy, 100*time.Millisecond, "64 calls are open")
			return
		}
	}
	p.do(w, c)
}

// refuseAtOnce answers past everything that waits in the outbox.
func (p *Entity) refuseAtOnce(ref uint64, a *part.Answer) {
	f := protocol.AppendReplyError(nil, ref, a.Code, a.Text, a.Retry.Milliseconds())
	// an error means that the gateway is gone, and the socket with it
	_ = p.deps.Replica.Router.ToNode(p.session.node, new(envelope.NewOut(p.session.conn, 0, f)))
	p.deps.Metrics.fail(a.Code)
}

// handleUsedRef handles a call whose ref may have been used. It returns false if the call has to be executed.
func (p *Entity) handleUsedRef(c *protocol.Call) bool {
	s := p.session
	ref := c.Ref
	if i := s.findOpen(ref); i >= 0 {
		o := &s.open[i]
		if differs(o.sum, c) {
			p.refuse(ref, usedRef)
		} else if o.sum == 0 {
			o.sum = fingerprint(c)
		}
		return true // the same call is being executed; its answer will come
	}

	switch v, k := s.answers.judge(ref); {
	case ref <= s.lost:
		p.refuse(ref, lostRef)
	case v == refNew:
		return false
	case v == refStale:
		p.refuse(ref, staleRef)
	case differs(k.sum, c) && k.isRefusal():
		s.answers.free(ref)
		p.local.Change.Delete(answerName(ref))
		return false
	case differs(k.sum, c):
		p.refuse(ref, usedRef)
	case s.mayJoinAgain(c, k):
		return false

	default:
		if a := p.Refusal(); a != nil && a.Code == protocol.CodeUnavailable { // its answer waits for a store that does not work
			p.refuseAtOnce(ref, a)
			break
		}
		p.local.out = append(p.local.out, k.frame...)
		p.deps.Metrics.Again.Inc()
	}
	return true
}

// do lets the topic's game part or room handle a call.
func (p *Entity) do(w *shard.Worker, c *protocol.Call) {
	s := p.session
	ref := c.Ref
	pt, g, fail := p.target(c.Topic)
	if fail != nil {
		p.settle(ref, fail, false)
		return
	}

	event := p.intern(c.Event)
	if event == joinEvent && p.refusesJoin(w.Now(), ref, string(c.Topic)) {
		return
	}

	if pt == nil {
		if g.Room == nil || strings.HasPrefix(event, ".") { // such events come only from player parts
			p.fail(ref, protocol.CodeNotFound, -1, "no such event")
			return
		}
		p.forward(w, ref, string(c.Topic), event, c.Payload)
		return
	}

	if len(s.open) > 0 && ref != 0 && p.awaitsBrief(pt.Topic) {
		p.catchUp(w, c)
		return
	}

	f := p.beginCall(w, pt) // the frame is large, so its fields are set in place instead of copied
	m := &p.local.msg
	m.Event = event
	m.Payload = c.Payload
	m.From.Player = p.Name()
	m.From.Topic = pt.Topic
	m.Client = true
	m.Role = s.role
	f.Message = m
	f.Wants = ref != 0
	f.To.Ref = ref
	f.Age = p.local.age

	out := p.Call(w, pt, p.local.replay)
	switch {
	case out.Forward && g.Room == nil:
		p.fail(ref, protocol.CodeNotFound, -1, "no such event")
	case out.CatchUp:
		p.catchUp(w, c)
	case out.Rewritten != nil:
		p.forwardAs(w, c, out.Rewritten.Event, out.Rewritten.Payload)
	case out.Forward:
		p.forward(w, ref, pt.Topic, event, c.Payload)
	case out.Deferred:
		p.opened(ref, openCall{sum: fingerprint(c), deadline: w.Now().Add(callLimit), saved: p.dirty&dirtyState != 0})
	default:
		p.settle(ref, &out.Answer, false)
	}

	if p.dirty&dirtyState == 0 && len(out.Effects) == 0 { // a read
		return
	}
	if !out.Forward {
		s.trail.add(ref, pt.Topic, event)
	}
	p.Execute(w, pt, out)
}

// fingerprint hashes a call, to recognize it when it comes again.
func fingerprint(c *protocol.Call) uint64 { return actor.Fingerprint(c.Topic, c.Event, c.Payload) }

// differs reports whether c is another call than the one with this fingerprint. A fingerprint of 0 is not known and matches every call.
func differs(sum uint64, c *protocol.Call) bool { return sum != 0 && sum != fingerprint(c) }

// Answers to calls that are not executed because their ref was used before.
var (
	usedRef  = part.Failed(protocol.CodeConflict, -1, "this ref was used for another call")
	staleRef = part.Failed(protocol.CodeStaleRef, -1, "this ref is older than the answers kept")
	lostRef  = part.Failed(protocol.CodeSessionLost, -1, "this ref was used in a session that is gone")
)

// refuse answers a call that is not executed. It leaves the answer kept under the ref alone.
func (p *Entity) refuse(ref uint64, a part.Answer) {
	p.local.out = protocol.AppendReplyError(p.local.out, ref, a.Code, a.Text, -1)
	p.deps.Metrics.fail(a.Code)
}

// Answers to calls whose topic has nobody to handle them.
var (
	noTopic = part.Failed(protocol.CodeNotFound, -1, "no such topic")
	noGame  = part.Failed(protocol.CodeNotFound, -1, "no such game")
	noPart  = part.Failed(protocol.CodeNotFound, -1, "the game has no player part")
	tooMany = part.Failed(protocol.CodeBusy, time.Second, "you are in too many topics")
)

// target finds the game part that handles a topic's calls, and makes it if there is none. pt is nil if the game has only a room. fail is
// nil, or the answer that refuses the call.
func (p *Entity) target(topic []byte) (pt *entity.Part, g *part.Game, fail *part.Answer) {
	for _, pt := range p.parts {
		if pt.Topic == string(topic) && pt.Game().Player != nil { // see find
			return pt, pt.Game(), nil
		}
	}

	name, id, ok := protocol.SplitTopic(topic)
	if !ok {
		return nil, nil, &noTopic
	}

	g = p.deps.Games[string(name)]
	if string(topic) == part.PushTopic {
		g = &pushGame
	}
	if g == nil {
		return nil, nil, &noGame
	}
	if g.HasTopic != nil && !g.HasTopic(string(id)) {
		return nil, nil, &noTopic
	}
	if g.Player == nil {
		return nil, g, nil
	}

	pt = entity.NewPlayerPart(g, string(topic))
	if !p.addPart(pt) {
		return nil, nil, &tooMany
	}
	return pt, g, nil
}

// addPart adds a part. If there are maxParts, it replaces one that has no state and waits for nothing. So a client cannot fill the memory
// by naming topics. Topics without an id do not count: each game has only one, and a Deliver to "bank:" must not wait for ever.
func (p *Entity) addPart(pt *entity.Part) bool {
	isFixed := func(pt *entity.Part) bool { return strings.IndexByte(pt.Topic, ':') == len(pt.Topic)-1 }
	if len(p.parts) < maxParts || isFixed(pt) || len(slices.DeleteFunc(slices.Clone(p.parts), isFixed)) < maxParts {
		p.parts = append(slices.Grow(p.parts, 1), pt)
		return true
	}

	for i, old := range p.parts {
		isBlank := !old.IsKept && !isFixed(old) && !p.Timers.InScope(old.Topic)
		if isBlank && !p.session.in(old.Topic) && !p.waits(old.Topic) {
			p.parts[i] = pt
			return true
		}
	}
	return false
}

// waits reports whether the part of a topic waits for an answer.
func (p *Entity) waits(topic string) (waits bool) {
	p.EachCall(func(c *entity.Call, _ bool) { waits = waits || c.Topic == topic })
	isForwarded := func(o openCall) bool { return o.room != nil && o.room.topic == topic }
	return waits || p.session != nil && slices.ContainsFunc(p.session.open, isForwarded)
}

// find returns the part of a topic, or nil. It skips a stand-in, which only keeps a state and must not hide the room from the player.
func (p *Entity) find(topic string) *entity.Part {
	for _, pt := range p.parts {
		if pt.Topic == topic && pt.Game().Player != nil {
			return pt
		}
	}
	return nil
}

func (p *Entity) opened(ref uint64, o openCall) {
	if ref == 0 {
		return
	}

	o.ref = ref
	o.state = p.local.telling
	if o.state != "" {
		o.saved = false
	}

	p.session.open = append(p.session.open, o)
	if o.saved {
		p.dirty |= dirtyOpen
	}
}

// fail answers the client's call with an error.
func (p *Entity) fail(ref uint64, code protocol.Code, retry time.Duration, text string) {
	a := part.Failed(code, retry, text)
	p.settle(ref, &a, false)
}

// settle answers the client's call. If the call changed something, here or in a room, settle also keeps the answer: the client may have
// lost it and send the call again. It keeps a final refusal too. Otherwise a second attempt could succeed while "not enough money" is
// still on its way to the client.
func (p *Entity) settle(ref uint64, a *part.Answer, inRoom bool) {
	s := p.session
	if ref == 0 || s == nil {
		return
	}
	if a.Code == protocol.CodeOK && !inRoom && p.answersRead(ref, a.Payload) {
		return
	}

	o, wasOpen := s.closeCall(ref)
	if o.saved {
		p.dirty |= dirtyOpen
	}
	if !wasOpen {
		o.state = p.local.telling
	}
	if o.state != "" {
		p.tellState(o.state, a)
		return
	}

	from := len(p.local.out)
	code := a.Code
	if code == protocol.CodeOK {
		payload := a.Payload
		if len(payload) == 0 {
			payload = part.EmptyMap
		}
		if !s.text {
			payload = entity.Plain(payload)
		}
		p.local.out = protocol.AppendReply(p.local.out, ref, payload)
	} else {
		p.local.out = protocol.AppendReplyError(p.local.out, ref, code, a.Text, envelope.RetryMS(*a))
		p.deps.Metrics.fail(code)
	}

	if len(p.local.out)-from-protocol.LengthSize > protocol.MaxFrameOut {
		p.local.out = protocol.AppendReplyError(p.local.out[:from], ref, protocol.CodeInvalid, "the answer is longer than a frame", -1)
		code = protocol.CodeInvalid // not CodeInternal, which says that nothing was changed
	}

	if code.Class() == protocol.ClassRetry {
		if !p.local.replay || wasOpen { // otherwise the gateway's next attempt would be executed
			s.answers.keepOpen(ref)
		}
		return
	}

	changed := o.saved || p.dirty&dirtyState != 0
	if !changed && !inRoom && code == protocol.CodeOK { // a read. It may be executed again, and the client may use the ref for something else
		s.answers.forgetRetry(ref)
		return
	}
	if !wasOpen {
		o.sum = fingerprint(&p.local.in) // the call is answered at once, so it is still in p.local.in
	}

	// The copies get a room's answer too. When the client asks the next owner for it, the room may have forgotten the call.
	frame := p.local.out[from:]
	if isJoin := o.room != nil && o.room.event == joinEvent; isJoin && code == protocol.CodeOK {
		frame = shortenJoin(frame, ref, a.Payload)
	} else if code != protocol.CodeOK && len(frame) > keptRefusal { // it may quote whatever the client has sent
		frame = protocol.AppendReplyError(nil, ref, code, "as in the first answer, which was too long to keep", -1)
	}

	p.recordAnswer(s.answers.keep(ref, o.sum, frame))
	p.tellStaleRefs()
}

// answersRead is the hot path of settle: it answers a call that changed nothing, in a session with nothing open. It returns false for all
// other cases.
func (p *Entity) answersRead(ref uint64, payload part.Payload) bool {
	if len(p.session.open)+len(p.session.answers.retry)+len(p.local.telling) > 0 || p.dirty&dirtyState != 0 || len(payload) == 0 ||
		len(payload) > protocol.MaxFrameOut/2 {
		return false
	}
	if _, isJSON := protocol.TaggedJSON(payload); isJSON {
		return false
	}
	p.local.out = protocol.AppendReply(p.local.out, ref, payload)
	return true
}

// intern returns the one shared copy of an event's name, so that a call does not allocate for it.
func (p *Entity) intern(b []byte) string {
	if string(b) == p.local.name {
		return p.local.name
	}
	if s, ok := p.local.names[string(b)]; ok {
		p.local.name = s
		return s
	}

	s := string(b)
	if len(p.local.names) < 1024 && len(s) <= 64 {
		p.local.names[s] = s
	}
	return s
}
