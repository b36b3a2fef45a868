package replica

import (
	"maps"
	"slices"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/protocol"
)

// ownerState is what the owner of a partition knows, in addition to the records.
type ownerState struct {
	term      uint64 // the table that named this owner
	first     uint64 // the position that stands for everything that it has inherited
	isCutOff  bool
	confirmed store.Version // all copies have every change up to this one
	durable   store.Version // the last durable change
	leaving   store.Version // the last change of an entity that waits for the store before it leaves memory
	followers []*follower

	waiting []*Record // whose messages wait for the copies or the store
	ended   []*Record // without state; they stay until the store has deleted them too
	watch   stopwatch
}

// progress says how far a follower has come in its round. The values are in the order in which it passes through them.
type progress uint8

const (
	lost      progress = iota // the owner must start another round
	asked                     // a check was sent
	catching                  // it needs whole states
	following                 // it gets every change
)

// standing says how much a follower counts. A filling node passes through the values in order (rule 4).
type standing uint8

const (
	filling  standing = iota // the owner does not wait for it
	awaited                  // the owner waits for it too, and reports it when it has confirmed follower.upTo
	reported                 // the next table may name it as a copy
	aCopy
)

// follower is a copy or the filling node, as the owner sees it.
type follower struct {
	node     envelope.NodeID
	standing standing
	upTo     uint64
	retries  uint8        // rounds that ended by timeout since it last had everything
	has      confirmation // the highest values that it has confirmed, in any round

	round
}

// round is the state of the present round with a follower.
type round struct {
	id       roundID
	progress progress
	at       time.Time // since when an answer is owed, or when the last one came
	sent     uint64    // the number of the last update
	acked    uint64
	told     update // the last update that had a position; only its news about the partition are set

	missing  map[string]struct{} // entities whose whole state the follower needs
	todo     []string            // those of missing that have not been requested yet
	wanted   int                 // how many states were requested from workers or the store, and have not come yet
	transfer *transfer
	listed   string // the follower has compared its files up to this key; lastKey: nothing is left to compare
	page     pageState
}

// pageState says where the next listing is.
type pageState uint8

const (
	noPage pageState = iota
	pageRead
	pageSent
)

const (
	answerIn   = time.Second // a follower that is silent for so long gets a new round
	maxRetries = 3           // how often that time doubles. Otherwise every answer of an overloaded node would come too late for its round
)

// lead follows a table that names this node as the owner. old is the partition's line in the table before.
//
// A new term with the same owner is no take-over: the copies that stay go on in their rounds. A filling node starts again, because a
// report counts only in its term.
func (p *partition) lead(t *shard.Table, old *shard.Assignment) {
	if p.owner == nil || p.owner.term != p.line.OwnerTerm || p.owner.isCutOff != t.IsCutOff {
		p.takeOver(t.IsCutOff)
	} else if p.line.Term == old.Term {
		return
	}

	o := p.owner
	before := o.followers
	o.followers = nil
	p.saving.isFenced = false
	p.setFilled(false)

	for _, node := range t.CopiesOf(p.number) {
		if i := slices.IndexFunc(before, func(f *follower) bool { return f.node == node && f.standing >= reported }); i >= 0 {
			before[i].standing = aCopy
			o.followers = append(o.followers, before[i])
		} else {
			p.addFollower(node, aCopy)
		}
	}

	for _, node := range t.With(shard.Filling, p.number) {
		p.addFollower(node, filling)
	}
	p.release()
}

func (p *partition) addFollower(node envelope.NodeID, s standing) {
	f := &follower{node: node, standing: s}
	p.owner.followers = append(p.owner.followers, f)
	p.startRound(f)
}

// takeOver makes this node the owner, or lets it go on in another term or after it was cut off. It has all acknowledged state, but counts
// nothing as confirmed, and as stored only what it knows to be (rule 1).
func (p *partition) takeOver(isCutOff bool) {
	if p.owner == nil {
		p.owner = &ownerState{}
		p.copy = copyState{}
		p.isOwned.Store(true)
	}

	o := p.owner
	p.last++
	*o = ownerState{term: p.line.OwnerTerm, first: p.last, isCutOff: isCutOff, waiting: o.waiting}
	p.restartSaving()

	for _, r := range p.records {
		isNew := r.version.IsZero() && !isCutOff
		if isNew {
			r.version = p.presentVersion()
			p.renumber(r)
		}
		if isNew || p.all.opt.Store == store.InDatabase && p.stored.Before(r.version) {
			p.saveWhole(r)
		}

		r.isEvicted = false
		if r.isEmpty() {
			o.ended = append(o.ended, r)
		}
		if o.durable.Before(r.durable) {
			o.durable = r.durable
		}
		p.await(r)
	}
}

// renumber lets everything wait for a record's new version that has waited for a change without one.
func (p *partition) renumber(r *Record) {
	if r.durable == endless {
		r.durable = r.version
	}
	for i := range r.held {
		if h := &r.held[i]; h.version.IsZero() || h.durable == endless {
			h.version = r.version
			h.durable = r.durable
		}
	}
}

// presentVersion returns the version of a state that an entity has at the last position.
// A node that is cut off has no term of its own, so its versions are zero.
func (p *partition) presentVersion() store.Version {
	if p.owner.isCutOff {
		return store.Version{}
	}
	return store.Version{Term: p.owner.term, Count: p.last}
}

// resign ends the ownership. Messages that wait are dropped: their callers ask the next owner.
func (p *partition) resign() {
	for _, r := range p.owner.waiting {
		r.held = nil
		r.isAwaited = false
	}
	for _, r := range p.records {
		r.waits.Store(true)
	}

	p.owner = nil
	p.isOwned.Store(false)
	p.copy = copyState{releasing: p.all.opt.Now()}
	p.setFilled(false)
	p.restartSaving()
}

// startRound asks a follower to compare its entities with the owner's.
func (p *partition) startRound(f *follower) {
	p.rounds++
	f.round = round{id: roundID{p.owner.term, p.rounds}, progress: asked, at: p.all.opt.Now(), listed: lastKey}
	if p.all.opt.Store == store.InFiles && f.standing < reported {
		f.standing = filling
		f.listed = ""
		f.has = confirmation{}
	}

	entries := make([]byte, 0, 32*len(p.records))
	for _, key := range slices.Sorted(maps.Keys(p.records)) { // sorted, so that a simulation can be repeated
		entries = appendEntry(entries, key, p.records[key].version)
	}
	if p.sendSync(f.node, &syncMessage{Round: f.id, Check: &check{Term: p.line.Term, Entries: entries}}) != nil {
		f.progress = lost
	}
}

func (f *follower) owesAnswer() bool {
	return f.progress == asked || f.acked < f.sent || f.page == pageSent
}

// lookAtFollowers starts a new round with the followers that have not answered in time, and tells the others what is new.
func (p *partition) lookAtFollowers(now time.Time) {
	for _, f := range p.owner.followers {
		silent := now.Sub(f.at)
		switch {
		case f.progress == lost:
			p.startRound(f)
		case f.owesAnswer():
			if silent >= answerIn<<f.retries {
				f.retries = min(f.retries+1, maxRetries)
				p.startRound(f)
			}
		case f.progress == following && p.needsMark(f, silent):
			p.send(f, &update{action: mark})
		}
	}
}

// needsMark reports whether a follower should get an update although nothing has changed.
func (p *partition) needsMark(f *follower, silent time.Duration) bool {
	hasNews := f.told.stored != p.stored || f.told.isRestored != p.isRestored
	if hasNews && f.told.stored.Before(p.owner.durable) { // as the next owner, it would hold that entity back while the store is down
		return true
	}

	switch {
	case p.all.opt.Store == store.InMemory || silent < answerIn:
		return false
	case f.has.term < p.line.Term || f.told.isRestored != p.isRestored:
		return true
	case p.all.opt.Store == store.InDatabase:
		return hasNews
	}
	return f.has.disk < f.told.position && p.awaitsDisk(f)
}

// awaitsDisk reports whether it matters how far a follower's disk is. Otherwise the owner learns that with the next change. In a show,
// asking would take a third more messages.
func (p *partition) awaitsDisk(f *follower) bool {
	holdsBack := p.stored.Before(p.owner.durable) || p.stored.Before(p.owner.leaving)
	return holdsBack || f.standing == awaited || f.has.isDiskFailing
}

// follower returns the follower that a message of the present round came from, or nil.
func (p *partition) follower(from envelope.NodeID, id roundID) *follower {
	for i := 0; p.owner != nil && i < len(p.owner.followers); i++ {
		if f := p.owner.followers[i]; f.node == from && f.id == id {
			return f
		}
	}
	return nil
}

// wants handles the answer to a check or a listing.
func (p *partition) wants(f *follower, w *wants) {
	switch {
	case f.progress == asked && w.Until == "":
		f.progress = catching
	case f.page == pageSent && w.Until > f.listed:
		f.page = noPage
		f.listed = min(w.Until, lastKey)
	default:
		return
	}

	f.at = p.all.opt.Now()
	for c := protocol.NewCursor(w.Keys); len(c.Rest()) > 0; {
		key, ok := c.Text()
		if !ok {
			break
		}
		if shard.PartitionOf(string(key)) == p.number && store.ValidKey(string(key)) {
			p.sendLater(f, string(key))
		}
	}

	if !p.caughtUp(f) {
		p.needsFood()
	}
}

// caughtUp checks whether everything that a follower needs has been sent. If so, it tells the follower its position and returns true.
func (p *partition) caughtUp(f *follower) bool {
	lacksStates := len(f.missing) > 0 || f.transfer != nil || f.listed != lastKey
	if f.progress != catching || lacksStates {
		return false
	}
	f.progress = following
	p.send(f, &update{action: mark, isDurable: true})
	return true
}

// confirm handles a follower's confirmation.
func (p *partition) confirm(f *follower, c *confirmation) {
	// If the answer to the check was lost, confirmations must not keep the round alive. A busy partition would never answer again.
	if f.progress == asked || c.number > f.sent || c.memory > f.told.position {
		return
	}
	if c.number > f.acked {
		f.acked, f.at = c.number, p.all.opt.Now()
	}

	f.has = confirmation{memory: max(f.has.memory, c.memory), disk: max(f.has.disk, c.disk), term: max(f.has.term, c.term),
		isDiskFailing: c.isDiskFailing}
	if c.memory > 0 && f.progress == following {
		f.retries = 0
		p.promote(f)
	}
	p.release()
}

// promote moves a filling node on, which has just confirmed that it gets every change.
func (p *partition) promote(f *follower) {
	if f.standing == filling {
		f.standing = awaited
		f.upTo = f.told.position
	}
	isOnDisk := p.all.opt.Store != store.InFiles || f.has.disk >= f.upTo
	if f.standing == awaited && f.has.memory >= f.upTo && isOnDisk {
		f.standing = reported
		p.setFilled(true)
	}
}

// send sends the next update of a round.
func (p *partition) send(f *follower, u *update) {
	if f.progress == lost {
		return
	}
	if !f.owesAnswer() {
		f.at = p.all.opt.Now() // the time to answer starts now
	}

	f.sent++
	u.round = f.id
	u.number = f.sent
	u.position = 0

	if f.progress == following {
		u.position = p.last
		u.stored = p.stored
		u.isRestored = p.isRestored
		f.told.position = u.position
		f.told.stored = u.stored
		f.told.isRestored = u.isRestored
	}

	e := outgoing.Get().(*envelope.Envelope)
	e.Kind = envelope.Replicate
	e.Key = u.key
	e.Payload = u.append(e.Payload)

	if p.sendOutgoing(f.node, e) != nil {
		f.progress = lost
	}
}

// setFilled records whether the partition's filling node has everything.
func (p *partition) setFilled(isFilled bool) {
	ps := p.all
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if !isFilled {
		ps.filled.Remove(p.number)
		return
	}
	ps.filled.Add(p.number)
	ps.isReported = false
	ps.opt.Wake()
}

func (ps *Partitions) setFilledBy(table uint64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.filledBy = table
	ps.isReported = false
	if table != 0 && ps.opt.Wake != nil {
		ps.opt.Wake()
	}
}
