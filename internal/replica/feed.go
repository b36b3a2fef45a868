package replica

import (
	"slices"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// needsFood makes Feed look at a partition.
func (ps *Partitions) needsFood(part uint16) {
	ps.mu.Lock()
	ps.fed.Add(part)
	ps.mu.Unlock()
	ps.wakeUp()
}

func (ps *Partitions) wakeUp() { ps.opt.Wake() }

// FeedEvery is how often Feed must be called while it returns true.
const FeedEvery = 20 * time.Millisecond

// Feed sends whole states to the nodes that need them, and reports the nodes that have received everything. It sends only as much as the
// links can carry without delaying players' messages, and returns true if more is left. One goroutine at a time may call it.
func (ps *Partitions) Feed() (more bool) {
	ps.mu.Lock()
	fed, full, table := ps.fed, ps.full, ps.fullBy
	ps.fed, ps.full = shard.PartSet{}, shard.PartSet{}
	ps.mu.Unlock()
	if !full.Empty() {
		ps.opt.Filled(table, full)
	}
	if now := ps.opt.Now(); now.Sub(ps.refilled) >= FeedEvery {
		ps.refilled, ps.budget = now, feedAtOnce
	}
	var hungry shard.PartSet
	for part := range uint16(shard.Partitions) {
		if !fed.Has(part) {
			continue
		}
		p := &ps.parts[part]
		p.mu.Lock()
		for i := 0; p.owner != nil && i < len(p.owner.followers); i++ {
			if ps.feed(p, part, p.owner.followers[i]) {
				hungry.Add(part)
			}
		}
		p.mu.Unlock()
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.fed.AddAll(&hungry)
	return !hungry.Empty()
}

// feed sends a follower the states that it needs next. It returns true when the follower needs more.
func (ps *Partitions) feed(p *partition, part uint16, f *follower) (hungry bool) {
	for f.progress == catching && (f.transfer != nil || len(f.todo) > 0) {
		if ps.budget <= 0 && !f.waits() || !ps.opt.Room(f.node) { // players wait for a copy, so only its link limits it
			return true
		}
		if f.transfer != nil {
			ps.budget -= ps.piece(p, part, f)
			continue
		}
		key := f.todo[len(f.todo)-1]
		r := p.records[key]
		switch _, missing := f.missing[key]; {
		case !missing: // it was sent or dropped meanwhile
		case r.phase == resting:
			c := r.sections.Change()
			ps.budget -= c.Len() + 64
			ps.give(p, part, f, key, r, c)
		case f.wanted >= maxWanted:
			return true // continues when a worker has answered
		default:
			f.wanted++
			ps.budget -= 512
			round := f.round
			ps.opt.Whole(key, func(whole *state.Change) { ps.given(part, f, round, key, whole) })
		}
		f.todo = f.todo[:len(f.todo)-1]
	}
	ps.caughtUp(p, part, f)
	return f.progress == catching
}

// given handles the state of an entity that runs here. It is called on the entity's worker.
func (ps *Partitions) given(part uint16, f *follower, round uint64, key string, whole *state.Change) {
	p := &ps.parts[part]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.owner == nil || !slices.Contains(p.owner.followers, f) || f.round != round || f.progress != catching {
		return
	}
	f.wanted--
	r := p.records[key]
	switch _, missing := f.missing[key]; {
	case !missing:
	case r.phase == resting || f.transfer != nil: // one large state at a time
		f.todo = append(f.todo, key)
	case whole == nil: // the entity ended in a panic and left no state
		ps.drop(p, part, key)
	default:
		ps.give(p, part, f, key, r, whole)
	}
	ps.needsFood(part)
}

// give sends a whole state in one message, or starts to send it in pieces.
func (ps *Partitions) give(p *partition, part uint16, f *follower, key string, r *Record, whole *state.Change) {
	delete(f.missing, key)
	t := &transfer{key: key, term: r.term, seq: r.seq, idle: time.Duration(ps.now.Load() - r.changed), cut: whole.Cut(pieceSize)}
	if whole.Len() <= pieceSize {
		ps.pieceOf(p, part, f, t)
		return
	}
	f.transfer = t
}

// piece sends the next piece of a large state. After the last piece it sends the changes made since the first one. It returns the number of
// bytes sent.
func (ps *Partitions) piece(p *partition, part uint16, f *follower) (sent int) {
	t := f.transfer
	sent, more := ps.pieceOf(p, part, f, t)
	if more || f.progress != catching {
		return sent
	}
	f.transfer = nil
	for _, l := range t.later {
		sent += len(l.payload)
		if !ps.tell(p, part, f, &envelope.Envelope{Key: t.key, Offset: l.seq, Payload: l.payload}) {
			break
		}
	}
	return sent
}

func (ps *Partitions) pieceOf(p *partition, part uint16, f *follower, t *transfer) (sent int, more bool) {
	b, more := t.cut.Next(nil)
	e := envelope.Envelope{Key: t.key, Offset: t.seq, Payload: b}
	if !t.begun {
		t.begun = true
		e.Flags, e.Node.Boot, e.TTL = envelope.FlagWhole, t.term, min(t.idle, time.Hour)
	}
	if more {
		e.Flags |= envelope.FlagMore
	}
	ps.tell(p, part, f, &e)
	return len(b), more
}
