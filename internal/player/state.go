package player

import (
	"slices"
	"strconv"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/entity/tasks"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// dirt tells which sections a message changed, as far as they are not recorded at once.
type dirt uint8

const (
	dirtySession dirt = 1 << iota
	dirtyState        // the message did something that must not be done twice, so its answer must be recorded too
	dirtyTimers
	dirtyCalls
	dirtyOpen
	dirtyTasks
)

// The sections of a player's state.
const (
	sessionSection = "s"  // see session.append
	refsSection    = "k"  // the highest ref and the highest dropped one, then the refs that are never stale
	answerSection  = "a/" // + ref: order, fingerprint of the call, the REPLY frame
	openSection    = "w"  // refs of open calls that have changed something
	partSection    = "p/" // + topic: a part's snapshot
	noticeSection  = "n/" // + topic: the number of the room's last notice
	offsetSection  = stream.OffsetSection
	pushSection    = stream.PushSection
	timersSection  = actor.TimersSection
	callsSection   = "q"  // calls that wait for an answer: topic, tag, and the session that left, if any
	movedSection   = "q/" // only for a replacement on the same worker: those calls that may still be answered, see appendMoved
	tallySection   = "y/" // + topic + NUL + round: what was added
)

func answerName(ref uint64) string { return answerSection + strconv.FormatUint(ref, 10) }

// recordAnswer adds the kept answer at at to the message's change.
func (p *Entity) recordAnswer(at uint32) {
	p.forgetAnswers()
	p.putAnswer(&p.l.change, p.s.answers.at(at))
	p.recordRefs(&p.l.change)
}

func (p *Entity) putAnswer(c *state.Change, a answer) {
	p.l.scratch = append(protocol.AppendUint(protocol.AppendUint(p.l.scratch[:0], a.order), a.sum), a.frame...)
	c.Put(answerName(a.ref), p.l.scratch)
}

// forgetAnswers deletes dropped answers from the copy.
func (p *Entity) forgetAnswers() {
	a := &p.s.answers
	for _, ref := range a.forget {
		p.l.change.Delete(answerName(ref))
	}
	a.forget = a.forget[:0]
}

func (p *Entity) recordRefs(c *state.Change) {
	a := &p.s.answers
	p.l.scratch = p.appendOldRefs(protocol.AppendUint(protocol.AppendUint(p.l.scratch[:0], a.highest), a.dropped))
	c.Put(refsSection, p.l.scratch)
}

// appendOldRefs appends the refs up to answers.dropped that are not stale, because the client has no final answer to them.
func (p *Entity) appendOldRefs(b []byte) []byte {
	a := &p.s.answers
	for _, ref := range a.retry {
		if ref <= a.dropped {
			b = protocol.AppendUint(b, ref)
		}
	}
	for _, o := range p.s.open {
		if o.ref <= a.dropped {
			b = protocol.AppendUint(b, o.ref)
		}
	}
	return b
}

func (p *Entity) recordOpen(c *state.Change, all bool) {
	b := p.l.scratch[:0]
	for _, o := range p.s.open {
		if (all || o.saved) && o.state == "" {
			b = protocol.AppendUint(b, o.ref)
		}
	}
	p.l.scratch = b
	c.Put(openSection, b)
}

// endAnswers deletes the answers of a session that ended from the copy.
func (p *Entity) endAnswers(s *session) {
	c := &p.l.change
	for _, a := range s.answers.all() {
		c.Delete(answerName(a.ref))
	}
	for _, ref := range s.answers.forget {
		c.Delete(answerName(ref))
	}
	c.Delete(refsSection)
	c.Delete(openSection)
}

func (p *Entity) recordNoticed(pt *topicPart) {
	p.l.scratch = protocol.AppendUint(p.l.scratch[:0], pt.noticed)
	p.l.change.Put(noticeSection+pt.topic, p.l.scratch)
}

// record adds the dirty sections to a change.
func (p *Entity) record(c *state.Change, d dirt) {
	if d&dirtySession != 0 {
		if p.s == nil {
			c.Delete(sessionSection)
		} else {
			p.l.scratch = p.s.append(p.l.scratch[:0])
			c.Put(sessionSection, p.l.scratch)
		}
	}
	if d&dirtyOpen != 0 && p.s != nil {
		p.recordOpen(c, false)
	}
	if d&dirtyTimers != 0 {
		p.l.scratch = p.timers.Append(p.l.scratch[:0], p.d.Clock)
		c.Put(timersSection, p.l.scratch)
	}
	if d&dirtyCalls != 0 {
		b := p.l.scratch[:0]
		add := func(call *pending) {
			if call.resume == nil && call.arg == nil {
				b = protocol.AppendStr(protocol.AppendStr(protocol.AppendStr(b, call.topic), call.tag), call.left)
			}
		}
		p.calls.Each(add)
		for i := range p.again {
			add(p.again[i].call)
		}
		p.l.scratch = b
		c.Put(callsSection, b)
	}
	if d&dirtyTasks != 0 {
		p.recordTasks(c)
	}
}

// recordTasks adds the tasks that the next owner starts again to a change.
func (p *Entity) recordTasks(c *state.Change) {
	b := p.l.scratch[:0]
	add := func(call *pending) {
		if call.arg != nil {
			b = (&tasks.Kept{Topic: call.topic, Tag: call.tag, Name: call.task, Arg: call.arg}).Append(b)
		}
	}
	p.calls.Each(add)
	for i := range p.again {
		add(p.again[i].call)
	}
	p.l.scratch = b
	c.Put(tasks.Section, b)
}

// whole adds the player's whole state to a change, for a copy that has nothing of it.
func (p *Entity) whole(c *state.Change) {
	p.record(c, dirtySession|dirtyTimers|dirtyCalls|dirtyOpen|dirtyTasks)
	p.o.Record(c)
	if p.s != nil {
		p.recordRefs(c)
		c.Grow(int(p.s.answers.used()))
		for _, a := range p.s.answers.all() {
			p.putAnswer(c, a)
		}
	}
	for _, pt := range p.parts {
		if pt.kept {
			c.Put(partSection+pt.topic, pt.snapshot)
		}
		if pt.noticed > 0 {
			p.l.scratch = protocol.AppendUint(p.l.scratch[:0], pt.noticed)
			c.Put(noticeSection+pt.topic, p.l.scratch)
		}
	}
	p.own.Record(c)
	p.mon.Record(c)
	p.post.Record(c)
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
	if p.s != nil {
		p.recordOpen(c, true)
	}
	if b := p.appendMoved(nil); len(b) > 0 {
		c.Put(movedSection, b)
	}
	p.mon.Move(c)
	if b := p.q.Append(nil, time.Now()); len(b) > 0 {
		c.Put(actor.QuarantineSection, b)
	}
	return true
}

// Committed returns the state that the copies of the player have, see shard.Committed.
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
	s.id, s.node.Name, s.node.Boot, s.conn = text(), text(), number(), number()
	isText, ok := c.Bool()
	good = good && ok
	s.text, s.role, s.began, s.lost, s.attempt = isText, text(), number(), number(), number()
	n, ok := c.Array()
	if !ok || !good || n > len(b) { // not maxTopics: another version may have allowed more
		return nil, false
	}
	for range n {
		s.topics = append(s.topics, text())
	}
	return s, good && len(s.id) >= 6 && !slices.Contains(s.topics, "")
}
