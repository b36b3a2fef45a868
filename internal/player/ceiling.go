package player

import (
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/entity"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
)

// While the memory budget limits an address, each of its players has a ceiling. A player who reaches it first drops its history, which is
// the cached replies and pushes. If that is not enough, admission.checkCeiling rejects its calls. See docs/adr/0198.

const (
	ceilingSlack = 1 << 10 // bytes that a player may add if it was larger than budget.Allowance when the limit began

	// A short history has this many of the newest replies, and this many bytes of the newest pushes.
	shortHistoryReplies   = resend.MinCachedReplies
	shortHistoryPushBytes = 1 << 10
)

// ceiling is the limit of one player. It is not persisted: a new owner begins with the size that it finds.
type ceiling struct {
	bytes int // 0: the player's address is not limited

	// The bytes that the player has sent to rooms since the last census, and in the period before it. Rooms may keep them, and a census
	// is too slow for a burst of calls.
	sent, sentBefore int
}

// currentCeiling returns the player's ceiling, or nil if it has none. The first call under a limit sets it.
func (p *Entity) currentCeiling(now time.Time) *ceiling {
	s := p.session
	switch {
	case s == nil: // the ceiling stays, or else each new session would raise it
		return nil
	case entity.IsPrivileged(s.role) || !p.deps.Memory.Limits(s.identity.Network):
		if p.footprint != nil {
			p.footprint.ceiling = ceiling{}
		}
		return nil
	}

	c := &p.ensureFootprint().ceiling
	if c.bytes == 0 {
		c.bytes = max(budget.Allowance, p.heldBytes(now)+ceilingSlack)
	}
	return c
}

// isAboveCeiling reports whether the player has a ceiling, and would be above it with growth more bytes.
func (p *Entity) isAboveCeiling(now time.Time, growth int) bool {
	c := p.currentCeiling(now)
	return c != nil && p.heldBytes(now)+c.sent+c.sentBefore+growth > c.bytes
}

// staysAboveCeiling is isAboveCeiling after the player has dropped its history, if that was necessary.
func (p *Entity) staysAboveCeiling(now time.Time, growth int) bool {
	if !p.isAboveCeiling(now, growth) {
		return false
	}
	if !p.hasLongHistory() {
		return true
	}

	p.shortenHistory()
	return p.isAboveCeiling(now, growth)
}

// wouldJumpCeiling reports whether a call that has passed the gate would take the player far above its ceiling at once. Otherwise a
// thousand small players could each add a megabyte.
func (p *Entity) wouldJumpCeiling(now time.Time, growth int) bool {
	return growth > budget.SmallGrowth && p.staysAboveCeiling(now, growth)
}

// chargeSentBytes counts a call to a room towards the player's ceiling, until a census has seen what the room keeps of it. A join may
// create the room.
func (p *Entity) chargeSentBytes(topic, event string, payloadBytes int) {
	f := p.footprint
	if f == nil || f.ceiling.bytes == 0 {
		return
	}

	f.ceiling.sent += payloadBytes
	if event == joinEvent && !p.session.isMemberOf(topic) {
		f.ceiling.sent += touchBytes
	}
}

// ageSentBytes is called for each census.
func (p *Entity) ageSentBytes() {
	if f := p.footprint; f != nil {
		f.ceiling.sentBefore = f.ceiling.sent
		f.ceiling.sent = 0
	}
}

// hasLongHistory reports whether shortenHistory would drop anything. A client with a role keeps its history.
func (p *Entity) hasLongHistory() bool {
	s := p.session
	isLong := p.ownStream.Bytes() > shortHistoryPushBytes || s != nil && s.replies.count > shortHistoryReplies
	return isLong && (s == nil || !entity.IsPrivileged(s.role))
}

// HasHistoryToTrim reports whether the player must drop its history to save memory: it is above its ceiling, or a node is crowded and the
// history alone exceeds budget.Allowance. It also sets or clears the ceiling, so each census does that for quiet players.
func (p *Entity) HasHistoryToTrim(now time.Time) bool {
	mustTrim := p.isAboveCeiling(now, 0) || p.deps.Memory.IsCrowded() && p.historyBytes() > budget.Allowance
	return mustTrim && p.hasLongHistory()
}

// TrimHistory drops the older cached replies and pushes, between two messages.
func (p *Entity) TrimHistory(w *shard.Worker) {
	if p.hasLongHistory() {
		p.beginMessage()
		p.shortenHistory()
		p.finishMessage(w)
	}
}

func trimHistoryIfDue(p *Entity, w *shard.Worker) {
	memory := p.deps.Memory
	if (memory.IsLimiting() || memory.IsCrowded()) && p.hasLongHistory() && p.HasHistoryToTrim(w.Now()) {
		p.shortenHistory()
	}
}

// shortenHistory drops the older cached replies and pushes. A retry of such a call gets stale_ref, and is not executed again. A client that
// has missed such a push is told so when it resumes.
func (p *Entity) shortenHistory() {
	p.ownStream.Trim(&p.local.Change, shortHistoryPushBytes)
	if s := p.session; s != nil && s.replies.count > shortHistoryReplies {
		s.replies.keepNewest(shortHistoryReplies)
		p.deleteEvictedReplySections()
		s.replies.pendingDeletes = nil
		p.putRefWatermarksSection(&p.local.Change)
	}
}
