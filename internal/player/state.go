package player

import (
	"slices"
	"strconv"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/state"
	"gamed/protocol"
)

// dirt tells which sections a message changed, as far as they are not recorded at once.
type dirt uint8

const (
	dirtySession dirt = 1 << iota
	dirtyState        // the message did something that must not be done twice, so its answer must be recorded too
	dirtyLeaves
	dirtyOpen
)

// The sections of a player's state.
const (
	sessionSection = "s"  // see session.append
	refsSection    = "k"  // the highest ref and the highest dropped one, then the refs that are never stale
	answerSection  = "a/" // + ref: order, fingerprint of the call, the REPLY frame
	openSection    = "w"  // refs of open calls that have changed something
	noticeSection  = "n/" // + topic: the number of the room's last notice
	leavesSection  = "l"  // a list of storedLeave
	tallySection   = "y/" // + topic + NUL + round: what was added
)

// storedLeave is a leave that its room has not confirmed.
type storedLeave struct {
	Topic   string `msgpack:"topic"`
	Session string `msgpack:"session"`
}

func answerName(ref uint64) string { return answerSection + strconv.FormatUint(ref, 10) }

// recordAnswer adds the kept answer at at to the message's change.
func (p *Entity) recordAnswer(at uint32) {
	p.forgetAnswers()
	a := &p.session.answers
	kept := a.at(at)
	p.putAnswer(&p.local.Change, kept)
	if a.dropped > 0 || a.highest > kept.ref { // otherwise the refs follow from the answers, and the store has one section less to write
		p.recordRefs(&p.local.Change)
	}
}

func (p *Entity) putAnswer(c *state.Change, a answer) {
	p.local.Scratch = append(protocol.AppendUint(protocol.AppendUint(p.local.Scratch[:0], a.order), a.sum), a.frame...)
	c.Put(answerName(a.ref), p.local.Scratch)
}

// forgetAnswers deletes dropped answers from the copy.
func (p *Entity) forgetAnswers() {
	a := &p.session.answers
	for _, ref := range a.forget {
		p.local.Change.Delete(answerName(ref))
	}
	a.forget = a.forget[:0]
}

func (p *Entity) recordRefs(c *state.Change) {
	a := &p.session.answers
	p.local.Scratch = p.appendOldRefs(protocol.AppendUint(protocol.AppendUint(p.local.Scratch[:0], a.highest), a.dropped))
	c.Put(refsSection, p.local.Scratch)
}

// appendOldRefs appends the refs up to answers.dropped that are not stale, because the client has no final answer to them.
func (p *Entity) appendOldRefs(b []byte) []byte {
	a := &p.session.answers
	for _, ref := range a.retry {
		if ref <= a.dropped {
			b = protocol.AppendUint(b, ref)
		}
	}

	for _, o := range p.session.open {
		if o.ref <= a.dropped {
			b = protocol.AppendUint(b, o.ref)
		}
	}
	return b
}

func (p *Entity) recordOpen(c *state.Change, all bool) {
	b := p.local.Scratch[:0]
	for _, o := range p.session.open {
		if (all || o.saved) && o.state == "" {
			b = protocol.AppendUint(b, o.ref)
		}
	}
	p.local.Scratch = b
	c.Put(openSection, b)
}

// endAnswers deletes the answers of a session that ended from the copy.
func (p *Entity) endAnswers(s *session) {
	c := &p.local.Change
	for _, a := range s.answers.all() {
		c.Delete(answerName(a.ref))
	}
	for _, ref := range s.answers.forget {
		c.Delete(answerName(ref))
	}
	c.Delete(refsSection)
	c.Delete(openSection)
}

func (p *Entity) recordNoticed(pt *entity.Part) {
	p.local.Scratch = protocol.AppendUint(p.local.Scratch[:0], pt.Noticed)
	p.local.Change.Put(noticeSection+pt.Topic, p.local.Scratch)
}

// record adds the dirty sections to a change.
func (p *Entity) record(c *state.Change, d dirt) {
	if d&dirtySession != 0 {
		if p.session == nil {
			c.Delete(sessionSection)
		} else {
			p.local.Scratch = p.session.append(p.local.Scratch[:0])
			c.Put(sessionSection, p.local.Scratch)
		}
	}

	if d&dirtyOpen != 0 && p.session != nil {
		p.recordOpen(c, false)
	}

	if d&dirtyLeaves != 0 {
		p.local.Scratch = p.local.Scratch[:0]
		p.EachCall(func(call *entity.Call, _ bool) {
			if errand, ok := call.Errand.(*leaving); ok {
				p.local.Scratch = envelope.AppendItem(p.local.Scratch, &storedLeave{call.Topic, errand.session})
			}
		})
		c.Put(leavesSection, p.local.Scratch)
	}
}

// whole adds the player's whole state to a change, for a copy that has nothing of it.
func (p *Entity) whole(c *state.Change) {
	p.record(c, dirtySession|dirtyOpen|dirtyLeaves)
	p.Record(c)
	if p.session != nil {
		p.recordRefs(c)
		c.Grow(int(p.session.answers.used()))
		for _, a := range p.session.answers.all() {
			p.putAnswer(c, a)
		}
	}

	for _, pt := range p.parts {
		pt.Record(c)
		if pt.Noticed > 0 {
			p.local.Scratch = protocol.AppendUint(p.local.Scratch[:0], pt.Noticed)
			c.Put(noticeSection+pt.Topic, p.local.Scratch)
		}
	}

	p.own.Record(c)
	for _, g := range p.given {
		c.Put(g.section(), p.appendGave(g))
	}
}

// kept reports whether there is state that the copy should have.
func (p *Entity) kept() bool { return p.active() || p.hasParts() }

// Whole implements shard.Entity: it returns the whole state, for the entity that replaces this one after a panic.
// That includes the open calls, which the copies do not need. It returns false if there is no state.
func (p *Entity) Whole(c *state.Change) bool {
	if !p.kept() {
		return false
	}
	p.handBack()
	p.whole(c)
	if p.session != nil {
		p.recordOpen(c, true)
	}
	p.RecordReplacement(c)
	return true
}

// Committed implements shard.Entity: it returns the state that the copies of the player have.
func (p *Entity) Committed(c *state.Change) bool {
	p.whole(c)
	return true
}

// append encodes the session without its answers.
func (s *session) append(b []byte) []byte {
	b = protocol.AppendStr(b, s.id)
	b = protocol.AppendStr(b, s.node.Name)
	b = protocol.AppendUint(b, s.node.Boot)
	b = protocol.AppendUint(b, s.conn)
	b = protocol.AppendBool(b, s.text)
	b = protocol.AppendStr(b, s.role)
	b = protocol.AppendUint(b, s.began)
	b = protocol.AppendUint(b, s.lost)
	b = protocol.AppendUint(b, s.attempt)
	b = protocol.AppendArray(b, len(s.topics))
	for _, t := range s.topics {
		b = protocol.AppendStr(b, t)
	}
	if s.conn == 0 {
		b = protocol.AppendInt(b, s.dropped)
	}
	return b
}

func parseSession(b []byte) (*session, bool) {
	c := protocol.NewCursor(b)
	s := &session{}
	good := true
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
	s.text = isText
	s.role = text()
	s.began = number()
	s.lost = number()
	s.attempt = number()

	n, ok := c.Array()
	if !ok || !good || n > len(b) { // not maxTopics: another version may have allowed more
		return nil, false
	}
	for range n {
		s.topics = append(s.topics, text())
	}

	s.dropped, _ = c.Int() // a session with a socket has none
	return s, good && len(s.id) >= 6 && !slices.Contains(s.topics, "")
}

// HasSession reports whether a player's state has a session, or one whose rooms do not know yet that it has ended. It must end in time,
// also if its client never comes back.
func HasSession(s state.Sections) bool { return s[sessionSection] != nil || len(s[leavesSection]) > 0 }
