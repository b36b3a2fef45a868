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

// soleMemberHistoryBytes limits the history, in bytes, of a room whose only member is also in many other rooms. If that client misses more,
// it gets the state.
const soleMemberHistoryBytes = 1 << 10

// handleCall handles a call or cast of a player, or of another room.
func (r *Entity) handleCall(w *shard.Worker, e *envelope.Envelope) {
	refusal := r.QuarantineRefusal(w)
	if r.game == nil {
		refusal = &noTopic
	}
	if refusal != nil {
		r.sendReply(e, *refusal, 0)
		return
	}

	m := new(entity.MessageOf(e))
	if a, isRetry := r.members.findCachedAnswer(m.From.Player, e); isRetry {
		switch a.Code {
		case codeDeferred:
		case protocol.CodeConflict: // the ref was used for another call, which may still be sent again: its answer stays
			r.sendReply(e, a, 0)
		default:
			r.sendReply(e, a, changedFlag(e)|envelope.FlagLeft) // the call may have been a leave; sendReply removes the flag for a member
		}
		return
	}

	if r.IsBusy() {
		r.refuseAsBusy(e)
		return
	}
	if r.views.isSynced && m.Client && m.Event == delta.Event {
		r.sendReply(e, r.handleFullViewRequest(e), 0)
		return
	}

	answer, flags, deferred := r.executeCall(w, e, m)
	if !flags.Has(envelope.FlagJoined) { // so that the caller usually has the change before the answer
		r.sendDueViews(w)
	}
	if !deferred {
		r.sendReply(e, answer, flags)
	}
}

// executeCall lets the room handle a call, and executes the effects. flags say whether the caller is a member
// now, or has ceased to be one.
func (r *Entity) executeCall(w *shard.Worker, e *envelope.Envelope,
	m *part.Message) (answer part.Answer, flags envelope.Flags, isDeferred bool) {
	r.prepareHandlerContext(w, e, m)
	out := r.Call(w, r.game, false)
	hasEffect := out.Changed || len(out.Effects) > 0
	mustCache := hasEffect && m.Client && e.Ref != 0
	if mustCache && out.Deferred {
		r.cacheReply(w.Now(), m.From.Player, e, part.Answer{Code: codeDeferred})
	}

	r.repliesAtOnce = e.Kind == envelope.Call && !out.Deferred
	r.callChanges = membershipChanges{}
	r.Execute(w, r.game, out)
	r.repliesAtOnce = false
	changes := r.callChanges

	answer = out.Answer
	switch {
	case out.Deferred:
	case r.members.wasFull:
		answer = part.Failed(protocol.CodeBusy, 10*time.Second, "the room is full")
	case answer.Code == protocol.CodeOK && len(answer.Payload) == 0:
		answer.Payload = part.EmptyMap
	}

	caller := m.From.Player
	if hasEffect && e.Flags.Has(envelope.FlagManyTopics) {
		r.trimPushHistoryIfSoleMember(e.From, e.Session)
	}

	if m.Client && m.Event == "join" && answer.Code == protocol.CodeOK && r.members.Has(caller) {
		answer.Payload = r.withStreamOffset(answer.Payload, caller, changes.joined == caller)
		if changes.joined != caller {
			r.scheduleFullView(r.members.byName[caller])
		}
	}

	if caller != "" && (changes.joined == caller || changes.left == caller) {
		flags = envelope.FlagLeft
		if r.members.Has(caller) {
			flags = envelope.FlagJoined
		}
		if changes.joined == caller && e.Kind == envelope.Call {
			flags |= envelope.FlagAttached
		}
	}

	// If a join is sent again, the player is a member already and nothing changes. So its answer, which may be long, need not be cached.
	isJoin := flags.Has(envelope.FlagJoined) && (m.Event == part.JoinEvent || changes.left == caller)
	if mustCache && !out.Deferred && answer.Code.Class() != protocol.ClassRetry && !isJoin {
		r.cacheReply(w.Now(), caller, e, answer)
	}
	if mustCache && !out.Deferred && flags&envelope.FlagJoined != 0 {
		joiner := r.members.byName[caller]
		joiner.joinRef = e.Ref
		joiner.joinFingerprint = actor.Fingerprint(e.Topic, e.Event, e.Payload)
	}
	if mustCache && !out.Deferred {
		flags |= changedFlag(e)
	}
	return answer, flags, out.Deferred
}

// prepareHandlerContext prepares the context for a call or cast.
func (r *Entity) prepareHandlerContext(w *shard.Worker, e *envelope.Envelope, m *part.Message) {
	f := r.Begin(w, r.game)
	r.members.currentCall = e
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

// trimPushHistoryIfSoleMember shortens the history if this session is the room's only member, see soleMemberHistoryBytes.
func (r *Entity) trimPushHistoryIfSoleMember(playerKey, session string) {
	if r.members.Len() == 1 && r.findMember(playerKey, session) != nil {
		r.stream.Trim(&r.local.Change, soleMemberHistoryBytes)
	}
}

// withStreamOffset completes the answer to join. Without an offset the client cannot say where to resume, and loses the pushes of that
// time.
func (r *Entity) withStreamOffset(joinAnswer part.Payload, player string, isNewMember bool) part.Payload {
	if f := joinAnswer.Fields(); f.Has("offset") {
		return joinAnswer
	}

	offset := r.stream.Offset()
	if isNewMember {
		offset = r.members.byName[player].joinOffset
	}
	if p := entity.ToMsgpack(joinAnswer).WithOffset(offset); protocol.CheckPayload(p, len(r.topic)+len("state")) == nil {
		return p
	}
	return joinAnswer
}

// changedFlag returns FlagChanged for a call, whose answer then says that it changed something. Casts have no answers.
func changedFlag(e *envelope.Envelope) envelope.Flags {
	if e.Kind == envelope.Call {
		return envelope.FlagChanged
	}
	return 0
}

// sendReply answers a call. The answer goes to the player's entity, which knows the client. It also tells the entity whether the player is
// a member. A cast is answered only if it changed that.
func (r *Entity) sendReply(call *envelope.Envelope, a part.Answer, flags envelope.Flags) {
	if call.Kind != envelope.Call && flags == 0 || call.From == "" {
		return
	}

	reply := call.Reply(a)
	reply.Flags |= flags
	reply.Attempt = call.Attempt
	reply.FromTopic = r.topic
	reply.Notice = r.notices.lastNumber
	m := r.findMember(call.From, call.Session)
	r.addMembershipToReply(&reply, m)
	r.Outbox.Route(&reply)

	if m != nil && m.conn == 0 && call.Conn != 0 { // a client that sends calls has a socket, so the room's information is old
		r.sendMembershipQuery(m)
	}
}

// addMembershipToReply adds to an answer whether the player is a member, and which socket gets the stream: the player may have another
// socket by now.
func (r *Entity) addMembershipToReply(reply *envelope.Envelope, m *member) {
	if m != nil {
		reply.Flags = reply.Flags&^envelope.FlagLeft | envelope.FlagJoined
		reply.Conn = m.conn
		reply.Node = m.node
	}
}

// refuseAsBusy refuses a call because the copy is far behind. The answer bypasses the outbox, which waits for the copy, and says nothing of
// the membership.
func (r *Entity) refuseAsBusy(call *envelope.Envelope) {
	if call.Kind != envelope.Call || call.From == "" {
		r.deps.Metrics.Lost.Inc()
		return
	}
	a := part.Failed(protocol.CodeBusy, 200*time.Millisecond, "the copy is behind")
	_ = r.deps.Replica.Router.Route(new(call.Reply(a))) // if this is lost, the caller's deadline ends the call
}

// findMember returns the player's membership in this session, or nil.
func (r *Entity) findMember(playerKey, session string) *member {
	name, ok := envelope.PlayerOf(playerKey)
	if m := r.members.byName[name]; ok && m != nil && session != "" && m.session == session {
		return m
	}
	return nil
}

// sendDeferredReply answers a call whose answer the handler had deferred.
func (r *Entity) sendDeferredReply(to part.ReplyTo, a part.Answer) {
	if to.Ref == 0 {
		return
	}

	e := envelope.NewReply(to.Key, to.Ref, a)
	e.Session = to.Session
	e.FromTopic = r.topic
	e.Notice = r.notices.lastNumber

	if to.Client {
		e.Flags |= envelope.FlagClient
		if r.cacheDeferredAnswer(to, a) {
			e.Flags |= envelope.FlagChanged
		}
	}

	r.addMembershipToReply(&e, r.findMember(to.Key, to.Session))
	r.Outbox.Route(&e)
}
