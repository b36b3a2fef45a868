package room

import (
	"time"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// asked is a call or task of the room that waits for its answer.
type asked struct {
	ref uint64
	tag string
	to  envelope.NodeID // the receiver's owner when the call was sent
	at  replica.Place   // and its place, see replica.Policy.Elsewhere

	task string // the name of the task
	arg  []byte // the argument of a task that the next owner starts again
}

// later is a call whose answer could not be delivered to the room. At the time at, the room is told that the call failed.
type later struct {
	at   time.Time
	call *asked
}

// loneHistory limits the history, in bytes, of a room whose only member is also in many other rooms. If that client misses more, it
// gets the state.
const loneHistory = 1 << 10

// retryEvery is the shortest pause before a timer whose handler failed rings again.
const retryEvery = time.Second

// failed makes an answer with an error code; retry below 0: without a retry hint.
func failed(code protocol.Code, retry time.Duration, text string) part.Answer {
	return part.Answer{Set: true, Code: code, Text: text, Retry: retry}
}

// called handles a call or cast of a player, or of another room.
func (h *Home) called(w *shard.Worker, e *envelope.Envelope) {
	if h.impl == nil {
		h.reply(e, failed(protocol.CodeNotFound, -1, "no such topic"), 0)
		return
	}
	if left := h.q.Left(w.Now()); left > 0 {
		h.reply(e, failed(protocol.CodeUnavailable, left, "quarantined after repeated failures"), 0)
		return
	}
	m := messageOf(e)
	if a, again := h.members.answered(m.From.Player, e); again {
		switch a.Code {
		case owed:
		case protocol.CodeConflict: // the ref was used for another call, which may still be sent again: its answer stays
			h.reply(e, a, 0)
		default:
			h.o.Repeats(false)
			h.reply(e, a, changed(e)|envelope.FlagLeft) // the call may have been a leave; reply removes the flag for a member
		}
		return
	}
	if h.o.Full() || h.post.Full() {
		h.busy(e)
		return
	}
	if answer, flags, deferred := h.execute(w, e, m); !deferred {
		h.reply(e, answer, flags)
	}
}

// execute lets the room handle a call, and executes the effects. flags say whether the caller is a member
// now, or has ceased to be one.
func (h *Home) execute(w *shard.Worker, e *envelope.Envelope, m *part.Message) (answer part.Answer, flags uint16, deferred bool) {
	c := h.begin(w, m, e)
	if failure := h.run(w, func() { h.impl.Call(c, m) }); failure != nil {
		return *failure, 0, false
	}
	out := c.Outcome()
	if why, yes := h.undone(out); yes {
		h.undo()
		return why, 0, false
	}
	if e.Kind == envelope.Cast && m.Client && out.Changed && h.timers.Period("", actor.Tick) > 0 && !h.counts(out) {
		h.commitLater(w.Now())
		out.Changed = false
	}
	h.commit(out)
	acted := out.Changed || len(out.Effects) > 0
	did := acted && m.Client && e.Ref != 0
	if did && out.Deferred {
		h.keep(w.Now(), m.From.Player, e, part.Answer{Code: owed})
	}
	h.answers = e.Kind == envelope.Call && !out.Deferred
	done := h.effects(w, out.Effects)
	h.answers = false
	answer = out.Answer
	switch {
	case out.Deferred:
	case h.members.full:
		answer = failed(protocol.CodeBusy, 10*time.Second, "the room is full")
	case !answer.Set:
		answer = part.Answer{Set: true, Code: protocol.CodeOK, Payload: part.EmptyMap}
	}
	me := m.From.Player
	if acted {
		h.trimIfAlone(e)
	}
	if m.Client && m.Event == "join" && answer.Code == protocol.CodeOK && h.members.Has(me) {
		answer.Payload = h.withOffset(answer.Payload, me, done.joined == me)
	}
	if me != "" && (done.joined == me || done.left == me) {
		if flags = envelope.FlagLeft; h.members.Has(me) {
			flags = envelope.FlagJoined
		}
		if done.joined == me && e.Kind == envelope.Call {
			flags |= envelope.FlagAttached
		}
	}
	// If a join is sent again, the player is a member already and nothing changes. So its answer, which may be long, need not be kept.
	if did && !out.Deferred && answer.Code.Class() != protocol.ClassRetry && flags&envelope.FlagJoined == 0 {
		h.keep(w.Now(), me, e, answer)
	}
	if did && !out.Deferred && flags&envelope.FlagJoined != 0 {
		who := h.members.byName[me]
		who.joinRef, who.joinSum = e.Ref, actor.Fingerprint(e.Topic, e.Event, e.Payload)
	}
	if did && !out.Deferred {
		flags |= changed(e)
	}
	return answer, flags, out.Deferred
}

// trimIfAlone shortens the history if e comes from the room's only member, see loneHistory.
func (h *Home) trimIfAlone(e *envelope.Envelope) {
	if e.Flags&envelope.FlagManyTopics != 0 && h.members.Len() == 1 && h.member(e.From, e.Session) != nil {
		h.stream.Trim(&h.l.change, loneHistory)
	}
}

// withOffset completes the answer to join. Without an offset the client cannot say where to resume, and loses the pushes of that time.
func (h *Home) withOffset(answer part.Payload, player string, isNew bool) part.Payload {
	if f := answer.Fields(); f.Has("offset") {
		return answer
	}
	offset := h.stream.Offset()
	if isNew {
		offset = h.members.byName[player].joined
	}
	if p := plain(answer).WithOffset(offset); protocol.CheckPayload(p, len(h.topic)+len("state")) == nil {
		return p
	}
	return answer
}

// changed returns FlagChanged for a call, whose answer then says that it changed something. Casts have no answers.
func changed(e *envelope.Envelope) uint16 {
	if e.Kind == envelope.Call {
		return envelope.FlagChanged
	}
	return 0
}

// reply answers a call. The answer goes to the player's entity, which knows the client. It also tells the entity whether the player is a
// member. A cast is answered only if it changed that.
func (h *Home) reply(e *envelope.Envelope, a part.Answer, flags uint16) {
	if e.Kind != envelope.Call && flags == 0 || e.From == "" {
		return
	}
	r := envelope.Envelope{Kind: envelope.Reply, Key: e.From, Ref: e.Ref, Event: string(a.Code), Payload: envelope.AnswerPayload(a),
		Flags: e.Flags&(envelope.FlagClient|envelope.AttemptBits) | flags, Session: e.Session, FromTopic: h.topic, Offset: h.notices.last}
	m := h.member(e.From, e.Session)
	h.mark(&r, m)
	h.o.Route(&r)
	if m != nil && m.conn == 0 && e.Conn != 0 { // a client that sends calls has a socket, so the room's information is old
		h.askMember(m)
	}
}

// mark adds to an answer whether the player is a member, and which socket gets the stream: the player may have another socket by now.
func (h *Home) mark(r *envelope.Envelope, m *member) {
	if m != nil {
		r.Flags = r.Flags&^envelope.FlagLeft | envelope.FlagJoined
		r.Conn, r.Node = m.conn, m.node
	}
}

// busy refuses a call because the copy is far behind. The answer bypasses the outbox, which waits for the copy, and says nothing of
// the membership.
func (h *Home) busy(e *envelope.Envelope) {
	if e.Kind != envelope.Call || e.From == "" {
		h.d.Metrics.Lost.Inc()
		return
	}
	a := failed(protocol.CodeBusy, 200*time.Millisecond, "the copy is behind")
	_ = h.d.Replica.Router.Route(&envelope.Envelope{Kind: envelope.Reply, Key: e.From, Ref: e.Ref, Event: string(a.Code), Payload: envelope.AnswerPayload(a),
		Flags: e.Flags & envelope.FlagClient, Session: e.Session, FromTopic: h.topic}) // if this is lost, the caller's deadline ends the call
}

// member returns the player's membership in this session, or nil.
func (h *Home) member(key, session string) *member {
	name, ok := envelope.PlayerOf(key)
	if m := h.members.byName[name]; ok && m != nil && session != "" && m.session == session {
		return m
	}
	return nil
}

// answerLater answers a call whose answer the handler had deferred.
func (h *Home) answerLater(to part.ReplyTo, a part.Answer) {
	if to.Ref == 0 {
		return
	}
	e := envelope.Envelope{Kind: envelope.Reply, Key: to.Key, Ref: to.Ref, Event: string(a.Code), Payload: envelope.AnswerPayload(a),
		Session: to.Session, FromTopic: h.topic, Offset: h.notices.last}
	if to.Client {
		e.Flags |= envelope.FlagClient
		if h.pay(to, a) {
			e.Flags |= envelope.FlagChanged
		}
	}
	h.mark(&e, h.member(to.Key, to.Session))
	h.o.Route(&e)
}

// send sends a call or cast of the room to another entity.
func (h *Home) send(w *shard.Worker, f *part.Effect) {
	e := envelope.Envelope{Kind: envelope.Cast, Key: envelope.KeyOf(f.Address), Topic: f.Address.Topic, Event: f.Event, From: h.key,
		FromTopic: h.topic, TTL: part.CallTimeout, Payload: plain(f.Payload)}
	if f.Kind == part.EffectCall {
		call := &asked{tag: f.Name, at: h.d.Replica.PlaceOf(e.Key)}
		call.to, _ = h.d.Replica.Router.Table().OwnerOf(shard.PartitionOf(e.Key))
		e.TTL = h.l.ctx.CallLimit()
		h.dirty |= dirtyCalls
		ok := false
		if call.ref, ok = h.calls.Add(call, w.Now().Add(e.TTL)); !ok {
			h.d.Log.Warn("too many open calls of one room", "topic", h.topic)
			h.again = append(h.again, later{w.Now(), call})
			return
		}
		e.Kind, e.Ref = envelope.Call, call.ref
	}
	h.o.Route(&e)
}

// startTask begins a task. The task starts when the copy has what the handler changed.
func (h *Home) startTask(w *shard.Worker, call *asked, arg []byte) {
	h.dirty |= dirtyCalls
	if h.d.Tasks.Again(h.topic, call.task) {
		call.arg = append([]byte{}, arg...)
		h.dirty |= dirtyTasks
	}
	ok := false
	if call.ref, ok = h.calls.Add(call, w.Now().Add(h.d.Tasks.Limit(h.topic, call.task))); !ok {
		h.again = append(h.again, later{w.Now(), call})
		return
	}
	h.o.ToNode(h.d.Replica.Router.Self(), &envelope.Envelope{Kind: envelope.Task, Key: h.key, Ref: call.ref, Topic: h.topic, Event: call.task, Payload: arg})
}

// stopTasks ends the tasks that the room began with this tag.
func (h *Home) stopTasks(tag string) {
	var refs []uint64
	h.calls.Each(func(c *asked) {
		if c.task != "" && c.tag == tag {
			refs = append(refs, c.ref)
		}
	})
	for _, ref := range refs {
		h.calls.Take(ref)
		h.dirty |= dirtyCalls | dirtyTasks
		h.o.ToNode(h.d.Replica.Router.Self(), &envelope.Envelope{Kind: envelope.Task, Key: h.key, Ref: ref})
	}
}

// replied delivers the outcome of a call to the room.
func (h *Home) replied(w *shard.Worker, ref uint64, a part.Answer) {
	if call, ok := h.calls.Take(ref); ok { // otherwise its deadline has passed
		h.dirty |= dirtyCalls
		if call.arg != nil {
			h.dirty |= dirtyTasks
		}
		h.deliver(w, call, a)
	}
}

// deliver gives an answer to the room. If the room is in quarantine, it is told later, and then only that the call failed.
func (h *Home) deliver(w *shard.Worker, call *asked, a part.Answer) {
	if left := h.q.Left(w.Now()); left > 0 {
		h.again = append(h.again, later{w.Now().Add(left), call})
		return
	}
	h.invoke(w, func(c *part.Context) {
		if r, ok := h.impl.(part.Answered); ok {
			r.Answered(c, call.tag, a.Code, envelope.AnswerPayload(a))
		}
	})
}

func (h *Home) doAgain(w *shard.Worker) {
	list := h.again
	h.again = nil
	for _, l := range list {
		if l.at.After(w.Now()) {
			h.again = append(h.again, l)
			continue
		}
		h.dirty |= dirtyCalls
		if l.call.arg != nil {
			h.dirty |= dirtyTasks
		}
		h.deliver(w, l.call, failed(protocol.CodeUnavailable, -1, "no answer within its deadline"))
	}
}

// abandonCalls fails the calls to nodes that are gone, so that the room need not wait for the deadline.
func (h *Home) abandonCalls(w *shard.Worker, alive func(envelope.NodeID) bool) {
	var refs []uint64
	h.calls.Each(func(c *asked) {
		if !c.to.IsZero() && !alive(c.to) || h.d.Replica.Elsewhere(c.at) {
			refs = append(refs, c.ref)
		}
	})
	for _, ref := range refs {
		h.replied(w, ref, failed(protocol.CodeUnavailable, 100*time.Millisecond, "the node that had to answer is gone"))
	}
}

// messageOf makes the message that the room gets for a call or cast.
func messageOf(e *envelope.Envelope) *part.Message {
	m := &part.Message{Event: e.Event, Payload: e.Payload, Role: e.Role, Client: e.Flags&envelope.FlagClient != 0, From: part.Address{Topic: e.FromTopic}}
	if name, ok := envelope.PlayerOf(e.From); ok {
		m.From.Player = name
	}
	return m
}
