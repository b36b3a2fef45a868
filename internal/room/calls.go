package room

import (
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
	"gamed/protocol/delta"
)

// loneHistory limits the history, in bytes, of a room whose only member is also in many other rooms. If that client misses more, it
// gets the state.
const loneHistory = 1 << 10

// called handles a call or cast of a player, or of another room.
func (h *Entity) called(w *shard.Worker, e *envelope.Envelope) {
	refusal := h.Quarantined(w)
	if h.game == nil {
		refusal = &noTopic
	}
	if refusal != nil {
		h.reply(e, *refusal, 0)
		return
	}

	m := new(entity.MessageOf(e))
	if a, again := h.members.answered(m.From.Player, e); again {
		switch a.Code {
		case owed:
		case protocol.CodeConflict: // the ref was used for another call, which may still be sent again: its answer stays
			h.reply(e, a, 0)
		default:
			h.reply(e, a, changed(e)|envelope.FlagLeft) // the call may have been a leave; reply removes the flag for a member
		}
		return
	}

	if h.IsBusy() {
		h.busy(e)
		return
	}
	if h.views.isSynced && m.Client && m.Event == delta.Event {
		h.reply(e, h.askedForView(e), 0)
		return
	}

	answer, flags, deferred := h.execute(w, e, m)
	if !flags.Has(envelope.FlagJoined) { // so that the caller usually has the change before the answer
		h.sendViews(w)
	}
	if !deferred {
		h.reply(e, answer, flags)
	}
}

// execute lets the room handle a call, and executes the effects. flags say whether the caller is a member
// now, or has ceased to be one.
func (h *Entity) execute(w *shard.Worker, e *envelope.Envelope, m *part.Message) (answer part.Answer, flags envelope.Flags, deferred bool) {
	h.beginCall(w, e, m)
	out := h.Call(w, h.game, false)
	acted := out.Changed || len(out.Effects) > 0
	did := acted && m.Client && e.Ref != 0
	if did && out.Deferred {
		h.keep(w.Now(), m.From.Player, e, part.Answer{Code: owed})
	}

	h.answers = e.Kind == envelope.Call && !out.Deferred
	h.moves = moves{}
	h.Execute(w, h.game, out)
	h.answers = false
	done := h.moves

	answer = out.Answer
	switch {
	case out.Deferred:
	case h.members.full:
		answer = part.Failed(protocol.CodeBusy, 10*time.Second, "the room is full")
	case answer.Code == protocol.CodeOK && len(answer.Payload) == 0:
		answer.Payload = part.EmptyMap
	}

	me := m.From.Player
	if acted && e.Flags.Has(envelope.FlagManyTopics) {
		h.trimIfAlone(e.From, e.Session)
	}

	if m.Client && m.Event == "join" && answer.Code == protocol.CodeOK && h.members.Has(me) {
		answer.Payload = h.withOffset(answer.Payload, me, done.joined == me)
		if done.joined != me {
			h.forgetView(h.members.byName[me])
		}
	}

	if me != "" && (done.joined == me || done.left == me) {
		flags = envelope.FlagLeft
		if h.members.Has(me) {
			flags = envelope.FlagJoined
		}
		if done.joined == me && e.Kind == envelope.Call {
			flags |= envelope.FlagAttached
		}
	}

	// If a join is sent again, the player is a member already and nothing changes. So its answer, which may be long, need not be kept.
	isJoin := flags.Has(envelope.FlagJoined) && (m.Event == part.JoinEvent || done.left == me)
	if did && !out.Deferred && answer.Code.Class() != protocol.ClassRetry && !isJoin {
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

// beginCall prepares the context for a call or cast.
func (h *Entity) beginCall(w *shard.Worker, e *envelope.Envelope, m *part.Message) {
	f := h.Begin(w, h.game)
	h.members.cause = e
	f.Message = m
	f.To = part.ReplyTo{Key: strings.Clone(e.From), Ref: e.Ref, Session: e.Session, Client: m.Client}
	f.Wants = e.Kind == envelope.Call

	if f.Wants {
		f.Left = e.TTL
	}
	if m.Client {
		f.Age = e.Age
	}
}

// trimIfAlone shortens the history if this session is the room's only member, see loneHistory.
func (h *Entity) trimIfAlone(player, session string) {
	if h.members.Len() == 1 && h.member(player, session) != nil {
		h.stream.Trim(&h.local.Change, loneHistory)
	}
}

// withOffset completes the answer to join. Without an offset the client cannot say where to resume, and loses the pushes of that time.
func (h *Entity) withOffset(answer part.Payload, player string, isNew bool) part.Payload {
	if f := answer.Fields(); f.Has("offset") {
		return answer
	}

	offset := h.stream.Offset()
	if isNew {
		offset = h.members.byName[player].joined
	}
	if p := entity.Plain(answer).WithOffset(offset); protocol.CheckPayload(p, len(h.topic)+len("state")) == nil {
		return p
	}
	return answer
}

// changed returns FlagChanged for a call, whose answer then says that it changed something. Casts have no answers.
func changed(e *envelope.Envelope) envelope.Flags {
	if e.Kind == envelope.Call {
		return envelope.FlagChanged
	}
	return 0
}

// reply answers a call. The answer goes to the player's entity, which knows the client. It also tells the entity whether the player is a
// member. A cast is answered only if it changed that.
func (h *Entity) reply(e *envelope.Envelope, a part.Answer, flags envelope.Flags) {
	if e.Kind != envelope.Call && flags == 0 || e.From == "" {
		return
	}

	r := e.Reply(a)
	r.Flags |= flags
	r.Attempt = e.Attempt
	r.FromTopic = h.topic
	r.Notice = h.notices.last
	m := h.member(e.From, e.Session)
	h.mark(&r, m)
	h.Outbox.Route(&r)

	if m != nil && m.conn == 0 && e.Conn != 0 { // a client that sends calls has a socket, so the room's information is old
		h.askMember(m)
	}
}

// mark adds to an answer whether the player is a member, and which socket gets the stream: the player may have another socket by now.
func (h *Entity) mark(r *envelope.Envelope, m *member) {
	if m != nil {
		r.Flags = r.Flags&^envelope.FlagLeft | envelope.FlagJoined
		r.Conn = m.conn
		r.Node = m.node
	}
}

// busy refuses a call because the copy is far behind. The answer bypasses the outbox, which waits for the copy, and says nothing of
// the membership.
func (h *Entity) busy(e *envelope.Envelope) {
	if e.Kind != envelope.Call || e.From == "" {
		h.deps.Metrics.Lost.Inc()
		return
	}
	a := part.Failed(protocol.CodeBusy, 200*time.Millisecond, "the copy is behind")
	_ = h.deps.Replica.Router.Route(new(e.Reply(a))) // if this is lost, the caller's deadline ends the call
}

// member returns the player's membership in this session, or nil.
func (h *Entity) member(key, session string) *member {
	name, ok := envelope.PlayerOf(key)
	if m := h.members.byName[name]; ok && m != nil && session != "" && m.session == session {
		return m
	}
	return nil
}

// answerLater answers a call whose answer the handler had deferred.
func (h *Entity) answerLater(to part.ReplyTo, a part.Answer) {
	if to.Ref == 0 {
		return
	}

	e := envelope.NewReply(to.Key, to.Ref, a)
	e.Session = to.Session
	e.FromTopic = h.topic
	e.Notice = h.notices.last

	if to.Client {
		e.Flags |= envelope.FlagClient
		if h.pay(to, a) {
			e.Flags |= envelope.FlagChanged
		}
	}

	h.mark(&e, h.member(to.Key, to.Session))
	h.Outbox.Route(&e)
}
