package player

import (
	"strconv"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// Restore implements shard.Entity: the player continues on this node, from a copy, from the store, or from the entity that it replaces.
func (p *Entity) Restore(w *shard.Worker, sections state.Sections) {
	p.isRestored = true
	p.beginMessage()
	now := w.Now()
	p.ownStream.Load(sections)
	if section := sections[state.AccountSection]; section != nil {
		accountOwner{p}.EnsureAccount().Restore(section)
	}
	p.hasLoggedIn = sections[state.LoggedInSection] != nil
	hasReusedOffsets := p.restoreSession(now, sections)
	p.recordMatchesOfHistory()
	p.restoreParts(sections)
	p.loadBindings(sections)

	p.local.Recorder.Restore(now, contributor{p}, sections)
	for name := range sched.Range(sections) {
		if strings.HasPrefix(name, state.SeenStandingPrefix) {
			p.local.Change.Delete(name)
		}
	}

	p.Load(w, sections)
	if hasReusedOffsets { // the stream's offset is not where the stored stream ended, so no client may continue from it
		p.jump(part.EmptyMap)
	}
	p.Timers.Each(func(t actor.Timer) { p.PartOf(t.Scope) }) // a part may have timers, and no state
	if p.session != nil && p.session.conn != 0 {             // if the socket has ended, its gateway says so
		p.askGatewayForPushOffset(now)
		p.addPlaysIfExpired() // a standing that the player has missed may end a play below
	}

	for _, pt := range p.parts {
		p.storeBinding(pt) // its last timer may have fired
	}
	if mustFetch := p.local.Subscribers.Restore(w, follower{p}, &p.deps.Standings, p.deps.Replica.Router.Table().OwnerTerm); mustFetch {
		p.ensureRoomChecks().FetchStandings(w.Now())
	}
	p.finishMessage(w)
}

// parseUintList reads a section that is a list of numbers, up to the first corrupt entry.
func parseUintList(b []byte) (list []uint64) {
	for c := wire.NewCursor(b); len(c.Rest()) > 0; {
		n, ok := c.Uint()
		if !ok {
			break
		}
		list = append(list, n)
	}
	return list
}

// restoreSession reports whether 0.5.0, which does not jump, has continued the own stream after a start from the store.
func (p *Entity) restoreSession(now time.Time, sections state.Sections) (hasReusedOffsets bool) {
	b := sections[state.SessionSection]
	if b == nil {
		return false
	}

	s, detachPoint, ok := parseSession(b)
	if !ok {
		p.deps.Log.Error("dropped a corrupt session during restore", "key", p.Key)
		return false
	}

	p.session = s
	s.views = parseViews(sections[state.ViewsSection])
	s.closedRooms = loadClosedRooms(sections)
	s.helloAt = now
	s.internalRefs = uint64(now.UnixMilli()) // rooms may still remember the refs that the last owner used
	p.deps.Metrics.sessions.Add(1)
	if detachPoint != nil {
		s.historyTerm-- // the stream has not jumped for that start
		hasReusedOffsets = *detachPoint != p.ownStream.Offset()+1
	}

	if s.conn == 0 {
		s.expiresAt = now.Add(p.remainingSessionTTL(now, s))
	}

	replies := make([]cachedReply, 0, min(len(sections), maxCachedReplies))
	for name, b := range sched.Range(sections) {
		ref, isAnswer := strings.CutPrefix(name, state.ReplyPrefix)
		if !isAnswer {
			continue
		}
		c := wire.NewCursor(b)
		n, err := strconv.ParseUint(ref, 10, 64)
		seq, ok := c.Uint()
		fingerprint, okFingerprint := c.Uint()
		if err != nil || !ok || !okFingerprint || len(c.Rest()) < wire.LengthSize {
			p.deps.Log.Error("dropped a corrupt cached reply during restore", "key", p.Key, "ref", ref)
			continue
		}
		replies = append(replies, cachedReply{ref: n, seq: seq, fingerprint: fingerprint, frame: c.Rest()})
	}

	cache := &s.replies
	if refs := parseUintList(sections[state.RefsSection]); len(refs) >= 2 {
		cache.highestRef = refs[0]
		cache.highestEvicted = refs[1]
		cache.retryRefs = refs[2:]
	}

	cache.replaceAll(replies)
	if !s.isText {
		cache.convertJSONToMsgpack()
	}

	for _, ref := range parseUintList(sections[state.DeferredCallsSection]) {
		s.openCalls = append(s.openCalls, openCall{ref: ref, deferral: outcome.NewDeferral(now)})
		cache.raiseHighestRef(ref)
		cache.removeRetryRef(ref)
	}
	s.inherited = inheritedRefs{client: cache.highestRef, internal: s.internalRefs}
	return hasReusedOffsets
}

// remainingSessionTTL returns how long a restored session without a socket still waits. A move does not restart the TTL. But the client
// could not resume while the player had no owner, so it gets at least a quarter of the TTL.
func (p *Entity) remainingSessionTTL(now time.Time, s *session) time.Duration {
	ttl := p.sessionTTL(s)
	if s.disconnectedAtMS == 0 {
		return ttl
	}
	away := p.deps.Clock.Of(now).Sub(time.UnixMilli(s.disconnectedAtMS))
	return max(ttl-max(away, 0), ttl/4)
}

func (p *Entity) restoreParts(sections state.Sections) {
	for name, snap := range sched.Range(sections) {
		topic, ok := strings.CutPrefix(name, state.PlayerPartPrefix)
		if !ok {
			continue
		}
		pt := p.PartOf(topic)
		if pt == nil {
			pt = entity.NewPlaceholderPart(topic, false)
			p.parts = append(p.parts, pt)
		}
		p.RestorePart(pt, snap)
	}

	if p.session == nil {
		return
	}

	for _, topic := range p.session.topics { // also parts without state of their own
		p.PartOf(topic)
	}
}

// OnTableChanged implements shard.Entity: the table has changed. A socket on a node that is not alive is gone, and the session waits for
// its client.
func (p *Entity) OnTableChanged(w *shard.Worker, alive func(envelope.NodeID) bool) (isAtRest bool) {
	s := p.session
	hasLostSocket := s != nil && s.conn != 0 && !alive(s.node)
	if !hasLostSocket && !p.HasWork() { // true for most players. This must be fast: after a crash, calls wait until all players are checked
		return true
	}

	p.beginMessage()
	if hasLostSocket {
		s.isDisplaced = true
		s.lostConn = s.conn
		p.markDisconnected(w)
	}

	p.TableChanged(w)
	p.finishMessage(w)
	return !p.HasWork()
}

// OnMoved implements shard.Entity: another entity continues from this one's state, on this node or on a new owner.
func (p *Entity) OnMoved(w *shard.Worker) {
	p.Runtime.Moved(w)
	p.local.Subscribers.RemoveAll(follower{p})
	if p.session != nil {
		p.deps.Metrics.sessions.Add(-1)
	}

	p.local.Recorder.HandOver(w.Now(), contributor{p})
}
