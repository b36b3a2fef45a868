package room

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/stoppage"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// membershipChanges names the players who joined and left last.
type membershipChanges struct{ joined, left string }

// host is the room as its entity.Runtime sees it.
type host struct{ room *Entity }

var noTopic = part.Failed(protocol.CodeNotFound, -1, "no such topic")

// Part implements entity.Host. "" is the scope of the room's timers and monitors.
func (h host) Part(topic string) (*entity.Part, *part.Reply) {
	if r := h.room; r.game != nil && (topic == "" || topic == r.topic) {
		return r.game, nil
	}
	return nil, &noTopic
}

// Prepare implements entity.Host.
func (h host) Prepare(w *shard.Worker, f *part.Frame) {
	r := h.room
	r.members.resetPerMessageState(nil)
	f.IsInput = r.beginsInput
	if !f.IsInput && !f.IsTick {
		r.settlePendingInputs(w)
		r.standing.mayBeQuietAfterUndo = r.standing.mayBeQuiet
	}

	f.Offset = r.stream.Offset()
	if r.inputs != nil {
		f.Offset += r.inputs.streamPushes
	}
	f.HasExpiry = r.Timers.Period("", actor.Expiry) > 0
	f.Roster = &r.members
	f.Entries = &r.entries
	f.MayBeQuiet = &r.standing.mayBeQuiet
	r.local.clock = clockReader{room: r, now: f.At}
	f.Clock = &r.local.clock
}

// Undo implements entity.Host.
func (h host) Undo() {
	h.room.members.undoChanges()
	h.room.entries.Undo()
	h.room.undoPendingInputs()
	h.room.standing.mayBeQuiet = h.room.standing.mayBeQuietAfterUndo // the standing that has set it may be among the undone effects
}

// Execute implements entity.Host.
func (h host) Execute(w *shard.Worker, _ *entity.Part, e *part.Effect) bool {
	switch r := h.room; e.Kind { // the runtime executes the others, or only players have them
	case part.EffectJoined:
		r.attachNewMemberToStream(e.Name)
		r.local.callChanges.joined = e.Name
	case part.EffectLeft:
		r.completeMemberRemoval(w.Now(), e.Name, part.EndReason(e.Event))
	case part.EffectBroadcast:
		r.broadcast(w, e.Event, e.Payload, e.Class)
	case part.EffectSkip:
		r.stream.Skip(&r.local.Change)
		r.sendToRelays(new(r.relayMessageBuilderAfterFlush().Skip(r.stream.Offset())))
		r.positionTimer.SetIfEarlier(w.Now().Add(positionDelay))
	case part.EffectSend:
		r.sendPushOutsideStream(e)
	case part.EffectGroup:
		if m := r.members.byName[e.Name]; m != nil {
			r.putMemberSection(m)
		}
	case part.EffectSeat:
		if m := r.members.byName[e.Name]; m != nil {
			r.removals.announceMove(w.Now(), r.topic, m)
		}
	case part.EffectMirror: // the value is stored already, and there are no branches to send it to
	case part.EffectStanding:
		r.standing.publish(w, e.Payload, e.IsQuiet)
	case part.EffectCollect:
		r.collect(w, *e.Tally)
	case part.EffectOpenRound:
		r.openRound(w, e.Name, e.After)
	case part.EffectShortenRound:
		r.shortenRound(w, e.Name, e.After)
	case part.EffectPlayTimer:
		r.startCountdown(w, stoppage.Key{Name: e.Name}, e.After)
	case part.EffectTimer, part.EffectCancel:
		r.removeCountdown(stoppage.Key{Name: e.Name})
	case part.EffectReply:
		r.AnswerDeferredCall(w.Now(), e.To, e.Reply, r.local.Context.Outcome().Durable)
	default:
		return false
	}
	return true
}

// Address implements entity.Host.
func (host) Address(*envelope.Envelope) {}

// Reply implements entity.Host.
func (h host) Reply(e *envelope.Envelope) { h.room.completeAndSendReply(e) }

// Deleted implements entity.Host. Only the position of the stream stays.
func (h host) Deleted(w *shard.Worker, game *entity.Part) {
	r := h.room
	reason := part.EndClosed
	if game.HasExpired {
		reason = part.EndExpired
	}

	r.settlePendingInputs(w)
	r.inputs = nil
	r.views.hasChanged = r.views.isSynced
	r.sendDueViews(w) // the members see how it ended
	r.removeAllMembers(w, reason)
	r.entries.Reset(&r.local.Change)
	r.RemoveEnd()
	r.incarnation.end(&r.local.Change)
	r.standing.reset()
	if game.Game().PlayerParts == part.EndWithRoom { // a power cut must not bring back a room whose player parts are gone
		r.Outbox.FlushFirst()
	}
	r.commitAt = time.Time{}
	r.collector.clear()
	r.dirty |= dirtyRounds
	if r.clock != nil {
		r.clock = nil
		r.local.Change.Delete(state.ClockSection)
	}
}

// Life implements entity.Host. The room gets its incarnation number for monitors when the first watcher asks.
func (h host) Life(isWatched bool) uint64 {
	r := h.room
	isAlive := r.Monitors.HasLife()
	if isWatched {
		isAlive = r.isAliveForMonitors()
	}
	if isAlive {
		return r.EnsureMonitors().Life(&r.local.Change)
	}
	return 0
}

// Record implements entity.Host.
func (h host) Record(c *state.Change) { h.room.putAllSections(c) }

// completeMemberRemoval cleans up after a member whom the game's handler has removed from the room, and tells the player if necessary.
func (r *Entity) completeMemberRemoval(now time.Time, player string, reason part.EndReason) {
	m := r.members.takeRemovedMember(player)
	if m == nil {
		return
	}

	r.noteJoinOfLeaver(now, m, reason)
	r.cleanUpLeftMember(m)
	if reason != "" || r.members.callerName() != player { // otherwise the reply is enough
		r.removals.announce(now, r.topic, m, reason, "")
	}
	r.local.callChanges.left = player
}

// attachNewMemberToStream subscribes a new member's socket to the room's pushes from the current offset on.
func (r *Entity) attachNewMemberToStream(player string) {
	for {
		old := r.members.takeRemovedMember(player) // the player was a member in an earlier session, or left and joined again in the same handler
		if old == nil {
			break
		}
		r.detachSocketFromStream(old)
		r.local.Change.Delete(state.MemberPrefix + old.name)
	}

	if m := r.members.byName[player]; m != nil {
		r.removals.forget(player)
		hold := envelope.Flags(0)
		if r.repliesAtOnce {
			hold = envelope.FlagHold
		}
		r.attachSocketToStream(player, nil, hold)
		r.putMemberSection(m)
	}
}

// cleanUpLeftMember ends a member's stream.
func (r *Entity) cleanUpLeftMember(m *member) {
	r.detachSocketFromStream(m)
	r.local.Change.Delete(state.MemberPrefix + m.name)
	r.views.hasChanged = r.views.isSynced
}

func (r *Entity) broadcast(w *shard.Worker, event string, payload part.Payload, class part.Class) {
	frame := wire.AppendPush(nil, r.topic, r.stream.Offset()+1, event, entity.ToMsgpack(payload))
	r.stream.Push(&r.local.Change, frame)
	r.deps.Metrics.Broadcasts.Inc()
	push := r.relayMessageBuilderAfterFlush().Push(r.stream.Offset(), frame)
	push.Class = class
	r.sendToRelays(&push)
	r.positionTimer.SetIfEarlier(w.Now().Add(positionDelay))
}

// removeMemberOfEndedSession removes a player whose session has ended.
func (r *Entity) removeMemberOfEndedSession(w *shard.Worker, playerKey, session string) {
	if m := r.findMember(playerKey, session); m != nil {
		r.members.resetPerMessageState(nil)
		r.members.deleteMember(m)
		r.cleanUpLeftMember(m)
		r.notifyGameOfLeave(w, m)
	}
}

// notifyGameOfLeave tells the game that a membership ended.
func (r *Entity) notifyGameOfLeave(w *shard.Worker, m *member) {
	r.Invoke(w, r.game, part.Handler{Kind: part.OnLeave}, func(c *part.Context) {
		r.members.removed = append(r.members.removed, m) // so that the game can ask for the group
		r.game.Room.OnLeave(c, m.name)
	})
}

// CloseRoom ends every membership at an operator's request.
func (r *Entity) CloseRoom(w *shard.Worker) {
	r.beginMessage()
	defer r.finishMessage(w)
	for _, m := range r.removeAllMembers(w, part.EndClosed) {
		r.notifyGameOfLeave(w, m)
	}
	r.ReportEnd(part.DownClosed)
}

// removeAllMembers ends every membership and returns the former members.
func (r *Entity) removeAllMembers(w *shard.Worker, reason part.EndReason) []*member {
	r.members.resetPerMessageState(nil)
	r.members.compactMemberList()
	all := slices.Clone(r.members.order)
	writer := newFinalPushWriter(r)
	finalPushes := make([]string, len(all))
	for i, m := range all {
		finalPushes[i] = writer.framesFor(w, m)
	}

	now := w.Now()
	for i, m := range all {
		r.members.deleteMember(m)
		r.noteJoinOfLeaver(now, m, reason)
		r.cleanUpLeftMember(m)
		r.removals.announce(now, r.topic, m, reason, finalPushes[i])
	}
	return all
}
