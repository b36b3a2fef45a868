package player

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/sched"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// StandingCache caches each room's latest standing: the read-only state that the room publishes to the game's per-player code. So a node
// stores and decodes it once for all its players. The zero value is empty. It is safe for concurrent use.
type StandingCache struct {
	mu      sync.Mutex
	byTopic map[string]cachedStanding
	sweptAt time.Time
}

type cachedStanding struct {
	*entity.Standing
	ownerTerm uint64 // see membership.Standing
	usedAt    time.Time
}

// standingTTL is how long the cache keeps a room's published state for players that are yet to be restored on this node. Players in memory
// have their own pointer to it.
const standingTTL = 5 * time.Minute

// Intern returns the room's published state in m, as a value that the players of this node share. It does not retain m.
func (c *StandingCache) Intern(now time.Time, m *membership.Standing) *entity.Standing {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byTopic == nil {
		c.byTopic = map[string]cachedStanding{}
	}
	if now.Sub(c.sweptAt) > standingTTL {
		c.sweptAt = now
		maps.DeleteFunc(c.byTopic, func(_ string, s cachedStanding) bool { return now.Sub(s.usedAt) > standingTTL })
	}

	old, isCached := c.byTopic[m.Topic]
	standing := old.Standing
	if isSameVersion := isCached && old.Number == m.Number && old.Room == m.Room; !isSameVersion || !bytes.Equal(old.Payload, m.Payload) {
		standing = &entity.Standing{SharedValue: part.SharedValue{Payload: bytes.Clone(m.Payload)}, Room: m.Room, Number: m.Number,
			Digest: membership.Digest(m.Payload)}
	}
	isLatest := !isCached || m.Number >= old.Number
	if isLatest && m.Number != 0 { // clients can join any number of rooms that have published nothing
		c.byTopic[m.Topic] = cachedStanding{Standing: standing, ownerTerm: m.OwnerTerm, usedAt: now}
	}
	return standing
}

// confirmed returns a room's published state if the room has sent it since any partition last changed its owner, and otherwise nil. An
// older state is unsafe for a restored player: this node may have been unreachable while the room closed a question and revealed the
// correct answer.
func (c *StandingCache) confirmed(topic string, ownerTerm uint64) *entity.Standing {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.byTopic[topic]; s.ownerTerm >= ownerTerm {
		return s.Standing
	}
	return nil
}

// latest returns the cached standing of a topic, which may be outdated, or nil.
func (c *StandingCache) latest(topic string) *entity.Standing { return c.confirmed(topic, 0) }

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

	cached := p.deps.Standings.latest(standing.Topic)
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

// HandleStanding passes the state that a topic's room has published to the game's per-player code for that topic.
func (p *Entity) HandleStanding(w *shard.Worker, topic string, standing *entity.Standing) {
	if !p.isMissingStanding(topic, standing.Room, standing.Number) {
		return
	}

	pt := p.findPart(topic)
	if !p.getsStandings(pt) {
		p.unsubscribeFromStandings(topic)
		return
	}
	p.beginMessage()
	p.adoptStanding(w, pt, standing)
	p.finishMessage(w)
}

func (p *Entity) adoptStanding(w *shard.Worker, pt *entity.Part, standing *entity.Standing) {
	if setStandingUnlessOlder(pt, standing) {
		p.Invoke(w, pt, part.Handler{Kind: part.OnStandingReceived}, func(c *part.Context) { pt.Player.StandingReceived(c) })
	}
}

func setStandingUnlessOlder(pt *entity.Part, standing *entity.Standing) bool {
	if standing == nil || standing.Room != pt.Incarnation {
		return false
	}
	if pt.Standing != nil && standing.Number < pt.Standing.Number {
		return false
	}
	pt.Standing = standing
	return true
}

// getsStandings reports whether pt should receive the state that its room publishes. After the player has left the room, pt needs a timer,
// such as its expiry: only then does it stay in memory, and get restored after a restart.
func (p *Entity) getsStandings(pt *entity.Part) bool {
	return p.session.isMemberOf(pt.Topic) || pt.Caps.FollowsRoom && p.Timers.InScope(pt.Scope())
}

// IsNeededByRoom reports whether a stored player has a timer in a part that follows its room, or that has added to a tally. Standings,
// queries and tallies reach only players in memory.
func IsNeededByRoom(s state.Sections, games map[string]*part.Game) (isNeeded bool) {
	entity.StoredTimers(s).Each(func(t actor.Timer) {
		name, id, _ := protocol.SplitTopic(t.Scope)
		g := games[name]
		followsRoom := g != nil && g.TopicExists(id) && g.PlayerCapabilities(id).FollowsRoom
		isNeeded = isNeeded || followsRoom || s.HasPrefix(state.TallyPrefix+t.Scope)
	})
	return isNeeded
}

// restoreStandings subscribes a restored player to the state that its rooms publish. If this node has no up-to-date state of a room yet
// (see StandingCache.confirmed), a room in memory is about to send it. A room without members may have been evicted, so its
// followers ask for it.
func (p *Entity) restoreStandings(w *shard.Worker) {
	for _, pt := range slices.Clone(p.parts) {
		if p.getsStandings(pt) {
			p.subscribeToStandings(pt.Topic)
			p.adoptStanding(w, pt, p.deps.Standings.confirmed(pt.Topic, p.deps.Replica.Router.Table().OwnerTerm))
		}
	}

	if slices.ContainsFunc(p.parts, p.mustFetchStanding) {
		p.roomChecks = cmp.Or(p.roomChecks, &roomChecks{player: p})
		p.roomChecks.retryLater(w.Now().Add(time.Duration(sched.Rand().Int64N(int64(fetchJitter)))))
	}
}

// fetchJitter spreads the requests of a room's followers. The first one loads the room, which then sends its standing to all the others.
const fetchJitter = time.Second

// mustFetchStanding reports whether pt follows a room that the player has left, and has no standing.
func (p *Entity) mustFetchStanding(pt *entity.Part) bool {
	isMissing := pt.HasStanding && pt.Standing == nil && pt.Incarnation != 0
	return isMissing && !p.session.isMemberOf(pt.Topic) && p.getsStandings(pt)
}

// unwrapJoinReply decodes a membership.JoinReply. It passes the room's published state to the game's per-player code, and returns the view
// of the room that is meant for the client.
func (p *Entity) unwrapJoinReply(w *shard.Worker, topic string, payload part.Payload) (view part.Payload) {
	var reply membership.JoinReply
	pt := p.findPart(topic)
	if envelope.Unmarshal(payload, &reply) == nil && pt != nil {
		setStandingUnlessOlder(pt, p.standingOfReply(w, &reply.Standing))
		if !p.session.isMemberOf(topic) { // a new member gets the view, and needs no derived pushes
			pt.PushedStanding = pt.Standing
		}
	}
	return reply.View
}

// sendDerivedPushes sends the pushes that the games' per-player code derives from the state that rooms publish. It runs at the end of each
// message. The pushes are not persisted: whenever one may have been lost, the game derives them again.
func (p *Entity) sendDerivedPushes(w *shard.Worker) {
	for _, pt := range p.parts {
		isDue := pt.Standing != pt.PushedStanding && pt.Caps.DerivesPushes
		if !isDue || p.session == nil || !p.session.canTakePushes() {
			continue
		}

		since := pt.PushedStanding.Value()
		pt.PushedStanding = pt.Standing
		if p.HasUnstoredParts() {
			p.chooseBarrier(pt.Topic)
		}
		if !p.RunReadOnly(w, pt, part.OnPushes, func(c *part.Context) { pt.Player.DerivePushes(c, since) }) {
			continue
		}
		for i, effects := 0, p.local.Context.Outcome().Effects; i < len(effects); i++ {
			if e := &effects[i]; e.Kind == part.EffectPush {
				p.local.out = protocol.AppendPush(p.local.out, "", 0, e.Event, entity.ToMsgpack(e.Payload))
				p.local.hasOwnPushes = true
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
		panic("game: CatchUp needs game.Standing in the room part")
	}

	now := ps.player.deps.Clock.Of(ps.now).UnixNano()
	if ps.player.local.hasCaughtUp || now-pt.CaughtUpAt < int64(time.Second) {
		return false
	}
	pt.CaughtUpAt = now
	return true
}
