package player

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

// admission decides whether one call of the client may run. It lives on the stack. Each check returns true, or the result of reject.
type admission struct {
	player *Entity
	worker *shard.Worker
	call   *clientCall

	// resolveTarget sets these fields.
	game         *part.Game
	part         *entity.Part // nil if the game has only a room
	event        string
	isForOwnView bool // the runtime handles the call, which is about the part's synchronized state

	rejection      part.Reply
	bypassesOutbox bool // the outbox is the bottleneck, so the rejection must not wait in it
}

// admit runs all checks that precede a handler, and stops at the first that fails. Their order matters:
//
//  1. Load is shed first, because that must be cheap.
//  2. The gate precedes all checks whose rejections are cached.
//  3. Access and memory are checked before resolveTarget creates a part, so that these rejections leave nothing behind.
//  4. The remaining checks depend on the target.
//
// Retries of executed calls do not get here: they get their first reply. host.Veto checks what only a handler's outcome can show.
func (a *admission) admit() bool {
	p := a.player
	switch { // the conditions are here, so that an ordinary call does not pay for entering each check
	case a.call.origin == fromSocket && a.call.Ref != 0 && !a.checkBackpressure():
	case a.call.origin == fromSocket && !a.checkOverload():
	case a.call.origin == fromSocket && (p.footprint != nil || p.deps.Memory.IsLimiting()) && !a.checkCeiling():
	case p.session.identity.Topics != "" && !a.checkTokenScope():
	case p.session.role == part.GuestRole && !a.checkGuestAccess():
	case p.footprint != nil && !a.checkVetoPause():
	case !a.checkTopicMemory():
	case !a.resolveTarget():
	case a.isForOwnView:
		return true
	case a.event == joinEvent && !a.checkJoinLimit():
	case a.event != joinEvent && a.part != nil && a.part.Game().Room != nil && !a.checkLobbyTopic():
	case p.session.role == part.GuestRole && !a.checkGuestQuota():
	case a.part == nil && !a.checkRoomMemory():
	default:
		return true
	}
	return false
}

// reject records the reply for the client, and returns false.
func (a *admission) reject(reply part.Reply) bool {
	a.rejection = reply
	return false
}

// sendRejection replies to a call that admit has rejected. A cast gets no reply.
func (a *admission) sendRejection() {
	p := a.player
	if a.bypassesOutbox {
		p.session.replies.allowRetry(a.call.Ref)
		p.refuseBypassingOutbox(a.call.Ref, &a.rejection)
		return
	}
	p.replyAtOnce(a.call, &a.rejection)
}

// checkBackpressure rejects a call while the copies or the store are behind, or too many calls are open.
func (a *admission) checkBackpressure() bool {
	if reply := a.player.Refusal(); reply != nil {
		a.bypassesOutbox = true
		return a.reject(*reply)
	}
	if len(a.player.session.openCalls) >= MaxOpenCalls {
		return a.reject(part.Failed(protocol.CodeBusy, 100*time.Millisecond, "too many pending calls: the limit is 64"))
	}
	return true
}

// checkOverload sets the call's priority, and sheds the call if the worker is overloaded. Calls of a player in active play (game.InPlay)
// are not shed, up to shard.HandRate. Without that bound, everybody who enters a show could flood it.
func (a *admission) checkOverload() bool {
	p := a.player
	a.call.priority = 0
	isHeavy := !p.session.callBucket.Take(a.worker.Now().UnixNano(), shard.HandRate)
	if isHeavy {
		a.call.priority = envelope.FlagHeavy
	}
	if !a.worker.IsOverloaded(isHeavy) {
		return true
	}

	p.markIfUrgent(a.worker, a.call, string(a.call.Topic))
	if a.call.priority.Has(envelope.FlagUrgent) {
		return true
	}
	p.deps.Metrics.Overloads.Inc()
	return a.reject(entity.Overloaded)
}

// markIfUrgent gives a call to a topic envelope.FlagUrgent, if it qualifies.
func (p *Entity) markIfUrgent(w *shard.Worker, c *clientCall, topic string) {
	if c.priority.Has(envelope.FlagUrgent) {
		return
	}

	isEntitled := entity.IsPrivileged(p.session.role) || p.isInPlay(w.Now(), topic) // a host must be able to void a question
	if isEntitled && p.session.urgentBucket.Take(w.Now().UnixNano(), shard.HandRate) {
		c.priority = envelope.FlagUrgent
	}
}

// checkCeiling is the gate: it rejects the calls and casts of a player who is above its ceiling, whatever they would do. The player can
// still leave its rooms, return to a running show, and play by hand in the rooms where it is in play.
func (a *admission) checkCeiling() bool {
	p := a.player
	if !p.staysAboveCeiling(a.worker.Now(), 0) {
		return true
	}

	topic := string(a.call.Topic)
	switch event, isMember := string(a.call.Event), p.session.isMemberOf(topic); {
	case event == joinEvent && !isMember && p.mayReturnTo(a.worker.Now(), p.findPart(topic)), event == leaveEvent && isMember:
		return true
	case event != joinEvent && isMember:
		p.markIfUrgent(a.worker, a.call, topic)
		if a.call.priority.Has(envelope.FlagUrgent) {
			return true
		}
	}
	p.deps.Memory.CountRefusal()
	return a.reject(entity.HoldsTooMuch)
}

// checkTokenScope rejects a call that is outside the token's topics.
func (a *admission) checkTokenScope() bool {
	s := a.player.session
	if s.identity.AllowsTopic(string(a.call.Topic)) {
		return true
	}
	a.player.AuditScopeRefusal(a.player.Name(), s.role, &a.call.Call)
	return a.reject(part.Failed(protocol.CodeForbidden, -1, "your token is only for "+s.identity.Topics))
}

// checkGuestAccess rejects an event that the game does not offer to guests.
func (a *admission) checkGuestAccess() bool {
	p := a.player
	name, _, _ := protocol.SplitTopic(a.call.Topic)
	g := p.deps.Games[string(name)]
	if g == nil || isOpenToGuests(g, p.local.eventNames.intern(a.call.Event)) { // without a game the call is not_found, as for everybody
		return true
	}
	return a.reject(part.Failed(protocol.CodeForbidden, -1,
		fmt.Sprintf("guests may not send %.64q. To allow it, add it to the field Guests of the game.Game %q", a.call.Event, g.Name)))
}

// checkVetoPause rejects a call if an earlier call was rejected for exceeding the memory budget, and its retry delay has not passed yet. To
// run and undo the handler would cost as much CPU time as an accepted call. The player's other rooms are not affected.
func (a *admission) checkVetoPause() bool {
	p := a.player
	f := p.footprint
	if !a.worker.Now().Before(f.vetoedUntil) || a.call.origin == forState {
		return true
	}

	isOtherRoom := string(a.call.Topic) != f.vetoedTopic && p.session.isMemberOf(string(a.call.Topic))
	if isOtherRoom || string(a.call.Event) == leaveEvent {
		return true
	}
	p.deps.Memory.CountRefusal()
	return a.reject(part.Failed(protocol.CodeBusy, f.vetoedUntil.Sub(a.worker.Now()), entity.HoldsTooMuch.Text))
}

// checkTopicMemory rejects a new topic while the player is over the memory budget. The player part for a topic takes memory even if the
// handler only reads, or is undone.
func (a *admission) checkTopicMemory() bool {
	p := a.player
	if !p.isRefusedByBudget(a.worker.Now(), a.call.origin) {
		return true
	}

	topic := string(a.call.Topic)
	if !hasID(topic) || p.findPart(topic) != nil || p.session.isMemberOf(topic) {
		return true
	}
	p.deps.Memory.CountRefusal()
	return a.reject(entity.HoldsTooMuch)
}

// resolveTarget finds or creates the player part for the call's topic. It rejects a call that neither the player part nor a room can
// handle.
func (a *admission) resolveTarget() bool {
	p := a.player
	pt, g, reply := p.findOrCreatePart(a.call.Topic)
	if reply != nil {
		return a.reject(*reply)
	}

	a.game = g
	a.part = pt
	a.event = p.local.eventNames.intern(a.call.Event)
	if pt == nil && (g.Room == nil || strings.HasPrefix(a.event, ".")) { // runtime events come only from player parts
		return a.reject(noEvent)
	}

	isViewEvent := a.event == joinEvent || a.event == leaveEvent || a.event == delta.Event
	a.isForOwnView = isViewEvent && pt != nil && a.call.origin != forState && hasOwnView(pt)
	return true
}

// checkJoinLimit rejects a join if the player occupies too many rooms. Those that the player has just left count too.
// Otherwise a client that joins and leaves at its full rate would keep 300 more rooms in memory.
//
// Joins and leaves that the rooms have not answered yet count as done. So the limit also holds for calls that come in one write.
func (a *admission) checkJoinLimit() bool {
	p := a.player
	now := a.worker.Now()
	topic := string(a.call.Topic)
	p.recentTopics = slices.DeleteFunc(p.recentTopics, func(r recentTopic) bool {
		return !r.expiresAt.After(now) || p.session.isMemberOf(r.topic)
	})
	joining, leaving := p.session.pendingJoinsAndLeaves()
	if p.session.isMemberOf(topic) || slices.Contains(joining, topic) {
		return true
	}

	occupied := len(p.session.topics) + len(joining)
	wait := recentTopicTTL
	if occupied-len(leaving) >= maxTopics {
		return a.reject(tooManyTopics)
	}

	for _, r := range p.recentTopics {
		if r.topic == topic {
			return true
		}
		if !slices.Contains(joining, r.topic) {
			occupied++
			wait = min(wait, r.expiresAt.Sub(now))
		}
	}

	if occupied >= maxTopics {
		return a.reject(part.Failed(protocol.CodeBusy, wait, "you were in 128 topics within 10 s: wait before you join another"))
	}
	return true
}

// checkLobbyTopic rejects a call to a player part in a topic that only a lobby may open, unless the player is a member or has state there.
// Otherwise a client would get a new wallet for each topic id that it invents.
func (a *admission) checkLobbyTopic() bool {
	pt := a.part
	s := a.player.session
	mayBeInvented := !pt.HasSnapshot && !s.isMemberOf(pt.Topic) && pt.RoomCaps().OpenedByLobby
	if !mayBeInvented || !pt.Caps.API.Handles(a.event) {
		return true
	}
	if joining, _ := s.pendingJoinsAndLeaves(); slices.Contains(joining, pt.Topic) {
		return a.reject(part.Failed(protocol.CodeBusy, 50*time.Millisecond, "the room has not answered your join yet"))
	}
	return a.reject(part.Failed(protocol.CodeNotFound, -1, "you are not in this room: join one that the lobby has opened"))
}

var tooManyGuests = part.Failed(protocol.CodeBusy, 30*time.Second,
	"the server is short of memory, and too many guests have come from your address")

// checkGuestQuota counts a guest's call if it is an entry, and rejects it beyond the quota of the guest's address. A guest can always use
// its rooms, and return to one in which its player part has state.
func (a *admission) checkGuestQuota() bool {
	p := a.player
	if a.call.origin != fromSocket || a.event == leaveEvent || !a.isFirstJoin() && !a.asksLobbyForRoom() {
		return true
	}
	return p.deps.Memory.AdmitGuest(a.worker.Now(), p.session.identity.Network) || a.reject(tooManyGuests)
}

func (a *admission) isFirstJoin() bool {
	p := a.player
	return a.event == joinEvent && !p.session.isMemberOf(string(a.call.Topic)) && (a.part == nil || !p.isPartInUse(a.part))
}

// asksLobbyForRoom reports whether the call may make a lobby or a matchmaker open a room. Their topics have no id.
func (a *admission) asksLobbyForRoom() bool {
	_, id, _ := protocol.SplitTopic(a.call.Topic)
	isHarmless := a.event == "cancel" || a.event == "list"
	return len(id) == 0 && !isHarmless && a.game.RoomCapabilities("").OpensRooms
}

// checkRoomMemory applies the memory budget to a call that goes straight to a room. host.Veto does so for a call that the player part
// forwards.
func (a *admission) checkRoomMemory() bool {
	if reply := a.player.vetoCallToRoom(a.worker.Now(), a.call.origin, string(a.call.Topic), a.event); reply != nil {
		return a.reject(*reply)
	}
	return true
}

// admitLogin decides whether a HELLO may begin or resume a session. An overloaded worker rejects only new sessions. Under memory pressure
// a session that hoards memberships cannot resume either: it expires unless the memory recovers, and that frees its rooms.
func (p *Entity) admitLogin(w *shard.Worker, hello *envelope.Envelope) (rejection wire.Goaway, ok bool) {
	if p.session == nil && hello.Session == "" && w.IsOverloaded(false) {
		p.deps.Metrics.Overloads.Inc()
		delay := entity.Overloaded.Retry + sched.Jitter(time.Second) // jitter keeps the clients from all retrying at once
		return wire.Goaway{Code: protocol.CodeBusy, Reason: entity.Overloaded.Text, RetryMS: delay.Milliseconds()}, false
	}

	isOverBudget := p.session == nil && !entity.IsPrivileged(hello.Role) && p.deps.Memory.Limits(hello.Identity().Network)
	isNewResume := p.session != nil && hello.Session != "" && !p.isFromSessionConn(hello)
	isHoarding := isNewResume && p.deps.Memory.IsRefusing() && p.hoardsMemberships()
	if isHoarding || isOverBudget && !p.admitReturn(w.Now(), hello) {
		p.deps.Memory.CountRefusal()
		return wire.Goaway{Code: protocol.CodeUnavailable, Reason: "the server is short of memory, and your address holds much of it",
			RetryMS: envelope.RetryMS(entity.HoldsTooMuch)}, false
	}

	isNewGuest := p.session == nil && hello.Identity().IsGuest && !p.hasLastingState()
	if isNewGuest && !p.deps.Memory.AdmitGuest(w.Now(), hello.Identity().Network) {
		return wire.Goaway{Code: protocol.CodeUnavailable, Reason: tooManyGuests.Text, RetryMS: envelope.RetryMS(tooManyGuests)}, false
	}
	return wire.Goaway{}, true
}

// admitReturn reports whether a player of a large address may have a new session, to return to a room. That counts as an entry, so the
// address's quota bounds the memory of these sessions.
func (p *Entity) admitReturn(now time.Time, hello *envelope.Envelope) bool {
	mayReturn := slices.ContainsFunc(p.parts, func(pt *entity.Part) bool { return p.mayReturnTo(now, pt) })
	return mayReturn && p.deps.Memory.AdmitGuest(now, hello.Identity().Network)
}
