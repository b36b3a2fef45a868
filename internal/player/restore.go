package player

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/entity/deliver"
	"gamed/internal/entity/part"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// Restore implements shard.Entity: the player continues on this node, from a copy, from the store, or from the entity that it replaces.
func (p *Entity) Restore(w *shard.Worker, sections state.Sections) {
	p.isRestored = true
	p.start()
	now := w.Now()
	p.q = actor.ParseQuarantine(sections[actor.QuarantineSection], now)
	if p.q.Left(now) > 0 {
		p.d.Banned(p.key, p.q.Until())
	}
	p.own.Load(sections)
	p.restoreSession(now, sections)
	p.restoreParts(sections)
	p.timers = actor.ParseTimers(sections[timersSection], now, p.d.Clock)
	for name, b := range sections {
		if key, ok := strings.CutPrefix(name, tallySection); ok {
			p.restoreTally(now, key, b)
		}
	}
	slices.SortFunc(p.given, func(a, b *gave) int { return int(a.order) - int(b.order) })
	p.restoreCalls(now, sections[callsSection], sections[movedSection])
	for _, k := range tasks.Parse(sections[tasks.Section]) {
		p.startTask(w, &pending{topic: k.Topic, tag: k.Tag, task: k.Name}, k.Arg)
	}
	p.restoreMonitors(now, sections)
	var bad int
	if p.post, bad = deliver.Load(now, sections); bad > 0 {
		p.d.Log.Error("messages of Deliver from the copy are damaged and lost", "key", p.key, "sections", bad)
	}
	p.o.Restored(p.d.Replica, now, p.key, sections, p.whole)
	if p.s != nil && p.s.conn != 0 { // if the socket has ended, its gateway says so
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
		p.d.Log.Error("a session from the copy is damaged and lost", "key", p.key)
		return
	}
	p.s, s.since = s, now
	p.d.Metrics.sessions.Add(1)
	if s.conn == 0 {
		s.expires = now.Add(p.d.SessionTTL)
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
			p.d.Log.Error("an answer from the copy is damaged and lost", "key", p.key, "ref", ref)
			continue
		}
		kept = append(kept, answer{ref: n, order: order, sum: sum, frame: c.Rest()})
	}
	a := &s.answers
	if refs := numbers(sections[refsSection]); len(refs) >= 2 {
		a.highest, a.dropped, a.retry = refs[0], refs[1], refs[2:]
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

func (p *Entity) restoreParts(sections state.Sections) {
	for name, snap := range sections {
		topic, ok := strings.CutPrefix(name, partSection)
		if !ok {
			continue
		}
		pt, _, fail := p.target([]byte(topic))
		if pt == nil {
			if fail == nil {
				fail = &noPart
			}
			p.d.Log.Error("state of a part that no game has", "key", p.key, "topic", topic, "err", fail.Text)
			// The next save must not erase the state: an operator may bring the game back.
			g := &part.Game{Player: func(string) part.Player { return state.Unreadable(nil) }}
			p.addPart(&topicPart{topic: topic, game: g, impl: state.Unreadable(snap), snapshot: snap, kept: true})
			continue
		}
		var err error
		if pt.impl, err = state.Restore(pt.impl, snap); err != nil {
			p.d.Log.Error("state from the copy cannot be restored", "key", p.key, "topic", topic, "err", err)
		}
		pt.snapshot, pt.kept = snap, true
	}
	if p.s == nil {
		return
	}
	for _, topic := range p.s.topics { // also parts without state of their own
		if pt := p.partOf(topic); pt != nil {
			pt.noticed = number(sections[noticeSection+topic])
		}
		p.index(topic)
	}
}

// restoreCalls loads the calls that waited for an answer. After a replacement on this worker the answers still come. After a change of
// owner they may be lost, so the calls fail at once. Rooms are told again which sessions left them.
func (p *Entity) restoreCalls(now time.Time, b, moved []byte) {
	open := parseMoved(moved)
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		topic, ok1 := c.Text()
		tag, ok2 := c.Text()
		left, ok3 := c.Text()
		if !ok1 || !ok2 || !ok3 {
			p.d.Log.Error("calls from the copy are damaged and lost", "key", p.key)
			return
		}
		call := &pending{topic: string(topic), tag: string(tag), left: string(left)}
		i := slices.IndexFunc(open, func(o *pending) bool { return o.topic == call.topic && o.tag == call.tag && o.left == call.left })
		if i >= 0 && p.calls.Resume(open[i].ref, open[i], now.Add(part.CallTimeout)) {
			open = slices.Delete(open, i, i+1)
			continue
		}
		p.again = append(p.again, later{now, call})
	}
}

// Rebase implements shard.Entity: the table has changed. A socket on a node that is not alive is gone, and the session waits for its
// client. Calls to such nodes fail now, because their answers will not come.
func (p *Entity) Rebase(w *shard.Worker, alive func(envelope.NodeID) bool) {
	p.start()
	if s := p.s; s != nil && s.conn != 0 && !alive(s.node) {
		p.cut(w)
	}
	p.abandonCalls(w, alive)
	p.mon.Rebase(&p.l.change, p.d.Replica.Router.Table())
	p.post.Rebase()
	p.finish(w)
}

// Moved implements shard.Entity: another entity continues from this one's state, on this node or on a new owner.
func (p *Entity) Moved(w *shard.Worker) {
	if p.calls.Len() > 0 {
		p.d.Tasks.Cancel(p.key)
	}
	if p.s != nil {
		for _, t := range p.s.topics {
			p.unindex(t)
		}
		p.d.Metrics.sessions.Add(-1)
	}
	for _, g := range p.given {
		delete(p.l.unsafe, p)
		p.l.Tallies.Remove(w.Now(), g.topic, g.round, g.sum[:part.TallySlots], p.Name())
	}
}
