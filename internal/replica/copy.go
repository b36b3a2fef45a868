package replica

import (
	"errors"
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/protocol"
)

// copyState is what a follower knows, in addition to the records.
type copyState struct {
	round    roundID             // zero: no check has come
	taken    uint64              // the number of the last update of the round that was applied
	position uint64              // this node has everything up to here
	urgent   uint64              // the owner waits until the disk has everything up to here
	awaited  map[string]struct{} // entities whose state differs from the owner's: their changes are ignored until the whole state has come
	growing  *growingState
	gap      roundID // the last round of which the owner was told that an update is missing

	hasToldFailure bool      // the last confirmation said that the disk fails
	releasing      time.Time // since when the workers should release the entities of this partition; zero: they have
}

// growingState is a large state of which only some pieces have come.
type growingState struct {
	key      string
	sections state.Packed
	size     int
}

// earlyCheck is a check that came before its table, or while the workers still had the partition's entities.
type earlyCheck struct {
	from  envelope.NodeID
	round roundID
	term  uint64
}

// Receive handles a message of kind Replicate, Confirm or Sync from another node. e is needed only during the call.
func (ps *Partitions) Receive(from envelope.NodeID, e *envelope.Envelope) {
	if int(e.Partition) >= shard.Partitions {
		return
	}

	p := ps.lock(e.Partition)
	defer p.mu.Unlock()
	switch e.Kind {
	case envelope.Replicate:
		if u, ok := parseUpdate(e); ok && p.mayTake(from, u.round) {
			p.update(&u)
		}
	case envelope.Confirm:
		c, ok := parseConfirmation(e.Payload)
		if f := p.follower(from, c.round); ok && f != nil {
			p.confirm(f, &c)
		}
	case envelope.Sync:
		var m syncMessage
		if envelope.Unmarshal(e.Payload, &m) == nil {
			p.sync(from, &m)
		}
	default: // the other kinds are not for partitions
	}
}

func (p *partition) sync(from envelope.NodeID, m *syncMessage) {
	switch f := p.follower(from, m.Round); {
	case m.Check != nil:
		p.check(earlyCheck{from: from, round: m.Round, term: m.Check.Term}, m.Check.Entries)
	case m.Listing != nil && p.mayTake(from, m.Round):
		p.compare(m.Round, m.Listing)
	case f == nil:
	case m.Wants != nil:
		p.wants(f, m.Wants)
	case m.Restart != nil && m.Restart.IsReady:
		p.startRound(f)
	case m.Restart != nil:
		f.progress = lost
	}
}

// follow follows a table that does not name this node as the owner. old is the partition's line in the table before.
func (p *partition) follow(old *shard.Assignment) {
	switch {
	case !p.mayTake(p.leader, p.copy.round):
		p.copy = copyState{releasing: p.copy.releasing}
	case p.line.Term != old.Term:
		p.sendConfirmation() // the owner waits for this before it writes to a database in the new term
	}
	p.askForCheck()
}

// mayTake reports whether this node takes the state of the partition from another node (rule 2). Suppose that an owner was paused, and
// another node has replaced it. However late it wakes up, no copy confirms its changes, so it cannot acknowledge anything.
func (p *partition) mayTake(from envelope.NodeID, id roundID) bool {
	isFollower := p.role == shard.Copy || p.role == shard.Filling
	return isFollower && from == p.leader && id.OwnerTerm == p.line.OwnerTerm
}

// mayAnswer reports whether a check can be answered now. It has to wait for its table: an older one that is still on its way may take
// this node's seat away. The node would then delete the states that it has just confirmed.
func (p *partition) mayAnswer(c *earlyCheck) bool {
	return p.mayTake(c.from, c.round) && p.line.Term >= c.term && p.copy.releasing.IsZero()
}

// askForCheck tells the owner when an early check can be answered. Otherwise players would wait for the owner's timeout in every move.
func (p *partition) askForCheck() {
	if c := p.early; c != nil && p.mayAnswer(c) {
		p.early = nil
		_ = p.sendSync(c.from, &syncMessage{Round: c.round, Restart: &restart{IsReady: true}})
	}
}

// check compares the entities in memory with those of the owner, and asks for the states that differ.
func (p *partition) check(c earlyCheck, entries []byte) {
	if !p.mayAnswer(&c) {
		if p.early == nil || c.term >= p.early.term {
			p.early = &c
		}
		return
	}

	theirs, ok := parseEntries(entries)
	if !ok {
		return
	}
	if p.early != nil && p.early.term <= c.term {
		p.early = nil
	}

	p.copy = copyState{round: c.round, awaited: map[string]struct{}{}}
	p.restartSaving()
	var keys []byte
	want := func(key string) {
		p.copy.awaited[key] = struct{}{}
		keys = protocol.AppendStr(keys, key)
	}
	for key, version := range theirs {
		if r := p.records[key]; r != nil && r.isAt(version) {
			r.base = shared
			r.isEvicted = false
		} else {
			want(key)
		}
	}

	for key, r := range p.records {
		switch _, isListed := theirs[key]; {
		case isListed:
		case p.all.opt.Store == store.InFiles: // the owner's files may have another state than the files here
			want(key)
		default: // otherwise a state that was deleted would come back after the next crash
			p.forget(r)
		}
	}
	_ = p.sendSync(c.from, &syncMessage{Round: c.round, Wants: &wants{Keys: keys}})
}

func (r *Record) isAt(v store.Version) bool {
	return r.version == v && !v.IsZero() && r.phase != running
}

// update handles the next update of a round.
func (p *partition) update(u *update) {
	c := &p.copy
	if u.round == c.round && u.number <= c.taken {
		return
	}

	if u.round != c.round || u.number != c.taken+1 || !p.apply(u) {
		if c.gap != u.round && p.early == nil {
			c.gap = u.round
			_ = p.sendSync(p.leader, &syncMessage{Round: u.round, Restart: &restart{}})
		}
		return
	}

	c.taken = u.number
	if u.position > 0 {
		p.stored = u.stored
		p.isRestored = u.isRestored
	}
	if u.isDurable {
		c.urgent = max(c.urgent, u.position)
	}

	c.position = max(c.position, u.position)
	if u.position > p.saving.position {
		p.save(urgencyOf(u.isDurable))
	}
	p.sendConfirmation()
}

// isDiskFailing reports whether a follower has changes that it cannot write.
func (p *partition) isDiskFailing() bool {
	return p.all.opt.Store == store.InFiles && p.saving.position < p.copy.position && p.all.StoreFailure() != nil
}

func (p *partition) sendConfirmation() {
	c := confirmation{round: p.copy.round, number: p.copy.taken, memory: p.copy.position, disk: p.saving.position, term: p.line.Term}
	c.isDiskFailing = p.isDiskFailing()
	p.copy.hasToldFailure = c.isDiskFailing
	e := outgoing.Get().(*envelope.Envelope)
	e.Kind, e.Payload = envelope.Confirm, c.append(e.Payload)
	_ = p.sendOutgoing(p.leader, e) // if it is lost, the owner asks again
}

// apply applies an update to the records. It returns false when the update is damaged, or does not fit what this node has.
func (p *partition) apply(u *update) bool {
	if u.action == mark {
		return true
	}
	if shard.PartitionOf(u.key) != p.number {
		return false
	}

	c := &p.copy
	r := p.records[u.key]
	_, isAwaited := c.awaited[u.key]
	switch u.action {
	case whole:
		return p.grow(&growingState{key: strings.Clone(u.key)}, u)
	case piece:
		return c.growing != nil && c.growing.key == u.key && p.grow(c.growing, u)
	case evict:
		delete(c.awaited, u.key)
		if r != nil && (isAwaited || r.isSaved()) {
			p.forget(r)
		} else if r != nil {
			r.isEvicted = true
		}
		return true

	case edit:
		return isAwaited || r != nil && p.edit(r, u)
	default:
		return false
	}
}

func (p *partition) edit(r *Record, u *update) bool {
	err := r.sections.Apply(u.body)
	if errors.Is(err, state.ErrPatches) {
		if u.body, err = r.sections.Sections().Resolve(u.body); err == nil {
			err = r.sections.Apply(u.body)
		}
	}

	if err != nil {
		return false
	}

	p.changed(r, u)
	p.saveChange(r, u.body, false)
	return true
}

// grow adds a piece to a whole state. When the last piece has come, that state replaces the present one.
func (p *partition) grow(g *growingState, u *update) bool {
	g.size += len(u.body)
	if g.size > maxWhole || g.sections.Apply(u.body) != nil {
		return false
	}
	if u.hasMore {
		p.copy.growing = g
		return true
	}
	if p.copy.growing == g {
		p.copy.growing = nil
	}

	delete(p.copy.awaited, g.key)
	r := p.records[g.key]
	if r != nil && r.phase == running { // its worker is blocked
		p.forget(r)
	}
	if r == nil || r.phase == forgotten {
		r = p.add(g.key)
	}

	r.sections = g.sections
	r.phase = resting
	r.base = shared
	r.durable = store.Version{}
	r.isEvicted = false
	p.changed(r, u)
	p.saveWhole(r)
	return true
}

func (p *partition) changed(r *Record, u *update) {
	r.version, r.changed = u.version, p.all.now.Load()-int64(u.idle)
	if u.isDurable {
		r.durable = u.version
	}
}
