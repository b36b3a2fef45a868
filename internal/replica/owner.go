package replica

import (
	"maps"
	"slices"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// Values of Event in envelopes of kind Sync.
const (
	syncCheck = "check" // from the owner: all entities with their versions. Ref: follower.since; Offset: number of the last change; Payload: key, term and number of each
	syncWants = "wants" // the answer to check. Payload: the keys of the entities that differ
	syncGap   = "gap"   // a message of the round is missing: start another round
	syncReady = "ready" // a check came too early for the follower: start another round now
	syncSpare = "spare" // from a node that the table does not name but that has a state: may I delete it?
	syncDrop  = "drop"  // the answer to spare: yes, the owner has everything
)

// ownerState is what the owner of a partition knows, in addition to the records.
type ownerState struct {
	watch     stopwatch
	followers []*follower
	held      []held // messages that wait for the copies, ordered by after
	bytes     int    // total length of the payloads in held
	round     uint64 // number of the last check
}

// progress says how far a follower has come. The values are in the order in which it passes through them.
type progress uint8

const (
	lost      progress = iota // the owner must ask it again what it has
	asked                     // a check was sent
	catching                  // it needs whole states
	following                 // it gets every change
)

// follower is a copy or a filling node, as the owner sees it.
type follower struct {
	node  envelope.NodeID
	since uint64 // Term of the table that began the filling; 0: it is a copy
	full  bool   // a filling node that gets every change: from now on the owner waits for its confirmations, too
	upTo  uint64 // if full: when it has confirmed this message, it has all acknowledged state and may be reported

	progress progress
	at       time.Time // when progress last changed, or when the last confirmation came
	round    uint64
	retries  uint8  // rounds that ended by timeout since the follower last had everything
	sent     uint64 // number of the last message sent in this round
	acked    uint64
	mark     uint64 // when it has confirmed this message, it has everything
	delta    uint64 // after mark: the number of a change minus the number of its message

	missing  map[string]struct{} // entities whose whole state it still needs
	todo     []string            // those of missing that have not been requested yet
	wanted   int                 // how many states were requested from workers and have not come yet
	transfer *transfer
}

// transfer is a large state that is being sent in pieces. Changes made in the meantime follow it.
type transfer struct {
	key       string
	term, seq uint64
	cut       state.Cutter
	idle      time.Duration // since the last change
	begun     bool
	later     []later
	bytes     int
}

type later struct {
	seq     uint64
	payload []byte
}

const (
	pieceSize   = 64 << 10    // bytes in one piece of a whole state; a state that is not longer goes in one message
	answerIn    = time.Second // a follower that is silent for so long is asked what it has
	maxRetries  = 3           // how often that time doubles. Otherwise every answer of an overloaded node would come too late for its round
	maxWanted   = 16          // states requested from workers at one time, per follower
	feedAtOnce  = 512 << 10   // bytes of whole states sent per FeedEvery, to all filling nodes together
	maxTransfer = 4 << 20     // bytes of changes that may wait behind a large state; with more, the state is sent again instead
)

// begin makes this node the owner. It has all acknowledged state, but no copy has confirmed any of it to this owner yet.
func (p *partition) begin(term uint64) {
	p.owner = &ownerState{}
	p.term, p.spare, p.copy = term, false, copyState{}
	p.confirmed.Store(0)
	if p.records == nil {
		p.records = map[string]*Record{}
	}
	p.last = max(p.last, 1)
	for _, r := range p.records {
		p.last = max(p.last, r.seq)
	}
	for _, r := range p.records {
		if r.term == 0 { // a change that was never acknowledged, see commit
			p.last++
			r.term, r.seq = term, p.last
		}
		r.wait.Store(r.seq)
	}
}

// end stops the ownership. Messages that wait for the copies are dropped: their callers ask the next owner.
func (p *partition) end(now time.Time) {
	p.owner = nil
	p.spare = true
	p.copy = copyState{releasing: now}
	p.confirmed.Store(0)
}

// follow updates the list of followers to the table.
func (ps *Partitions) follow(p *partition, t *shard.Table, part uint16) {
	o := p.owner
	if t.PartTerm[part] != p.term { // the same owner with a new term: copies accept nothing with the old one
		p.term = t.PartTerm[part]
		p.confirmed.Store(0)
		o.followers = nil
	}
	var list []*follower
	add := func(id envelope.NodeID, since uint64) {
		for _, f := range o.followers {
			if f.node == id && (since == 0 || f.since == since) {
				if since == 0 {
					f.since, f.full = 0, false
				}
				list = append(list, f)
				return
			}
		}
		f := &follower{node: id, since: since}
		list = append(list, f)
		ps.ask(p, part, f)
	}
	for _, id := range t.CopiesOf(part) {
		add(id, 0)
	}
	if id, ok := t.FillingOf(part); ok {
		add(id, t.Since[part])
	}
	o.followers = list
	ps.release(p)
}

// waits reports whether the owner waits for this follower's confirmations.
func (f *follower) waits() bool { return f.since == 0 || f.full }

// has returns the number of the last change up to which the follower has everything. last is the owner's last change.
func (f *follower) has(last uint64) uint64 {
	switch {
	case f.progress != following || f.acked < f.mark:
		return 0
	case f.acked == f.sent:
		return last
	}
	return f.acked + f.delta
}

// ask starts a round: the follower compares its entities with the owner's.
func (ps *Partitions) ask(p *partition, part uint16, f *follower) {
	p.owner.round++
	*f = follower{node: f.node, since: f.since, full: f.full, retries: f.retries, progress: asked, at: ps.opt.Now(), round: p.owner.round}
	b := make([]byte, 0, 32*len(p.records))
	for _, key := range slices.Sorted(maps.Keys(p.records)) { // sorted, so that a simulation can be repeated
		r := p.records[key]
		b = protocol.AppendUint(protocol.AppendUint(protocol.AppendStr(b, key), r.term), r.seq)
	}
	e := envelope.Envelope{Kind: envelope.Sync, Event: syncCheck, Part: part, Term: p.term, Conn: f.round, Ref: f.since, Offset: p.last, Payload: b}
	if ps.opt.Send(f.node, &e) != nil {
		f.progress = lost
	}
}

// lookAtFollowers starts a new round with the followers that have not answered in time.
func (ps *Partitions) lookAtFollowers(p *partition, part uint16, now time.Time) {
	for _, f := range p.owner.followers {
		if f.progress == lost {
			ps.ask(p, part, f)
		} else if (f.progress == asked || f.acked < f.sent) && now.Sub(f.at) >= answerIn<<f.retries {
			f.retries = min(f.retries+1, maxRetries)
			ps.ask(p, part, f)
		}
	}
}

// wants handles the answer to a check.
func (ps *Partitions) wants(p *partition, part uint16, f *follower, e *envelope.Envelope) {
	if f.progress != asked {
		return
	}
	f.progress, f.at = catching, ps.opt.Now()
	for c := protocol.NewCursor(e.Payload); len(c.Rest()) > 0; {
		key, ok := c.Text()
		if !ok {
			break
		}
		if r := p.records[string(key)]; r != nil {
			if f.missing == nil {
				f.missing = map[string]struct{}{}
			}
			k := string(key)
			f.missing[k] = struct{}{}
			f.todo = append(f.todo, k)
		}
	}
	if !ps.caughtUp(p, part, f) {
		ps.needsFood(part)
	}
}

// caughtUp checks whether everything that a follower needs has been sent. If so, it records that and returns true.
func (ps *Partitions) caughtUp(p *partition, part uint16, f *follower) bool {
	if f.progress != catching || len(f.missing) > 0 || f.transfer != nil {
		return false
	}
	f.progress, f.mark, f.delta = following, f.sent, p.last-f.sent
	ps.moved(p, part, f)
	return true
}

// moved updates everything that depends on the progress of a follower.
func (ps *Partitions) moved(p *partition, part uint16, f *follower) {
	if f.has(p.last) > 0 {
		f.retries = 0
		if !f.waits() {
			f.full, f.upTo = true, f.sent
		}
	}
	ps.report(part, f)
	ps.release(p)
}

// report reports a filling node that has received everything.
func (ps *Partitions) report(part uint16, f *follower) {
	if !f.full || f.progress != following || f.acked < max(f.mark, f.upTo) {
		return
	}
	ps.mu.Lock()
	known := ps.reported.Has(part)
	ps.reported.Add(part)
	if !known {
		ps.full.Add(part)
	}
	ps.mu.Unlock()
	if !known {
		ps.wakeUp()
	}
}

// reportAgain repeats an earlier report for the new table.
func (ps *Partitions) reportAgain(part uint16) {
	p := &ps.parts[part]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.owner == nil {
		return
	}
	for _, f := range p.owner.followers {
		ps.report(part, f)
	}
}

// confirm handles a follower's confirmation that it has everything up to a message.
func (ps *Partitions) confirm(p *partition, part uint16, f *follower, number uint64) {
	// If the answer to the check was lost, confirmations must not keep the round alive. A busy partition would never answer again.
	if f.progress == asked || number <= f.acked || number > f.sent {
		return
	}
	f.acked, f.at = number, ps.opt.Now()
	ps.moved(p, part, f)
}

// release sends the messages that waited until all copies had the state behind them.
func (ps *Partitions) release(p *partition) {
	o, sure := p.owner, p.last
	for _, f := range o.followers {
		if f.waits() {
			sure = min(sure, f.has(p.last))
		}
	}
	if sure <= p.confirmed.Load() {
		return
	}
	o.watch.stop(ps, sure)
	n := 0
	for n < len(o.held) && o.held[n].after <= sure {
		h := &o.held[n]
		o.bytes -= len(h.env.Payload)
		shard.Resume(&h.env)
		ps.opt.Leave(&h.env, h.node)
		n++
	}
	clear(o.held[:n])
	if o.held = o.held[n:]; len(o.held) == 0 {
		o.held = nil
	}
	p.confirmed.Store(sure) // set last: until now new messages of the entities queue up behind those that have just left
}

// spread sends a change to all followers that have the entity's state. A follower that still waits for the whole state gets the change as
// part of it.
func (ps *Partitions) spread(p *partition, part uint16, key string, seq uint64, flags uint16, payload []byte) {
	for _, f := range p.owner.followers {
		if f.progress == lost {
			continue
		}
		if flags&envelope.FlagDropped != 0 { // the follower must stop waiting for the state, or it would ignore the key's next entity
			delete(f.missing, key)
			if t := f.transfer; t != nil && t.key == key {
				f.transfer = nil
			}
		}
		if _, missing := f.missing[key]; missing {
			continue
		}
		if t := f.transfer; t != nil && t.key == key && len(payload) <= maxChange {
			t.follow(f, seq, payload)
			continue
		}
		if len(payload) > maxChange { // too long for one message
			ps.sendAnew(part, f, key)
			continue
		}
		ps.tell(p, part, f, &envelope.Envelope{Key: key, Offset: seq, Flags: flags, Payload: payload})
	}
}

// follow keeps a change of the entity whose state is being transferred. It is sent after the state.
func (t *transfer) follow(f *follower, seq uint64, payload []byte) {
	t.later = append(t.later, later{seq, append([]byte(nil), payload...)})
	if t.bytes += len(payload); t.bytes > maxTransfer {
		f.progress = lost // sending so many changes costs more than the state itself: start another round later
	}
}

// sendAnew marks an entity's whole state to be sent to a follower again.
func (ps *Partitions) sendAnew(part uint16, f *follower, key string) {
	if f.missing == nil {
		f.missing = map[string]struct{}{}
	}
	f.missing[key] = struct{}{}
	f.todo = append(f.todo, key)
	if f.progress == following {
		f.progress = catching
	}
	ps.needsFood(part)
}

// tell sends the next message of a round.
func (ps *Partitions) tell(p *partition, part uint16, f *follower, e *envelope.Envelope) bool {
	if f.acked == f.sent {
		f.at = ps.opt.Now() // the time to answer starts now
	}
	f.sent++
	e.Kind, e.Part, e.Term, e.Conn, e.Ref = envelope.Replicate, part, p.term, f.round, f.sent
	if err := ps.opt.Send(f.node, e); err != nil {
		f.progress, f.at = lost, ps.opt.Now()
		return false
	}
	return true
}
