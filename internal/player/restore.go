package player

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// Restore implements shard.Entity: the player continues on this node, from a copy, from the store, or from the entity that it replaces.
func (p *Entity) Restore(w *shard.Worker, sections state.Sections) {
	p.isRestored = true
	p.start()
	now := w.Now()
	p.own.Load(sections)
	p.restoreSession(now, sections)
	p.restoreParts(sections)

	for name, b := range sections {
		if key, ok := strings.CutPrefix(name, tallySection); ok {
			p.restoreTally(now, key, b)
		}
	}

	slices.SortFunc(p.given, func(a, b *gave) int { return int(a.order) - int(b.order) })
	p.restoreLeaves(now, sections[leavesSection])
	p.Load(w, sections)
	if p.session != nil && p.session.conn != 0 { // if the socket has ended, its gateway says so
		p.askGateway(now)
	}
	p.finish(w)
}

// number reads a section that is one number; 0 if there is no such section.
func number(b []byte) uint64 {
	c := protocol.NewCursor(b)
	n, _ := c.Uint()
	return n
}

// numbers reads a section that is a list of numbers, up to the first damage.
func numbers(b []byte) (list []uint64) {
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		n, ok := c.Uint()
		if !ok {
			break
		}
		list = append(list, n)
	}
	return list
}

func (p *Entity) restoreSession(now time.Time, sections state.Sections) {
	b := sections[sessionSection]
	if b == nil {
		return
	}

	s, ok := parseSession(b)
	if !ok {
		p.deps.Log.Error("a session from the copy is damaged and lost", "key", p.Key)
		return
	}

	// answers to the last owner's calls may still come
	p.session = s
	s.since = now
	s.passes = uint8(now.UnixMilli())
	p.deps.Metrics.sessions.Add(1)

	if s.conn == 0 {
		s.expires = now.Add(p.timeLeft(now, s))
	}

	kept := make([]answer, 0, min(len(sections), keptAnswers))
	for name, b := range sections {
		ref, isAnswer := strings.CutPrefix(name, answerSection)
		if !isAnswer {
			continue
		}
		c := protocol.NewCursor(b)
		n, err := strconv.ParseUint(ref, 10, 64)
		order, ok := c.Uint()
		sum, okSum := c.Uint()
		if err != nil || !ok || !okSum || len(c.Rest()) < protocol.LengthSize {
			p.deps.Log.Error("an answer from the copy is damaged and lost", "key", p.Key, "ref", ref)
			continue
		}
		kept = append(kept, answer{ref: n, order: order, sum: sum, frame: c.Rest()})
	}

	a := &s.answers
	if refs := numbers(sections[refsSection]); len(refs) >= 2 {
		a.highest = refs[0]
		a.dropped = refs[1]
		a.retry = refs[2:]
	}

	a.restore(kept)
	if !s.text {
		a.normalize()
	}

	for _, ref := range numbers(sections[openSection]) {
		s.open = append(s.open, openCall{ref: ref, deadline: now.Add(callLimit), saved: true})
		a.begun(ref)
		a.forgetRetry(ref)
	}
}

// timeLeft returns how long a restored session without a socket still waits. A move does not start its time again. But the client could
// not resume while the player had no owner, so it gets at least a quarter of the time.
func (p *Entity) timeLeft(now time.Time, s *session) time.Duration {
	ttl := p.deps.SessionTTL
	if s.dropped == 0 {
		return ttl
	}
	away := p.deps.Clock.Of(now).Sub(time.UnixMilli(s.dropped))
	return max(ttl-max(away, 0), ttl/4)
}

func (p *Entity) restoreParts(sections state.Sections) {
	for name, snap := range sections {
		topic, ok := strings.CutPrefix(name, entity.PlayerSection)
		if !ok {
			continue
		}
		pt := p.PartOf(topic)
		if pt == nil {
			pt = entity.NewStandIn(topic, false)
			p.parts = append(p.parts, pt)
		}
		p.RestorePart(pt, snap)
	}

	if p.session == nil {
		return
	}

	for _, topic := range p.session.topics { // also parts without state of their own
		if pt := p.PartOf(topic); pt != nil {
			pt.Noticed = number(sections[noticeSection+topic])
		}
		p.index(topic)
	}
}

// restoreLeaves tells rooms again which sessions have left them.
func (p *Entity) restoreLeaves(now time.Time, b []byte) {
	leaves, err := envelope.Items[storedLeave](b)
	if err != nil {
		p.deps.Log.Error("leaves from the copy are damaged and lost", "key", p.Key, "err", err)
	}
	for _, l := range leaves {
		p.RetryAt(now, &entity.Call{Topic: l.Topic, Errand: &leaving{player: p, session: l.Session}})
	}
}

// Rebase implements shard.Entity: the table has changed. A socket on a node that is not alive is gone, and the session waits for its
// client. Calls to such nodes fail now, because their answers will not come.
func (p *Entity) Rebase(w *shard.Worker, alive func(envelope.NodeID) bool) (isAtRest bool) {
	p.start()
	if s := p.session; s != nil && s.conn != 0 && !alive(s.node) {
		s.parting = p.own.Part()
		p.cut(w)
	}
	if p.session != nil {
		p.passAgain(w)
	}

	p.TableChanged(w, alive)
	p.finish(w)
	return !p.HasWork() && (p.session == nil || len(p.session.open) == 0)
}

// Moved implements shard.Entity: another entity continues from this one's state, on this node or on a new owner.
func (p *Entity) Moved(w *shard.Worker) {
	p.Runtime.Moved(w)
	if p.session != nil {
		for _, t := range p.session.topics {
			p.unindex(t)
		}
		p.deps.Metrics.sessions.Add(-1)
	}

	for _, g := range p.given {
		delete(p.local.unsafe, p)
		p.local.Tallies.Remove(w.Now(), g.topic, g.round, g.Contribution)
	}
}
