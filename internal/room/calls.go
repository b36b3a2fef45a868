package room

import (
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/outcome"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

// soleMemberHistoryBytes limits the history, in bytes, of a room whose only member is also in many other rooms. If that client misses more,
// it gets the full state.
const soleMemberHistoryBytes = 1 << 10

// handleCall handles a call or cast of a player, of another room, or of the node.
func (r *Entity) handleCall(w *shard.Worker, e *envelope.Envelope) {
	if e.Flags.Has(envelope.FlagAsk) {
		r.AnswerBackendAsk(w, r.game, e)
		return
	}

	wasRemoved := !r.removals.isEmpty() && e.Kind == envelope.Call && r.removals.remind(e.From, e.Session)
	if r.answerIfNoted(e) || r.clock != nil && r.clock.late.absorbRetry(e) {
		return
	}

	if !r.admit(w, e, wasRemoved) {
		return
	}
	if e.Event == tally.PollEvent {
		r.replyToPoll(e, string(e.Payload))
		return
	}
	if membership.IsStandingRequest(e) {
		r.sendReply(e, r.standing.reply(w, e), 0)
		return
	}
	if r.clock.isLate(e) {
		if !r.clock.late.add(r.Key, e) {
			r.sendReply(e, beingCounted, 0)
		}
		return
	}
	if r.views.isSynced && e.Flags.Has(envelope.FlagClient) && e.Event == delta.Event {
		r.sendReply(e, r.handleFullViewRequest(e), 0)
		return
	}
	r.executeAndAnswerCall(w, e)
}

// admit runs the checks that precede a room's handler. If one fails, it sends the rejection and returns false. A client's call has already
// passed the checks of its player's entity.
func (r *Entity) admit(w *shard.Worker, e *envelope.Envelope, wasRemoved bool) bool {
	refusal := r.QuarantineRefusal(w)
	switch {
	case r.game == nil:
		refusal = &noTopic
	case wasRemoved && membership.IsStateRequest(e):
		refusal = &noMember
	case r.IsLedgerFullFor(e) && !isForParkedCall(e):
		refusal = &entity.LedgerFull
	case e.Flags.Has(envelope.FlagClient) && !e.Flags.Has(envelope.FlagUrgent) && w.IsOverloaded(e.Flags.Has(envelope.FlagHeavy)):
		refusal = &entity.Overloaded
		r.deps.Metrics.Overloads.Inc()
	case r.isFurtherRoomOfSender(e) && !r.deps.Memory.TryGrow(roomBytes):
		refusal = &entity.NoMemory
	}
	if refusal != nil {
		r.sendReply(e, *refusal, 0)
		return false
	}

	if r.IsBusy() && (!e.Flags.Has(envelope.FlagUrgent) || !r.Outbox.CanHoldUrgent()) {
		r.refuseAsBusy(e)
		return false
	}
	return true
}

// isForParkedCall reports whether a player's entity needs the reply to e before it forwards its client's calls. Such a reply is not cached.
// A full ledger must not reject e, because it empties only when those calls have fetched their outcomes.
func isForParkedCall(e *envelope.Envelope) bool {
	return e.Event == tally.PollEvent || membership.IsStandingRequest(e)
}

func (r *Entity) executeAndAnswerCall(w *shard.Worker, e *envelope.Envelope) {
	r.local.message = entity.MessageOf(e)
	answer, flags, deferred := r.executeCall(w, e, &r.local.message)
	if !flags.Has(envelope.FlagJoined) { // so that the caller usually has the change before the reply
		r.sendDueViews(w)
	}
	if r.standing.isEnabled() && isAcceptedJoin(e, answer) {
		flags |= r.standing.attachToJoinReply(w, e, &answer)
	}
	if !deferred {
		r.sendReply(e, answer, flags)
	}
}

func isAcceptedJoin(call *envelope.Envelope, answer part.Reply) bool {
	return call.Flags.Has(envelope.FlagClient) && call.Event == part.JoinEvent && answer.Code == protocol.CodeOK
}

// answerIfNoted deduplicates a call that was already executed. It returns false if the call has to be executed.
func (r *Entity) answerIfNoted(e *envelope.Envelope) (isHandled bool) {
	switch note, isConflict := r.FindNote(e); {
	case note == nil:
		return false
	case isConflict:
		r.sendReply(e, entity.UsedRef, 0)
	case note.Phase == outcome.Running:
	case note.Phase == outcome.Joined && e.Event == part.JoinEvent && r.findMember(e.From, e.Session) != nil:
		return false // a member's join is idempotent, and returns the state
	case r.IsInDoubt(note.Answer.Code):
		r.sendReply(e, replica.InDoubt, 0)
	default:
		r.sendReply(e, note.Answer, envelope.FlagNoted|envelope.FlagLeft) // it may have been a leave; sendReply removes that flag for a member
	}
	return true
}

// executeCall lets the room handle a call, and executes the effects. flags say whether the caller is a member
// now, or has ceased to be one.
func (r *Entity) executeCall(w *shard.Worker, e *envelope.Envelope,
	m *part.Message) (answer part.Reply, flags envelope.Flags, isDeferred bool) {
	r.prepareHandlerContext(w, e, m)
	out := r.Call(w, r.game)
	hasEffect := out.Changed || len(out.Effects) > 0
	note, isNoted := entity.NoteFor(e, out)
	if isNoted && out.Deferred { // the effects may reply to it
		r.AddNote(w.Now(), e.From, note)
	}

	r.repliesAtOnce = e.Kind == envelope.Call && !out.Deferred
	r.local.callChanges = membershipChanges{}
	r.Execute(w, r.game, out)
	r.repliesAtOnce = false
	changes := r.local.callChanges

	answer = out.Reply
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

	isJoin := isAcceptedJoin(e, answer) && r.members.Has(caller)
	if isJoin {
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

	switch {
	case out.Deferred || e.Kind != envelope.Call || answer.Code.Class() == protocol.ClassRetry:
	case isJoin:
		r.noteJoin(w.Now(), e, note.IsDurable)
		flags |= envelope.FlagNoted
	case isNoted:
		note.Answer = answer
		r.AddNote(w.Now(), e.From, note)
		flags |= envelope.FlagNoted
	}
	return answer, flags, out.Deferred
}

// noteJoin records a successful join for deduplication. The ref of the join that began the membership is stored in member.joinRef, so a
// large audience needs no entries in the reply cache (outcome.Ledger). That ref moves to the cache when the membership ends, see
// noteJoinOfLeaver.
func (r *Entity) noteJoin(now time.Time, call *envelope.Envelope, isDurable bool) {
	m := r.findMember(call.From, call.Session)
	if m != nil && (m.joinRef != call.Ref || isDurable) {
		r.AddNote(now, call.From, m.joinNote(call.Ref, isDurable))
	}
}

// noteJoinOfLeaver records the join of a member who is removed while the session continues, so that a retry of the join is deduplicated.
// Example: a client sends join and leave at once, and a node dies before it sends either reply. If the join were executed again, the player
// would stay a member.
//
// If the server has ended the membership, the retry gets an error, so that a client that never got the first reply does not believe that it
// is a member.
func (r *Entity) noteJoinOfLeaver(now time.Time, m *member, reason part.EndReason) {
	if m.joinRef == 0 {
		return
	}

	note := m.joinNote(m.joinRef, false)
	if reason != "" {
		note.Answer = part.Failed(protocol.CodeAborted, -1, "you have joined, but the membership has ended: "+string(reason))
	}
	r.AddNote(now, envelope.PlayerPrefix+m.name, note)
}

func (m *member) joinNote(ref uint64, isDurable bool) outcome.Note {
	return outcome.Note{Session: m.session, Ref: ref, Phase: outcome.Joined, IsDurable: isDurable,
		Answer: part.Reply{Set: true, Code: protocol.CodeOK, Payload: part.WithOffset(part.EmptyMap, m.joinOffset)}}
}

// prepareHandlerContext prepares the context for a call or cast.
func (r *Entity) prepareHandlerContext(w *shard.Worker, e *envelope.Envelope, m *part.Message) {
	r.beginsInput = r.isInput(e)
	f := r.Begin(w, r.game)
	r.beginsInput = false

	r.members.currentCall = e
	f.Message = m
	f.To = part.Caller{Key: strings.Clone(e.From), Ref: e.Ref, Session: e.Session, Client: m.Client}
	f.Wants = e.Kind != envelope.Cast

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

// withStreamOffset adds the client's position in the room's stream of pushes to the reply to join. Without that offset the client cannot
// say where to resume after a reconnect, and loses the pushes sent in between.
func (r *Entity) withStreamOffset(joinAnswer part.Payload, player string, isNewMember bool) part.Payload {
	if f := joinAnswer.Fields(); f.Has("offset") {
		return joinAnswer
	}

	offset := r.stream.Offset()
	if isNewMember {
		offset = r.members.byName[player].joinOffset
	}
	if p := part.WithOffset(entity.ToMsgpack(joinAnswer), offset); wire.CheckPayload(p, len(r.topic)+len("state")) == nil {
		return p
	}
	return joinAnswer
}

// sendReply replies to a call. The reply goes to the player's entity, which knows the client, and reports whether the player is a member. A
// cast gets a reply only if it changed the membership.
func (r *Entity) sendReply(call *envelope.Envelope, a part.Reply, flags envelope.Flags) {
	if call.Kind == envelope.NodeCall {
		r.ReplyToNode(call.Ref, a)
		return
	}

	r.reportIfRefusedCast(call, &a)
	if call.Kind != envelope.Call && flags == 0 || call.From == "" {
		return
	}

	reply := call.Reply(a)
	reply.Flags |= flags
	if membership.IsStateRequest(call) {
		reply.Flags |= envelope.FlagState
	}
	m := r.completeAndSendReply(&reply)
	if m != nil && m.conn == 0 && call.Conn != 0 { // a client that sends calls has a socket, so the room's information is stale
		r.rollCall.handleSocketOn(call.Node, m)
	}
}

// completeAndSendReply adds to a reply whether the player is a member, and to which socket the room sends its pushes, because the player
// may have another socket by now. It sends the reply, and returns the member or nil.
func (r *Entity) completeAndSendReply(reply *envelope.Envelope) *member {
	reply.FromTopic = r.topic
	reply.Room = r.incarnation.current
	m := r.findMember(reply.Key, reply.Session)
	if m != nil {
		reply.Flags = reply.Flags&^envelope.FlagLeft | envelope.FlagJoined
		reply.Conn = m.conn
		reply.Node = m.node
		if m.group == part.Spectators {
			reply.Flags |= envelope.FlagSpectator
		}
	}
	r.Outbox.Route(reply)
	return m
}

// refuseAsBusy rejects a call because replication is far behind. The reply bypasses the outbox, which waits for the replicas, and says
// nothing of the membership.
func (r *Entity) refuseAsBusy(call *envelope.Envelope) {
	a := part.Failed(protocol.CodeBusy, 200*time.Millisecond, "the copy is behind")
	r.reportIfRefusedCast(call, &a)
	if call.Kind != envelope.Call || call.From == "" {
		r.deps.Metrics.Lost.Inc()
		return
	}
	_ = r.deps.Replica.Router.Route(new(call.Reply(a))) // if this is lost, the caller retries
}

func (r *Entity) reportIfRefusedCast(e *envelope.Envelope, a *part.Reply) {
	if e.Kind == envelope.Cast && e.Flags.Has(envelope.FlagClient) {
		r.ReportCastAnswer(r.topic, e.Event, a)
	}
}

// findMember returns the player's membership in this session, or nil.
func (r *Entity) findMember(playerKey, session string) *member {
	name, ok := envelope.PlayerOf(playerKey)
	if m := r.members.byName[name]; ok && m != nil && session != "" && m.session == session {
		return m
	}
	return nil
}
