package replica

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// copyState is what a copy or a filling node knows, in addition to the records.
type copyState struct {
	round   uint64              // round of the owner's last check; 0: no check has come
	taken   uint64              // number of the last message of the round that was applied
	awaited map[string]struct{} // entities whose state differs from the owner's: their changes are ignored until the whole state has come
	growing *growingState
	gap     bool // a message is missing, and the owner was told so

	releasing time.Time // since when the workers should release the entities of this partition; zero: they have
	offered   time.Time // for a spare state: when the owner was last asked whether it may be deleted
}

// growingState is a large state of which only some pieces have come.
type growingState struct {
	key       string
	term, seq uint64
	sections  state.Sections
	size      int
	changed   int64
}

// Receive handles a message of kind Replicate, Confirm or Sync from another node. e is needed only during the call.
func (ps *Partitions) Receive(from envelope.NodeID, e *envelope.Envelope) {
	if int(e.Part) >= shard.Partitions {
		return
	}
	p := &ps.parts[e.Part]
	p.mu.Lock()
	defer p.mu.Unlock()
	switch e.Kind {
	case envelope.Replicate:
		ps.replicate(p, from, e)
	case envelope.Sync:
		ps.sync(p, from, e)
	case envelope.Confirm:
		if f := p.follower(from, e); f != nil {
			ps.confirm(p, e.Part, f, e.Ref)
		}
	}
}

// sync handles a message of kind Sync from another node.
func (ps *Partitions) sync(p *partition, from envelope.NodeID, e *envelope.Envelope) {
	t := ps.table.Load()
	switch e.Event {
	case syncCheck:
		ps.check(p, t, from, e)
	case syncSpare: // the other node has a spare state: it may go, when the owner and its copies have everything
		if owner, _ := t.OwnerOf(e.Part); owner == ps.opt.Self && p.is(shard.Owner) && e.Term == p.term && p.isCopied(t) {
			_ = ps.opt.Send(from, &envelope.Envelope{Kind: envelope.Sync, Event: syncDrop, Part: e.Part, Term: e.Term}) // if lost, the other node asks again
		}
	case syncDrop:
		if owner, _ := t.OwnerOf(e.Part); owner == from && e.Term == t.PartTerm[e.Part] && p.is(shard.Nothing) && p.copy.releasing.IsZero() {
			p.spare, p.records, p.copy = false, nil, copyState{}
		}
	case syncWants, syncGap, syncReady:
		f := p.follower(from, e)
		switch {
		case f == nil:
		case e.Event == syncWants:
			ps.wants(p, e.Part, f, e)
		case e.Event == syncReady:
			ps.ask(p, e.Part, f)
		default:
			f.progress, f.at = lost, ps.opt.Now()
		}
	}
}

// isCopied reports whether another node has confirmed the owner's state, or no node is left that could.
func (p *partition) isCopied(t *shard.Table) bool {
	return t.Settled && len(p.owner.followers) == 0 || slices.ContainsFunc(p.owner.followers, func(f *follower) bool { return f.has(p.last) > 0 })
}

// follower returns the follower that a message of the current round came from, or nil.
func (p *partition) follower(from envelope.NodeID, e *envelope.Envelope) *follower {
	if p.owner == nil || e.Term != p.term {
		return nil
	}
	for _, f := range p.owner.followers {
		if f.node == from && f.round == e.Conn {
			return f
		}
	}
	return nil
}

// mayTell reports whether this node should accept the state of a partition from another node. The table must name that node as the owner,
// with the term of the message, and this node as a copy or as filling. This is rule 2.
func (ps *Partitions) mayTell(p *partition, t *shard.Table, from envelope.NodeID, e *envelope.Envelope) bool {
	owner, _ := t.OwnerOf(e.Part)
	role := shard.Role(p.role.Load())
	return owner == from && e.Term == t.PartTerm[e.Part] && (role == shard.Copy || role == shard.Filling)
}

// check compares the entities here with those of the owner. It asks the owner for the states that differ.
//
// A filling node waits for the table that began the filling. An older table that is still on its way may cancel an earlier filling. The
// node would then delete the states that it has just confirmed.
func (ps *Partitions) check(p *partition, t *shard.Table, from envelope.NodeID, e *envelope.Envelope) {
	if !ps.mayTell(p, t, from, e) || t.Term < e.Ref || !p.copy.releasing.IsZero() {
		if p.early == nil || e.Term >= p.early.term {
			p.early = &early{from, e.Term, e.Conn}
		}
		return
	}
	there := make(map[string]struct{}, len(p.records))
	awaited := map[string]struct{}{}
	var wants []byte
	for c := protocol.NewCursor(e.Payload); len(c.Rest()) > 0; {
		name, ok1 := c.Text()
		term, ok2 := c.Uint()
		seq, ok3 := c.Uint()
		if !ok1 || !ok2 || !ok3 {
			return
		}
		key := string(name)
		there[key] = struct{}{}
		if r := p.records[key]; r == nil || r.term == 0 || r.term != term || r.seq != seq || r.phase != resting {
			awaited[key] = struct{}{}
			wants = protocol.AppendStr(wants, key)
		}
	}
	for key := range p.records { // otherwise a state that was deleted would come back after the next crash
		if _, ok := there[key]; !ok {
			delete(p.records, key)
		}
	}
	if p.records == nil {
		p.records = map[string]*Record{}
	}
	p.spare = false // the owner has everything, so this state is no longer a spare one
	p.term, p.last = e.Term, e.Offset
	p.copy = copyState{round: e.Conn, awaited: awaited}
	_ = ps.opt.Send(from, &envelope.Envelope{Kind: envelope.Sync, Event: syncWants, Part: e.Part, Term: e.Term, Conn: e.Conn, Payload: wants}) // if lost, the owner asks again
}

// replicate handles a change, a whole state or a piece of a whole state from the owner.
func (ps *Partitions) replicate(p *partition, from envelope.NodeID, e *envelope.Envelope) {
	c := &p.copy
	if !ps.mayTell(p, ps.table.Load(), from, e) || e.Term != p.term || c.round == 0 || e.Conn != c.round || e.Ref <= c.taken || shard.PartitionOf(e.Key) != e.Part {
		return
	}
	if e.Ref != c.taken+1 || !p.take(e, ps.now.Load()) {
		if !c.gap {
			c.gap = true
			_ = ps.opt.Send(from, &envelope.Envelope{Kind: envelope.Sync, Event: syncGap, Part: e.Part, Term: e.Term, Conn: e.Conn}) // if lost, the owner notices the silence
		}
		return
	}
	c.taken = e.Ref
	p.last = max(p.last, e.Offset)
	_ = ps.opt.Send(from, &envelope.Envelope{Kind: envelope.Confirm, Part: e.Part, Term: e.Term, Conn: e.Conn, Ref: e.Ref}) // if lost, the owner asks again
}

// take applies a message to the records. It returns false when the message is damaged or the state would become too large.
func (p *partition) take(e *envelope.Envelope, now int64) bool {
	c := &p.copy
	switch _, awaited := c.awaited[e.Key]; {
	case e.Flags&envelope.FlagWhole != 0:
		g := &growingState{key: strings.Clone(e.Key), term: e.Node.Boot, seq: e.Offset, changed: now - int64(e.TTL), sections: state.Sections{}}
		return p.grow(g, e)
	case e.Flags&envelope.FlagDropped != 0:
		delete(p.records, e.Key)
		delete(c.awaited, e.Key)
		if c.growing != nil && c.growing.key == e.Key {
			c.growing = nil
		}
		return true
	case c.growing != nil && c.growing.key == e.Key:
		return p.grow(c.growing, e)
	case awaited: // ignored, because the whole state follows
		return true
	}
	r := p.records[e.Key]
	if r == nil {
		r = &Record{sections: state.Sections{}}
		p.records[strings.Clone(e.Key)] = r
	}
	if _, err := r.sections.Grow(e.Payload); err != nil {
		return false
	}
	r.term, r.seq, r.changed = e.Term, e.Offset, now
	return true
}

// grow adds a piece to a whole state. When the last piece has come, that state replaces the present one.
func (p *partition) grow(g *growingState, e *envelope.Envelope) bool {
	n, err := g.sections.Adopt(bytes.Clone(e.Payload))
	if g.size += n; err != nil || g.size > maxWhole {
		return false
	}
	if e.Flags&envelope.FlagMore != 0 {
		p.copy.growing = g
		return true
	}
	p.copy.growing = nil
	p.records[g.key] = &Record{term: g.term, seq: g.seq, changed: g.changed, sections: g.sections}
	delete(p.copy.awaited, g.key)
	return true
}

// early is a check that came before its table, or while the workers still had the partition's entities.
type early struct {
	from        envelope.NodeID
	term, round uint64
}

// askForCheck tells the owner when an early check can be answered. Otherwise players would wait for the owner's timeout in every move.
func (ps *Partitions) askForCheck(p *partition, part uint16) {
	x := p.early
	if x == nil || !p.copy.releasing.IsZero() {
		return
	}
	e := envelope.Envelope{Kind: envelope.Sync, Event: syncReady, Part: part, Term: x.term, Conn: x.round}
	if ps.mayTell(p, ps.table.Load(), x.from, &e) {
		p.early = nil
		_ = ps.opt.Send(x.from, &e) // if lost, the owner asks again
	}
}
