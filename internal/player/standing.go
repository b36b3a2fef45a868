package player

import (
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/standings"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// offerCached lets the room omit this standing from its reply. It may be nil.
func (f *forwardedCall) offerCached(standing *entity.Standing) {
	if standing != nil {
		f.cached = standing
		f.Offset = standing.Digest
	}
}

// standingOfReply returns the standing in a room's reply. It returns nil if the reply omits the payload and this node no longer has it.
func (p *Entity) standingOfReply(w *shard.Worker, standing *membership.Standing) *entity.Standing {
	if standing.CachedAs == 0 {
		return p.deps.Standings.Intern(w.Now(), standing)
	}

	cached := p.deps.Standings.Latest(standing.Topic)
	for i := 0; p.session != nil && i < len(p.session.openCalls); i++ {
		if call := p.session.openCalls[i].forwarded; call != nil && call.Offset == standing.CachedAs {
			cached = call.cached
		}
	}
	if cached == nil || cached.Digest != standing.CachedAs {
		return nil
	}

	standing.Payload = cached.Payload
	return p.deps.Standings.Intern(w.Now(), standing)
}

// IsNeededByRoom reports whether a stored player has a timer in a part that follows its room, or that has added to a tally. Standings,
// queries and tallies reach only players in memory.
func IsNeededByRoom(s state.Sections, games map[string]*part.Game) (isNeeded bool) {
	entity.StoredTimers(s).Each(func(t actor.Timer) {
		isNeeded = isNeeded || followsRoomIn(t.Scope, games) || s.HasPrefix(state.TallyPrefix+t.Scope)
	})
	return isNeeded
}

func followsRoomIn(topic string, games map[string]*part.Game) bool {
	name, id, _ := protocol.SplitTopic(topic)
	g := games[name]
	return g != nil && g.TopicExists(id) && g.PlayerCapabilities(id).FollowsRoom
}

// unwrapJoinReply decodes a membership.JoinReply. It passes the room's standing to the player part, and returns the view of the room that
// is meant for the client.
func (p *Entity) unwrapJoinReply(w *shard.Worker, topic string, payload part.Payload) (view part.Payload) {
	var reply membership.JoinReply
	pt := p.findPart(topic)
	if envelope.Unmarshal(payload, &reply) == nil && pt != nil {
		standings.Set(pt, p.standingOfReply(w, &reply.Standing))
		if !p.session.isMemberOf(topic) { // a new member gets the view, and needs no derived pushes
			pt.PushedStanding = pt.Standing
		}
	}
	return reply.View
}

// sendDerivedPushes sends the pushes that player parts derive from standings. It runs at the end of each message. The pushes are not
// persisted: whenever one may have been lost, the game derives them again.
func (p *Entity) sendDerivedPushes(w *shard.Worker) {
	for _, pt := range p.parts {
		if !standings.OwesPushes(pt) || p.session == nil || !p.session.canTakePushes() {
			continue
		}

		since := pt.PushedStanding.Value()
		pt.PushedStanding = pt.Standing
		if p.HasUnstoredParts() {
			p.chooseBarrier(pt.Topic)
		}
		if !p.RunReadOnly(w, pt, part.DerivedPushes, func(c *part.Context) { pt.Player.DerivedPushes(c, since) }) {
			continue
		}
		for i, effects := 0, p.local.Context.Outcome().Effects; i < len(effects); i++ {
			if e := &effects[i]; e.Kind == part.EffectPush {
				p.local.out.frames = wire.AppendPush(p.local.out.frames, "", 0, e.Event, entity.ToMsgpack(e.Payload))
				p.local.out.hasOwnPushes = true
			}
		}
	}
}

// repeatUnsavedPushes schedules resending the client's full views and the pushes of sendDerivedPushes. Neither is persisted, so it is
// called whenever they may have been lost.
func (p *Entity) repeatUnsavedPushes() {
	p.session.scheduleFullViews()
	for _, pt := range p.parts {
		pt.PushedStanding = nil
	}
}

// Standing implements part.Membership.
func (ps *partServices) Standing(topic string) *part.SharedValue {
	if pt := ps.player.findPart(topic); pt != nil {
		return pt.Standing.Value()
	}
	return nil
}

// OfflineSince implements part.Membership.
func (ps *partServices) OfflineSince() time.Time {
	if s := ps.player.session; s != nil && s.conn == 0 && s.disconnectedAtMS != 0 {
		return time.UnixMilli(s.disconnectedAtMS)
	}
	return time.Time{}
}

// IsMember implements part.Membership.
func (ps *partServices) IsMember(topic string) bool { return ps.player.session.isMemberOf(topic) }

// IsSpectator implements part.Membership.
func (ps *partServices) IsSpectator(topic string) bool { return ps.player.session.isSpectatorOf(topic) }

// MayCatchUp implements part.Membership.
func (ps *partServices) MayCatchUp(topic string) bool {
	pt := ps.player.findPart(topic)
	if !pt.HasStanding {
		panic("game: CatchUp needs crowd.Standing in the room part")
	}

	now := ps.player.deps.Clock.Of(ps.now).UnixNano()
	if ps.origin == afterParking || now-pt.CaughtUpAt < int64(time.Second) {
		return false
	}
	pt.CaughtUpAt = now
	return true
}

func (h follower) Runtime() *entity.Runtime { return &h.player.Runtime }

func (h follower) Parts() []*entity.Part { return h.player.parts }

func (h follower) FindPart(topic string) *entity.Part { return h.player.findPart(topic) }

func (h follower) IsMember(topic string) bool { return h.player.session.isMemberOf(topic) }

func (h follower) BeginMessage() { h.player.beginMessage() }

func (h follower) FinishMessage(w *shard.Worker) { h.player.finishMessage(w) }

func (h follower) String() string { return h.player.Key }
