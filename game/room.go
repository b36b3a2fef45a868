package game

import (
	"fmt"

	"gamed/internal/part"
	"gamed/internal/part/typed"
	"gamed/protocol"
)

// RoomOf declares a game's room part: the handlers and the state S of each of its rooms. S begins as the zero value, with its maps
// allocated. RoomOf panics if two handlers have the same event, or a type cannot be encoded.
func RoomOf[S any](list ...Handler[S, *RoomContext]) func(id string) Room {
	l := newHandlers(list)
	caps := l.capabilities()
	var room Room = part.NewKind(caps, func() part.Room { return &typedRoom[S]{typedPart: newPart(l)} })
	root := room
	if caps.OpenedByLobby {
		root = newLobbyKind(l)
	}

	return func(id string) Room {
		if id == "" {
			return root
		}
		return room
	}
}

const maxStandingBytes = 512 << 10

// typedRoom is a room that RoomOf made. Each of its handlers ends with RoomContext.syncListingToLobby.
type typedRoom[S any] struct {
	typedPart[S, *RoomContext]
}

func (r *typedRoom[S]) prepareContext(c *part.Context, player string) *RoomContext {
	ctx := &contextsOf(c).room
	*ctx = RoomContext{Context{privateContext: typed.NewContext(c, r.declared, r), player: player}}
	return ctx
}

func (r *typedRoom[S]) currentSeating() Seating { return r.seatingOf(r.state) }

// seating is typedRoom.currentSeating, for code that does not know the type of the state.
func (c *RoomContext) seating() Seating {
	return typed.RoomOf(c).(interface{ currentSeating() Seating }).currentSeating()
}

// OnCall implements part.Room.
func (r *typedRoom[S]) OnCall(c *part.Context, m *part.Message) {
	ctx := r.prepareContext(c, m.From.Player)
	switch {
	case r.needsOpening(c) && !opensRoom(m):
		name, _, _ := protocol.SplitTopic(c.Me.Topic)
		c.Fail(protocol.CodeNotFound, "%s has closed, or was never opened: ask %s: for a room", c.Me.Topic, name)
	case r.takesReservation(m):
		r.createOrUpgradeState(ctx)
		if err := r.handleReservation(ctx, Payload(m.Payload)); err != nil {
			answerWithError(c, err, true)
		}
		r.saveStateIfChanged(c)
	case m.IsDeliver && m.Event == matchEvent && r.matchmaker != nil:
		r.createOrUpgradeState(ctx)
		if err := r.beginMatch(ctx, decodeMatch(Payload(m.Payload))); err != nil {
			answerWithError(c, err, true)
		}
		r.saveStateIfChanged(c)
	case m.IsDeliver && m.Event == privateEvent && r.onPrivateOpen != nil:
		if err := r.openPrivateRoom(ctx, decodeReservation(Payload(m.Payload))); err != nil {
			answerWithError(c, err, true)
		}
		r.saveStateIfChanged(c)
	case m.IsDeliver:
		r.handleDurableMessage(ctx, m)
	case !m.Client && r.askHandlers[m.Event] != nil:
		r.runHandlerAndReply(ctx, m.Payload, r.askHandlers[m.Event])
	case m.IsBackendAsk:
		c.Fail(protocol.CodeNotFound, "the event was not found: %s has no OnAsk for %q", c.Me.Topic, m.Event)
	case m.From.Player == "" || m.From.Topic != c.Me.Topic:
		c.Fail(protocol.CodeForbidden, "only players may do this")
	case m.Event == joinEvent:
		r.handleJoin(ctx, m.Payload)
	case m.Event == leaveEvent:
		r.handleLeave(ctx, m.Payload)
	default:
		r.handlePlayerCall(ctx, m)
	}
	ctx.syncListingToLobby()
}

func (r *typedRoom[S]) handlePlayerCall(ctx *RoomContext, m *part.Message) {
	h := r.events[m.Event]
	if h == nil {
		ctx.raw().Fail(protocol.CodeNotFound, "%s has no event %q", ctx.Topic(), m.Event)
		return
	}

	if h.rule == "" || h.rule == Members {
		if err := h.checkMember(ctx.HasMember(ctx.player), ctx.Group(ctx.player) == Spectators); err != nil {
			answerWithError(ctx.raw(), err, false)
			return
		}
	}
	r.runHandlerAndReply(ctx, m.Payload, h)
}

// handleJoin adds the player to the room and replies with the room's view. A player who is a member already only gets the view: the client
// has missed something and needs it.
func (r *typedRoom[S]) handleJoin(ctx *RoomContext, payload part.Payload) {
	c, fields := ctx.raw(), payload.Fields()
	if err := fields.Err(); err != nil {
		answerWithError(c, err, false)
		return
	}

	r.createOrUpgradeState(ctx)
	wasMember := ctx.HasMember(ctx.player)
	oldGroup := ctx.Group(ctx.player)
	if addMember(c) {
		if wasMember { // a new session has overtaken the end of the old one
			r.handleSessionEnd(ctx, oldGroup)
		}
		if err := ctx.assignSeatOrRefuse(fields.Has("spectator") && fields.Bool("spectator")); err != nil {
			answerWithError(c, err, true)
			return
		}
		if wasMember && !ctx.HasMember(ctx.player) { // OnLeave has called Remove, which was meant for the old session
			answerWithError(c, Refuse(protocol.CodeBusy, "your last session is still ending; join again"), true)
			return
		}
		if h := r.joinHandlerFor(ctx.Group(ctx.player)); h != nil && !r.runHandlerAndReply(ctx, payload, h) {
			return
		}
	} else if !wasMember { // if the room is full, the runtime says so
		answerWithError(c, Refuse(protocol.CodeForbidden, "only a player's client can join"), false)
		return
	}
	c.Outcome().Reply = part.Reply{Set: true, Code: protocol.CodeOK, Payload: r.View(c, ctx.player)}
}

// addMember makes the sender of the message a member, whose client gets the room's pushes from now on. It returns false if the sender is a
// member already.
func addMember(c *part.Context) bool {
	if !c.Roster.Join() {
		return false
	}
	c.AddEffect(part.Effect{Kind: part.EffectJoined, Name: c.Message.From.Player})
	return true
}

// removeMember ends a membership, and returns false if the player was not a member. The client gets the push "ended", unless the reason is
// part.EndExpected.
func removeMember(c *part.Context, player string, reason part.EndReason) bool {
	if !c.Roster.Remove(player) {
		return false
	}
	c.AddEffect(part.Effect{Kind: part.EffectLeft, Name: player, Event: string(reason)})
	return true
}

// joinHandlerFor returns the hook that admits a new member of a group, or nil.
func (r *typedRoom[S]) joinHandlerFor(group string) *eventHandler[S, *RoomContext] {
	if group == Spectators {
		return r.onSpectate
	}
	return r.onJoin
}

// handleLeave handles the event leave.
func (r *typedRoom[S]) handleLeave(ctx *RoomContext, payload part.Payload) {
	isMember := ctx.HasMember(ctx.player)
	wasAbsent := ctx.absentees().remove(ctx.player)
	switch fields := payload.Fields(); {
	case !isMember && !wasAbsent:
		answerWithError(ctx.raw(), errJoinFirst, false)
	case fields.Err() != nil:
		answerWithError(ctx.raw(), fields.Err(), wasAbsent)
	case isMember:
		removeMember(ctx.raw(), ctx.player, part.EndExpected)
		r.runOnLeaveUnlessSpectator(ctx, ctx.Group(ctx.player))
	}
}

// handleSessionEnd keeps the player's seat before it runs OnLeave, which may call Remove. A room without state keeps no seats: otherwise
// every room that a client has ever joined would be stored. Neither does a branch, which cannot change the room.
func (r *typedRoom[S]) handleSessionEnd(ctx *RoomContext, group string) {
	keepsSeats := r.seating != nil && ctx.raw().HasState && typed.Audience(ctx) == nil
	if keepsSeats && group != Spectators {
		ctx.absentees().add(ctx.player, ctx.Now())
	}
	r.runOnLeaveUnlessSpectator(ctx, group)
}

func (r *typedRoom[S]) runOnLeaveUnlessSpectator(ctx *RoomContext, group string) {
	if group != Spectators && r.onLeave != nil {
		r.runHandlerAndSave(ctx, func(*S, *RoomContext) { r.runShared(ctx, part.OnLeave, r.onLeave) })
	}
}

// OnLeave implements part.Room.
func (r *typedRoom[S]) OnLeave(c *part.Context, player string) {
	ctx := r.prepareContext(c, player)
	r.handleSessionEnd(ctx, ctx.Group(player))
	ctx.syncListingToLobby()
}

// OnTimer implements part.Room.
func (r *typedRoom[S]) OnTimer(c *part.Context, name string) {
	ctx := r.prepareContext(c, "")
	switch name {
	case invitationsTable:
		ctx.expireInvitations()
	case vacancyTimer:
		ctx.endListedRoom()
	default:
		r.runHandlerOrMarkUnknown(ctx, r.timers[name])
	}
	ctx.syncListingToLobby()
}

// OnTick implements part.Room.
func (r *typedRoom[S]) OnTick(c *part.Context) {
	ctx := r.prepareContext(c, "")
	r.runHandlerAndSave(ctx, r.onTick)
	ctx.syncListingToLobby()
}

// OnDelivered implements part.Room.
func (r *typedRoom[S]) OnDelivered(c *part.Context, d *part.Delivery) {
	ctx := r.prepareContext(c, "")
	r.handleDeliveryOutcome(ctx, d)
	ctx.syncListingToLobby()
}

// OnReply implements part.Room.
func (r *typedRoom[S]) OnReply(c *part.Context, tag string, status protocol.Code, answer part.Payload) {
	ctx := r.prepareContext(c, "")
	r.handleAnswer(ctx, tag, status, answer)
	ctx.syncListingToLobby()
}

// OnDown implements part.Room.
func (r *typedRoom[S]) OnDown(c *part.Context, d part.Down) {
	ctx := r.prepareContext(c, "")
	r.handleMonitorDown(ctx, d)
	ctx.syncListingToLobby()
}

// OnTally implements part.Room. The handler is missing if the code has changed since the collection began.
func (r *typedRoom[S]) OnTally(c *part.Context, request part.TallyRequest, t part.Tally, missing part.Uncounted) {
	ctx := r.prepareContext(c, "")
	hook := r.hooks.OnTally
	if request.IsQuery() {
		hook = r.hooks.OnQueryResult[request.Query.Event]
	}

	if hook != nil {
		r.runHandlerAndSave(ctx, func(s *S, ctx *RoomContext) { hook(s, ctx, request, &t, missing) })
	}
	ctx.syncListingToLobby()
}

// HasBranchMembers implements part.Room.
func (*typedRoom[S]) HasBranchMembers() bool { return false }

// HoldsClock implements part.Room. A game's own room part cannot stop the play clock.
func (*typedRoom[S]) HoldsClock() bool { return false }

// OnStoppage implements part.Room.
func (r *typedRoom[S]) OnStoppage(c *part.Context, stoppage part.Stoppage) {
	ctx := r.prepareContext(c, "")
	r.runHandlerAndSave(ctx, func(s *S, ctx *RoomContext) { r.hooks.OnStoppage(s, ctx, stoppage) })
	ctx.syncListingToLobby()
}

// Status implements part.Room.
func (r *typedRoom[S]) Status() (status part.Status) {
	if r.describeWait != nil {
		status.WaitingSince, status.WaitsFor = r.describeWait(r.state)
	}
	return status
}

// OnReplay implements part.Room.
func (r *typedRoom[S]) OnReplay(c *part.Context, offset uint64, event string, old part.Payload) part.Payload {
	if f := r.replays[event]; f != nil {
		return part.Payload(f(&r.state, r.prepareContext(c, ""), Payload(old), offset == c.StreamOffset()))
	}
	return old
}

// OnClose implements part.Room.
func (r *typedRoom[S]) OnClose(c *part.Context) {
	ctx := r.prepareContext(c, "")
	r.runHandlerAndSave(ctx, r.onClose)
	ctx.Unlist()
	ctx.syncListingToLobby()
}

// OnConnection implements part.Room.
func (r *typedRoom[S]) OnConnection(c *part.Context, player string, isConnected bool) {
	if ctx := r.prepareContext(c, player); ctx.Group(player) != Spectators {
		r.runHandlerAndSave(ctx, func(s *S, ctx *RoomContext) { r.onConnection(s, ctx, isConnected) })
		ctx.syncListingToLobby()
	}
}

// Prize implements part.Room.
func (r *typedRoom[S]) Prize() int64 {
	if r.hooks.Prize == nil {
		return 0
	}
	return r.hooks.Prize(r.state)
}

// LastPayout implements part.Room.
func (r *typedRoom[S]) LastPayout() part.Payout {
	if r.hooks.LastPayout == nil {
		return part.Payout{}
	}
	return r.hooks.LastPayout(r.state)
}

// EncodeStanding implements typed.Room.
func (r *typedRoom[S]) EncodeStanding(ctx typed.AnyContext) part.Payload {
	c := ctx.(*RoomContext)
	standing := r.hooks.Standing(&r.state, c)
	if len(standing) > maxStandingBytes {
		c.raw().Outcome().Exceeded = fmt.Errorf("the standing has %d bytes, the limit is %d: make it smaller", len(standing), maxStandingBytes)
	}
	return standing
}

// Standing implements part.Room.
func (r *typedRoom[S]) Standing(c *part.Context) part.Payload {
	return r.EncodeStanding(r.prepareContext(c, ""))
}
