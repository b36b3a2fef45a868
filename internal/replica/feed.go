package replica

import (
	"bytes"
	"time"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// FeedEvery is how often Feed must be called while it returns true.
const FeedEvery = 20 * time.Millisecond

const (
	pieceSize   = 64 << 10  // bytes in one piece of a whole state; a state that is not longer goes in one message
	maxChange   = 1 << 20   // bytes; instead of a longer change the whole state is sent, in pieces
	maxWanted   = 16        // states requested from workers or the store at one time, per follower
	feedAtOnce  = 512 << 10 // bytes of whole states sent per FeedEvery, to all filling nodes together
	maxTransfer = 4 << 20   // bytes of changes that may wait behind a large state; with more, the state is sent again instead
)

// transfer is a large state that is being sent in pieces. Changes made in the meantime follow it.
type transfer struct {
	next  update // the next piece, without its body
	cut   state.Cutter
	later []update
	bytes int // of their bodies
}

// spread sends an update of an entity to all followers. One that still waits for the entity's whole state gets the update as part of it.
func (p *partition) spread(u *update) {
	isTooLong := len(u.body) > maxChange
	for _, f := range p.owner.followers {
		_, isMissing := f.missing[u.key]
		switch t := f.transfer; {
		case isMissing:
		case isTooLong:
			p.sendLater(f, u.key)
		case t != nil && t.next.key == u.key:
			t.later = append(t.later, *u)
			t.later[len(t.later)-1].body = bytes.Clone(u.body)
			t.bytes += len(u.body)
			if t.bytes > maxTransfer {
				f.progress = lost
			}
		default:
			p.send(f, u)
		}
	}
}

// share gives the followers an entity that was read from the store, so that its changes can follow.
func (p *partition) share(r *Record, all *state.Change) {
	r.base = shared
	if len(p.owner.followers) > 0 {
		u := p.wholeUpdate(r)
		u.body = all.Append(nil)
		p.spread(&u)
	}
}

func (p *partition) wholeUpdate(r *Record) update {
	return update{action: whole, key: r.key, version: r.version, isDurable: p.stored.Before(r.durable),
		idle: time.Duration(p.all.now.Load() - r.changed)}
}

// sendLater notes that a follower needs the whole state of an entity.
func (p *partition) sendLater(f *follower, key string) {
	if f.missing == nil {
		f.missing = map[string]struct{}{}
	}
	f.missing[key] = struct{}{}
	f.todo = append(f.todo, key)
	if f.progress == following {
		f.progress = catching
		p.needsFood()
	}
}

// needsFood makes Feed look at the partition.
func (p *partition) needsFood() {
	p.all.mu.Lock()
	defer p.all.mu.Unlock()
	p.all.hungry.Add(p.number)
	p.all.opt.Wake()
}

// Feed sends whole states to the nodes that need them, and reports the nodes that have received everything. It sends only as much as the
// links can carry without delaying players' messages, and returns true if more is left. One goroutine at a time may call it.
func (ps *Partitions) Feed() (more bool) {
	ps.mu.Lock()
	hungry := ps.hungry
	filled := ps.filled
	table := ps.filledBy
	isReported := ps.isReported
	ps.hungry = shard.PartitionSet{}
	ps.isReported = true
	ps.mu.Unlock()

	if !isReported && table != 0 && ps.opt.Filled != nil {
		ps.opt.Filled(table, filled)
	}
	if now := ps.opt.Now(); now.Sub(ps.refilled) >= FeedEvery {
		ps.refilled = now
		ps.budget = feedAtOnce
	}
	if ps.opt.IsBusy != nil && ps.opt.IsBusy() {
		ps.budget = 0
	}

	var left shard.PartitionSet
	for part := range hungry.All {
		p := ps.lock(part)
		for i := 0; p.owner != nil && i < len(p.owner.followers); i++ {
			if p.feed(p.owner.followers[i]) {
				left.Add(part)
			}
		}
		p.mu.Unlock()
	}

	ps.mu.Lock()
	defer ps.mu.Unlock()

	ps.hungry.AddAll(&left)
	return !left.Empty()
}

// feed sends a follower the states that it needs next. It returns true when the follower needs more.
func (p *partition) feed(f *follower) (isHungry bool) {
	ps := p.all
	for f.progress == catching && (f.transfer != nil || len(f.todo) > 0) {
		isPaced := ps.budget <= 0 && f.standing == filling // players wait for a copy, so only its link limits it
		if isPaced || f.wanted >= maxWanted || !ps.opt.Room(f.node) {
			return true
		}
		if f.transfer != nil {
			ps.budget -= p.sendPiece(f)
			continue
		}
		key := f.todo[len(f.todo)-1]
		f.todo = f.todo[:len(f.todo)-1]
		if _, isMissing := f.missing[key]; isMissing {
			ps.budget -= p.supply(f, key)
		}
	}

	if f.progress == catching && f.listed != lastKey && f.page == noPage {
		p.list(f)
	}

	p.caughtUp(f)
	return f.progress == catching
}

// supply sends the state of an entity, or requests it from where it is. It returns about how many bytes that costs.
func (p *partition) supply(f *follower, key string) (cost int) {
	const guess = 512
	r := p.records[key]
	switch {
	case r == nil && p.all.opt.Store == store.InFiles:
		arrived := p.request(f, key)
		p.load(key, func(err error) { arrived(nil, err) })
	case r == nil:
		delete(f.missing, key)
		p.send(f, &update{action: evict, key: key})
	case r.phase == running:
		arrived := p.request(f, key)
		p.askWorker(r, func(all *state.Change) { arrived(all, nil) })
	default:
		all := r.whole()
		p.give(f, r, all)
		return all.Len() + 64
	}
	return guess
}

// request counts a state as requested. It returns the function to call when the state has come: from its worker, or into its record.
func (p *partition) request(f *follower, key string) (arrived func(all *state.Change, err error)) {
	id := f.id
	f.wanted++
	return func(all *state.Change, err error) {
		if p.follower(f.node, id) != f {
			return
		}

		f.wanted--
		_, isMissing := f.missing[key]
		switch {
		case !isMissing:
		case all != nil && f.transfer == nil:
			p.give(f, p.records[key], all)
		case p.mayMark(err) && f.transfer == nil && p.records[key] == nil:
			p.giveMark(f, key)
		case err == nil || p.mayMark(err):
			f.todo = append(f.todo, key)
		default:
			f.progress = lost // the store does not work, so the next round can wait for a tick
		}
		p.needsFood()
	}
}

// askWorker calls f with the whole state of a running entity, under the partition's lock. It gets nil if the record does not run any more.
func (p *partition) askWorker(r *Record, f func(all *state.Change)) {
	p.all.opt.Whole(r.key, func(all *state.Change) {
		p.mu.Lock()
		defer p.mu.Unlock()
		switch {
		case r.phase != running:
			all = nil
		case all == nil: // the entity ended in a panic
			p.abandon(r)
		}
		f(all)
	})
}

// give sends a whole state in one message, or starts to send it in pieces.
func (p *partition) give(f *follower, r *Record, all *state.Change) {
	delete(f.missing, r.key)
	f.transfer = &transfer{next: p.wholeUpdate(r), cut: all.Cut(pieceSize)}
	if all.Len() <= pieceSize {
		p.sendPiece(f)
	}
	if r.base != shared && r.phase == resting { // it was read from the files only for this
		p.evict(r)
	}
}

// sendPiece sends the next piece of a state. After the last piece it sends the updates made since the first one. It returns the number of
// bytes sent.
func (p *partition) sendPiece(f *follower) (sent int) {
	t := f.transfer
	t.next.body, t.next.hasMore = t.cut.Next(t.next.body[:0])
	p.send(f, &t.next)
	t.next.action = piece

	if t.next.hasMore {
		return len(t.next.body)
	}

	f.transfer = nil
	for i := range t.later {
		p.send(f, &t.later[i])
	}
	return len(t.next.body) + t.bytes
}
