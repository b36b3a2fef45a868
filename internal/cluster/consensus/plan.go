package consensus

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"gamed/internal/cluster/placement"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// This file plans the lines of the next table. A partition moves in four steps, each with a term of its own. Here c should become the
// owner:
//
//	owner a · copies b
//	owner a · copies b · filling c     c receives the state
//	owner a · copies b c               a has reported that c has everything
//	owner c · copies a b               for all others this looks like a crash in which nothing was lost
//	owner c · copies b                 c and b have that table, so a may go
//
// After a crash the next table only turns copies into owners, so that players wait as briefly as possible.

const (
	stepEvery  = 150 * time.Millisecond // the least time between two tables, unless a member has gone
	crashDelay = 10 * time.Millisecond  // nodes that die together should leave in one table
	joinDelay  = 100 * time.Millisecond // and those that start together should join in one
	formFor    = time.Second            // how long a cluster that is forming waits for more than the expected nodes
	warmWait   = 30 * time.Second       // how long a partition waits for a silent warm holder before it starts from the store

	// Owners change in batches, because players wait while the old owner's workers release the entities.
	entitiesAtOnce = 6000
	minMoves       = 16
)

// draft is the next table in the making.
type draft struct {
	*shard.Table
	machine  *Machine
	reached  map[shard.MemberID]*Report // the members with a link to the leader, and the leader itself
	members  map[shard.MemberID]*shard.Member
	targets  *placed // nil: the placement is being computed
	isUrgent bool    // a member has gone
	moves    int     // how many more owners may change for balance
	notices  map[Notice]int
}

func (m *Machine) newDraft() *draft {
	t := *m.table
	t.Term = t.Term + 1
	t.WantCopies = m.cfg.Copies
	t.Members = slices.Clone(t.Members)
	return &draft{Table: &t, machine: m, reached: map[shard.MemberID]*Report{}, notices: map[Notice]int{}}
}

func (d *draft) notice(kind NoticeKind, text string) { d.notices[Notice{Kind: kind, Text: text}]++ }

// lead proposes the next table, if this node is the leader and one is due.
func (m *Machine) lead() {
	l := &m.leading
	if m.leader() != m.member || m.saving != nil || !m.log.isIdle() {
		return
	}
	if m.now-l.lastLoss < crashDelay && l.lastLoss > 0 || m.entry.strangerSince != 0 {
		l.isAtRest = false
		return
	}

	d := m.newDraft()
	d.planMembers()
	d.planVoters()
	hasOtherMembers := !slices.Equal(d.Members, m.table.Members)
	isPlanFresh := l.isAtRest && l.planned >= m.installed && m.now-l.planned < time.Second
	if isPlanFresh && !hasOtherMembers && m.table.Settled {
		return
	}

	l.planned = m.now
	l.isAtRest = false
	isQuiet := m.now-m.installed >= stepEvery && (m.now-m.entry.changed >= joinDelay || m.now-m.installed >= formFor)
	if d.Stage == shard.Forming {
		d.form(hasOtherMembers)
	} else if !d.planLines(isQuiet) {
		return
	}

	if d.isSame() {
		l.isAtRest = d.Settled
		return
	}

	m.log.propose(d.Table)
	for _, n := range slices.SortedFunc(maps.Keys(d.notices), func(a, b Notice) int { return cmp.Compare(a.Text, b.Text) }) {
		n.Partitions = d.notices[n]
		if n.Kind != Forgotten {
			n.Text = fmt.Sprintf("%d partitions %s", n.Partitions, n.Text)
		}
		m.out = append(m.out, n)
	}
}

func (d *draft) isSame() bool {
	old := d.machine.table
	isSameHead := d.Stage == old.Stage && d.Settled == old.Settled && d.WantCopies == old.WantCopies
	return isSameHead && slices.Equal(d.Members, old.Members) &&
		!slices.ContainsFunc(d.Assignments[:], func(l shard.Assignment) bool { return l.Term == d.Term })
}

// placed is a placement, with the member of each of its nodes.
type placed struct {
	*placement.Assignment
	members []shard.MemberID
}

// place finds out where partitions should be: on the members that are up and do not drain, or on all that are up if all of them drain.
func (d *draft) place() {
	d.members = make(map[shard.MemberID]*shard.Member, len(d.Members))
	var up, staying []placement.Node
	for i, member := range d.Members {
		d.members[member.ID] = &d.Members[i]
		if node := (placement.Node{Name: member.Node.Name, Zone: member.Zone}); member.Presence == shard.Up {
			up = append(up, node)
			if !member.Draining {
				staying = append(staying, node)
			}
		}
	}

	if len(staying) == 0 {
		staying = up
	}

	slices.SortFunc(staying, func(a, b placement.Node) int { return cmp.Compare(a.Name, b.Name) })
	p := &d.machine.leading.place
	if p.Assignment == nil || !slices.Equal(p.Nodes, staying) {
		p.Assignment = d.machine.cfg.Place(staying, d.WantCopies)
	}

	if p.Assignment != nil {
		d.targets = p
		p.members = p.members[:0]
		for _, node := range p.Nodes {
			p.members = append(p.members, d.Named(node.Name).ID)
		}
	}
}

// targetsOf returns the members that should have a partition, the owner first. It is empty while the placement is being computed.
func (d *draft) targetsOf(p int) (ids []shard.MemberID) {
	if d.targets != nil {
		for _, i := range d.targets.Holders[p] {
			ids = append(ids, d.targets.members[i])
		}
	}
	return ids
}

// form gives out the partitions of a new cluster, when the expected nodes have joined and the voters are chosen.
func (d *draft) form(hasOtherMembers bool) {
	m := d.machine
	joined := 0
	for _, member := range d.Members {
		joined += countOf(d.knows(member.ID, 1))
	}

	isComplete := joined == len(d.Members) && joined > len(m.linked()) || m.now-m.installed >= formFor
	if hasOtherMembers || joined < m.cfg.Expect || !isComplete {
		return
	}

	d.place()
	if d.targets == nil {
		return
	}

	d.Stage = shard.Formed
	if len(d.Members) == 1 {
		d.Stage = shard.Alone
	}
	if d.Imported != 0 {
		return // the next table starts them from the founder's files
	}

	for p := range d.Assignments { // no node has state of its own yet, so every node has all of it
		line := shard.Assignment{Term: d.Term, OwnerTerm: d.Term, StartTerm: d.Term}
		for _, id := range d.targetsOf(p) {
			line.Replicas = append(line.Replicas, shard.Replica{Member: id, Role: shard.Copy})
		}
		line.Replicas[0].Role = shard.Owner
		d.Assignments[p] = line
	}
	d.Settled = true
}

// planLines repairs the partitions or, if none needs that and isQuiet is set, moves them one step on. It reports whether the table is due.
func (d *draft) planLines(isQuiet bool) (isDue bool) {
	d.place()
	d.moves = max(minMoves, entitiesAtOnce/max(d.machine.entities, 1))
	if d.eachLine((*lineDraft).repair) || d.isUrgent {
		d.Settled = false
		return true
	}
	if !isQuiet || d.targets == nil {
		return false
	}

	d.Settled = true
	d.eachLine((*lineDraft).move)
	return true
}

// lineDraft is one line of a draft.
type lineDraft struct {
	*draft
	part    int
	old     *shard.Assignment
	seats   []shard.Replica
	wanted  []shard.MemberID
	isStart bool // the partition starts from the store
}

// eachLine lets f change each line. A line that differs from the last table gets a new term. It reports whether there was one.
func (d *draft) eachLine(f func(*lineDraft)) (isChanged bool) {
	l := &lineDraft{draft: d}
	for p := range d.Assignments {
		line := &d.Assignments[p]
		*l = lineDraft{draft: d, part: p, old: &d.machine.table.Assignments[p], seats: append(l.seats[:0], line.Replicas...), wanted: d.targetsOf(p)}
		f(l)
		if slices.Equal(l.seats, l.old.Replicas) && !l.isStart {
			continue
		}
		isChanged = true
		line.Term = d.Term
		line.Replicas = slices.Clone(l.seats)
		if ownerOf(l.seats) != ownerOf(l.old.Replicas) || l.isStart {
			line.OwnerTerm = d.Term
		}
		if l.isStart {
			line.StartTerm = d.Term
		}
	}
	return isChanged
}

func ownerOf(seats []shard.Replica) shard.MemberID {
	if i := slices.IndexFunc(seats, is(shard.Owner)); i >= 0 {
		return seats[i].Member
	}
	return 0
}

func is(role shard.Role) func(shard.Replica) bool {
	return func(s shard.Replica) bool { return s.Role == role }
}

func (l *lineDraft) seat(id shard.MemberID) *shard.Replica {
	if i := slices.IndexFunc(l.seats, of(id)); i >= 0 {
		return &l.seats[i]
	}
	return nil
}

// name gives the present process of a member a role.
func (l *lineDraft) name(id shard.MemberID, role shard.Role) {
	if l.seat(id) == nil {
		l.seats = append(l.seats, shard.Replica{Member: id})
	}
	s := l.seat(id)
	s.Role = role
	s.Cold = false
	if s.IsHolder() {
		s.HeldUntil = 0
	}
}

// setBack takes the seats out that pass a test. Unless there is a database they stay as spares, and so keep what they have (rule 6).
func (l *lineDraft) setBack(passes func(shard.Replica) bool) {
	if l.machine.cfg.Store == store.InDatabase {
		l.seats = slices.DeleteFunc(l.seats, passes)
		return
	}

	for i, s := range l.seats {
		if !passes(s) {
			continue
		}
		l.seats[i].Role = shard.Spare
		if s.IsHolder() {
			l.seats[i].HeldUntil = l.Term
		}
	}
}

func (l *lineDraft) isGone(s shard.Replica) bool {
	return s.Cold || l.members[s.Member].Presence != shard.Up
}

// repair keeps rule 3: the next owner is a warm holder, and a copy is taken out only while the owner is reached.
func (l *lineDraft) repair() {
	if s := l.seat(ownerOf(l.seats)); s != nil && l.isGone(*s) {
		s.Role = shard.Copy
	}
	if ownerOf(l.seats) == 0 {
		l.setBack(is(shard.Filling))
		l.findOwner()
	}

	isOwnerReached := l.reached[ownerOf(l.seats)] != nil
	l.setBack(func(s shard.Replica) bool {
		isDispensable := s.Role == shard.Filling || s.Role == shard.Copy && isOwnerReached
		return l.isGone(s) && isDispensable
	})
}

func (l *lineDraft) findOwner() {
	kind := l.machine.cfg.Store
	if !slices.ContainsFunc(l.seats, shard.Replica.IsHolder) {
		l.fallBack()
	}
	if id := l.bestOf(func(s shard.Replica) bool { return s.IsHolder() && !s.Cold }); id != 0 {
		l.name(id, shard.Owner)
		return
	}
	if slices.ContainsFunc(l.seats, l.mayComeBackWarm) {
		return
	}

	hasHolders := slices.ContainsFunc(l.seats, shard.Replica.IsHolder)
	id := l.bestOf(shard.Replica.IsHolder)
	if id == 0 && (kind == store.InDatabase || !hasHolders) {
		if i := slices.IndexFunc(l.wanted, func(id shard.MemberID) bool { return l.reached[id] != nil }); i >= 0 {
			id = l.wanted[i]
		}
	}

	if id == 0 {
		return
	}

	l.setBack(shard.Replica.IsHolder)
	l.name(id, shard.Owner)
	l.isStart = true

	if hasHolders || kind == store.InDatabase {
		l.notice(FromStore, "start from the store, because no node has them in memory")
	} else {
		l.notice(Lost, "begin empty, because all nodes that had them are given up")
	}
}

// fallBack makes the spare that was a holder last one again.
func (l *lineDraft) fallBack() {
	if len(l.seats) == 0 {
		return
	}
	if last := slices.MaxFunc(l.seats, func(a, b shard.Replica) int { return cmp.Compare(a.HeldUntil, b.HeldUntil) }); last.HeldUntil > 0 {
		s := l.seat(last.Member)
		s.Role = shard.Copy
		s.HeldUntil = 0
		l.notice(Partial, "go on from an older state, because their owner and all copies are given up")
	}
}

// mayComeBackWarm reports whether a partition should wait for a seat's memory.
func (l *lineDraft) mayComeBackWarm(s shard.Replica) bool {
	if !s.IsHolder() || s.Cold {
		return false
	}
	member := l.members[s.Member]
	p := l.machine.peer(member.Node)
	silence := l.machine.silence(p)
	if p.state == linked { // it lags
		silence = l.machine.now - p.owedSince
	}
	return member.Presence == shard.Up || silence < warmWait
}

// bestOf returns the reached member that should become the owner, of the seats that pass a test. 0: there is none.
func (l *lineDraft) bestOf(passes func(shard.Replica) bool) shard.MemberID {
	rank := func(id shard.MemberID) int {
		at := slices.Index(l.wanted, id)
		if at < 0 {
			at = len(l.wanted) + countOf(l.members[id].Draining)
		}
		return at
	}

	var best shard.MemberID
	for _, s := range l.seats {
		if isFit := passes(s) && l.reached[s.Member] != nil; isFit && (best == 0 || rank(s.Member) < rank(best)) {
			best = s.Member
		}
	}
	return best
}

// move takes a partition one step towards its targets (rule 4).
func (l *lineDraft) move() {
	owner := ownerOf(l.seats)
	if owner == 0 {
		return
	}

	isPlaced := owner == l.wanted[0] && len(l.seats) == len(l.wanted) && l.holdsAll()
	l.Settled = l.Settled && (isPlaced || l.hasOnlySparesLeft())
	if isPlaced || l.reached[owner] == nil {
		return
	}
	if l.machine.now < l.machine.leading.restless && !l.members[owner].Draining {
		l.wantPresentHolders()
	}

	switch filling := slices.IndexFunc(l.seats, is(shard.Filling)); {
	case filling >= 0 && l.isFilled(owner):
		l.name(l.seats[filling].Member, shard.Copy)
	case l.swap(owner):
		return
	default:
		l.dropSurplus()
	}

	l.fill()
	if l.copies() >= l.WantCopies {
		l.seats = slices.DeleteFunc(l.seats, is(shard.Spare))
	}
}

func (l *lineDraft) holds(id shard.MemberID) bool { s := l.seat(id); return s != nil && s.IsHolder() }

func (l *lineDraft) holdsAll() bool {
	return !slices.ContainsFunc(l.wanted, func(id shard.MemberID) bool { return !l.holds(id) })
}

// hasOnlySparesLeft reports whether a partition is in its place, but keeps spares because there are too few nodes for its copies.
func (l *lineDraft) hasOnlySparesLeft() bool {
	active := len(l.seats) - (&shard.Assignment{Replicas: l.seats}).Count(shard.Spare)
	isInPlace := ownerOf(l.seats) == l.wanted[0] && active == len(l.wanted) && l.holdsAll()
	return isInPlace && len(l.wanted) <= l.WantCopies
}

// copies returns the number of copies that will stay for now.
func (l *lineDraft) copies() (n int) {
	for _, s := range l.seats {
		n += countOf(s.Role == shard.Copy && !l.members[s.Member].Draining)
	}
	return n
}

// wantPresentHolders makes the holders the targets, and adds others only until there are enough.
func (l *lineDraft) wantPresentHolders() {
	wanted := []shard.MemberID{ownerOf(l.seats)}
	for _, s := range l.seats {
		if s.Role == shard.Copy && !l.members[s.Member].Draining {
			wanted = append(wanted, s.Member)
		}
	}

	for _, id := range l.wanted {
		if len(wanted) <= l.WantCopies && !slices.Contains(wanted, id) {
			wanted = append(wanted, id)
		}
	}
	l.wanted = wanted
}

// isFilled reports whether the owner has reported the filling node in the present term.
func (l *lineDraft) isFilled(owner shard.MemberID) bool {
	r := l.reached[owner]
	var filled shard.PartitionSet
	copy(filled[:], r.Filled)
	return r.Cluster == l.Cluster && r.FilledBy >= l.old.Term && filled.Has(uint16(l.part))
}

// swap lets the owner and a copy change places, if they should. An owner that drains does not wait for the best heir: its worker may be
// blocked, and could then fill no node.
func (l *lineDraft) swap(owner shard.MemberID) bool {
	mustGo := l.members[owner].Draining && !slices.Contains(l.wanted, owner)
	heir := l.bestOf(func(s shard.Replica) bool {
		isWanted := s.Member == l.wanted[0] || mustGo && !l.members[s.Member].Draining
		return s.Role == shard.Copy && isWanted
	})
	if heir == 0 {
		return false
	}

	if l.moves > 0 && l.knows(heir, l.old.Term) {
		l.moves--
		l.name(owner, shard.Copy)
		l.name(heir, shard.Owner)
	}
	return true
}

// dropSurplus takes out the copies that are not wanted, as soon as others can do without them. Those must know that they are holders: if
// the cluster is recovered from their table, a node that takes itself for a filling one would not count.
func (l *lineDraft) dropSurplus() {
	isUnaware := func(s shard.Replica) bool {
		return s.IsHolder() && !l.members[s.Member].Draining && !l.knows(s.Member, l.old.Term)
	}
	if slices.ContainsFunc(l.seats, isUnaware) {
		return
	}

	isComplete := l.holdsAll()
	copies := l.copies()
	l.setBack(func(s shard.Replica) bool {
		switch {
		case s.Role != shard.Copy || slices.Contains(l.wanted, s.Member):
			return false
		case isComplete:
			return true
		case l.members[s.Member].Draining:
			return copies >= l.WantCopies
		}
		copies--
		return copies > l.WantCopies // the targets have changed several times
	})
}

// fill names the next target as the filling node. One that is not wanted any more stops.
//
// If the owner drains, former holders come first. The owner's files may be damaged, and a node that has the same state need not get it.
func (l *lineDraft) fill() {
	candidates := l.wanted
	former := slices.IndexFunc(l.seats, func(s shard.Replica) bool {
		return s.HeldUntil > 0 && slices.Contains(l.wanted, s.Member) && l.reached[s.Member] != nil
	})
	if former >= 0 && l.members[ownerOf(l.seats)].Draining {
		candidates = []shard.MemberID{l.seats[former].Member}
	}

	l.setBack(func(s shard.Replica) bool { return s.Role == shard.Filling && !slices.Contains(candidates, s.Member) })
	next := slices.IndexFunc(candidates, func(id shard.MemberID) bool { return !l.holds(id) && l.reached[id] != nil })
	if next >= 0 && !slices.ContainsFunc(l.seats, is(shard.Filling)) {
		l.name(candidates[next], shard.Filling)
	}
}
