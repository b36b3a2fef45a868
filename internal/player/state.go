package player

import (
	"slices"
	"strconv"

	"gamed/internal/entity/stream"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// dirtyFlags records which sections of the player's state a message has changed. It does not cover the sections that are added to the
// state.Change immediately.
type dirtyFlags uint8

const (
	dirtySession dirtyFlags = 1 << iota
	dirtyState              // the message did something that must not be done twice, so its reply must be recorded too
	dirtyOpenCalls
	dirtyViews
)

func replySectionName(ref uint64) string { return state.ReplyPrefix + strconv.FormatUint(ref, 10) }

// putReplyAndWatermarkSections adds the cached reply at ringOffset to the message's change.
func (p *Entity) putReplyAndWatermarkSections(ringOffset uint32) {
	p.deleteEvictedReplySections()
	cache := &p.session.replies
	reply := cache.replyAtOffset(ringOffset)
	p.putReplySection(&p.local.Change, reply)

	// the watermarks are written only if Restore cannot derive them from the cached replies
	if cache.highestEvicted > 0 || cache.highestRef > reply.ref {
		p.putRefWatermarksSection(&p.local.Change)
	}
}

func (p *Entity) putReplySection(c *state.Change, reply cachedReply) {
	p.local.Scratch = append(wire.AppendUint(wire.AppendUint(p.local.Scratch[:0], reply.seq), reply.fingerprint), reply.frame...)
	c.Put(replySectionName(reply.ref), p.local.Scratch)
}

// deleteEvictedReplySections deletes the replies that the reply cache has evicted from the player's replicated state.
func (p *Entity) deleteEvictedReplySections() {
	cache := &p.session.replies
	for _, ref := range cache.pendingDeletes {
		p.local.Change.Delete(replySectionName(ref))
	}
	cache.pendingDeletes = cache.pendingDeletes[:0]
}

func (p *Entity) putRefWatermarksSection(c *state.Change) {
	cache := &p.session.replies
	watermarks := wire.AppendUint(wire.AppendUint(p.local.Scratch[:0], cache.highestRef), cache.highestEvicted)
	p.local.Scratch = p.appendOldRefsStillRetryable(watermarks)
	c.Put(state.RefsSection, p.local.Scratch)
}

// appendOldRefsStillRetryable appends the refs up to replyCache.highestEvicted that the client may still retry, because it has no final
// reply to them. The other refs in that range are stale.
func (p *Entity) appendOldRefsStillRetryable(b []byte) []byte {
	cache := &p.session.replies
	for _, ref := range cache.retryRefs {
		if ref <= cache.highestEvicted {
			b = wire.AppendUint(b, ref)
		}
	}

	for _, o := range p.session.openCalls {
		if o.ref <= cache.highestEvicted {
			b = wire.AppendUint(b, o.ref)
		}
	}
	return b
}

func (p *Entity) putOpenCallsSection(c *state.Change) {
	b := p.local.Scratch[:0]
	for _, o := range p.session.openCalls {
		if o.isReplicated() && !isCastRef(o.ref) {
			b = wire.AppendUint(b, o.ref)
		}
	}
	p.local.Scratch = b
	c.Put(state.DeferredCallsSection, b)
}

// deleteReplySections deletes the cached replies of an ended session from the player's replicated state.
func (p *Entity) deleteReplySections(ended *session) {
	c := &p.local.Change
	for _, a := range ended.replies.all() {
		c.Delete(replySectionName(a.ref))
	}
	for _, ref := range ended.replies.pendingDeletes {
		c.Delete(replySectionName(ref))
	}
	c.Delete(state.RefsSection)
	c.Delete(state.DeferredCallsSection)
}

// putDirtySections adds the dirty sections to a change.
func (p *Entity) putDirtySections(c *state.Change, d dirtyFlags) {
	if d&dirtySession != 0 {
		if p.session == nil {
			c.Delete(state.SessionSection)
		} else {
			p.local.Scratch = p.session.appendEncoded(p.local.Scratch[:0])
			c.Put(state.SessionSection, p.local.Scratch)
		}
	}

	if d&dirtyViews != 0 {
		p.putViewsSection(c)
	}
	if d&dirtyOpenCalls != 0 && p.session != nil {
		p.putOpenCallsSection(c)
	}
}

// putAllSections adds the player's whole state to a change, for a copy that has nothing of it.
func (p *Entity) putAllSections(c *state.Change) {
	p.putSectionsExceptHistory(c)
	p.putHistorySections(c)
}

// putHistorySections adds the cached replies and the own stream to a change.
func (p *Entity) putHistorySections(c *state.Change) {
	if p.session != nil {
		c.Grow(int(p.session.replies.usedBytes()))
		for _, a := range p.session.replies.all() {
			p.putReplySection(c, a)
		}
	}
	p.ownStream.Record(c)
}

func (p *Entity) putSectionsExceptHistory(c *state.Change) {
	p.putDirtySections(c, dirtySession|dirtyOpenCalls)
	p.Record(c)
	if p.hasLoggedIn {
		c.Put(state.LoggedInSection, loggedInMark)
	}
	if p.account.HasState() {
		p.account.Record(c)
	}
	if p.session != nil && len(p.session.views) > 0 {
		p.putViewsSection(c)
	}
	if p.session != nil {
		p.session.closedRooms.record(c)
		p.putRefWatermarksSection(c)
	}

	for _, pt := range p.parts {
		pt.Record(c)
		recordBinding(c, pt)
	}

	p.local.Recorder.Record(c, &p.contributions)
}

// hasStateToReplicate reports whether there is state that the copy should have.
func (p *Entity) hasStateToReplicate() bool {
	return p.hasSessionOrWork() || p.hasLastingState() || p.hasLoggedIn
}

// Snapshot implements shard.Entity: it returns the whole state, for the entity that replaces this one after a panic.
// It returns false if there is no state.
func (p *Entity) Snapshot(c *state.Change) bool {
	if !p.hasStateToReplicate() {
		return false
	}
	p.returnOpenCallsToClients()
	p.putAllSections(c)
	p.RecordReplacement(c)
	return true
}

// SnapshotCommitted implements shard.Entity: it returns the state that the copies of the player have.
func (p *Entity) SnapshotCommitted(c *state.Change) bool {
	p.putAllSections(c)
	return true
}

// appendEncoded encodes the session without its replies.
func (s *session) appendEncoded(b []byte) []byte {
	b = wire.AppendStr(b, s.id)
	b = wire.AppendStr(b, s.node.Name)
	b = wire.AppendUint(b, s.node.Boot)
	b = wire.AppendUint(b, s.conn)
	b = wire.AppendBool(b, s.isText)
	b = wire.AppendStr(b, s.role)
	b = wire.AppendUint(b, s.startOffset)
	b = wire.AppendUint(b, s.highestLostRef)
	b = wire.AppendUint(b, s.attempt)
	b = appendTopics(b, append(slices.Clip(s.topics), s.rejoining...)) // the next owner finds out which rooms have lost the member
	if s.conn == 0 {
		b = wire.AppendInt(b, s.disconnectedAtMS)
	}

	// Each of the remaining values is omitted if it and all later ones are zero.
	isDisplaced := s.isDisplaced && s.conn == 0
	needsPlays := s.lastPlays.hasReplicatedState()
	needsLostConn := s.lostConn != 0 || len(s.matches) > 0
	needsOpenedAt := s.openedAtMS != 0 || needsPlays || needsLostConn
	needsDisplaced := isDisplaced || needsOpenedAt
	needsClaims := s.identity.Claims != "" || needsDisplaced
	needsSpectating := len(s.spectating) > 0 || needsClaims
	needsIdentity := s.identity != (part.Identity{}) || needsSpectating
	if s.historyTerm != 0 || needsIdentity {
		b = wire.AppendUint(b, s.historyTerm)
	}
	if needsIdentity {
		b = appendIdentity(b, &s.identity)
	}
	if needsSpectating {
		b = appendTopics(b, s.spectating)
	}
	if needsClaims {
		b = wire.AppendStr(b, s.identity.Claims)
	}
	if needsDisplaced {
		b = wire.AppendBool(b, isDisplaced)
	}
	if needsOpenedAt {
		b = wire.AppendInt(b, s.openedAtMS)
	}
	if needsPlays {
		b = s.lastPlays.appendEncoded(b)
	}
	if needsLostConn { // in an array, because 0.5.0 would take a number for a detach point
		b = wire.AppendUint(wire.AppendArray(b, 1), s.lostConn)
	}
	if len(s.matches) > 0 {
		b = appendTopics(b, s.matches)
	}
	return b
}

func appendTopics(b []byte, topics []string) []byte {
	b = wire.AppendArray(b, len(topics))
	for _, topic := range topics {
		b = wire.AppendStr(b, topic)
	}
	return b
}

// parseSession reads what appendEncoded has written. detachPoint is nil unless 0.5.0 has added one; see stream.ReadDetachPoint.
func parseSession(b []byte) (s *session, detachPoint *uint64, good bool) {
	c := wire.NewCursor(b)
	s = &session{}
	good = true
	text := func() string {
		v, ok := c.Text()
		good = good && ok
		return string(v)
	}

	number := func() uint64 {
		v, ok := c.Uint()
		good = good && ok
		return v
	}

	s.id = text()
	s.node.Name = text()
	s.node.Boot = number()
	s.conn = number()
	isText, ok := c.Bool()
	good = good && ok
	s.isText = isText
	s.role = text()
	s.startOffset = number()
	s.highestLostRef = number()
	s.attempt = number()

	n, ok := c.Array()
	if !ok || !good || n > len(b) { // not maxTopics: another version may have allowed more
		return nil, nil, false
	}
	for range n {
		s.topics = append(s.topics, text())
	}

	if s.conn == 0 {
		s.disconnectedAtMS, _ = c.Int()
	}
	s.historyTerm, _ = c.Uint()
	s.identity = readIdentity(&c)
	for left, _ := c.Array(); left > 0 && good; left-- {
		s.spectating = append(s.spectating, text())
	}
	claims, _ := c.Text()
	s.identity.Claims = string(claims)
	s.isDisplaced, _ = c.Bool()
	s.openedAtMS, _ = c.Int()
	if firstReused, isPresent := stream.ReadDetachPoint(&c); isPresent {
		detachPoint = new(firstReused)
	}
	s.lastPlays = readLastPlays(&c)
	if _, isPresent := c.Array(); isPresent {
		s.lostConn, _ = c.Uint()
	}
	for left, _ := c.Array(); left > 0 && good; left-- {
		s.matches = append(s.matches, text())
	}
	return s, detachPoint, good && len(s.id) >= 6 && !slices.Contains(s.topics, "")
}

// HasSession reports whether a player's state has a session. That session must expire on time, even if its client never reconnects.
func HasSession(s state.Sections) bool { return s[state.SessionSection] != nil }
