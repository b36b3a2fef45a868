package consensus

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/cluster/health"
	"gamed/internal/cluster/placement"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// This file plans the next partition table: which nodes hold each partition. A partition moves in four steps, each in a table (term) of its
// own. Here node c should replace node a as the owner:
//
//	owner a · copies b
//	owner a · copies b · filling c     c receives the state
//	owner a · copies b c               a has reported that c has caught up
//	owner c · copies a b               for all others this looks like a crash in which nothing was lost
//	owner c · copies b                 c and b have that table, so a may go
//
// After a crash the next table only turns copies into owners, so that players wait as briefly as possible.

// MinTableInterval is the minimum time between two tables, unless a member has gone.
const MinTableInterval = 150 * time.Millisecond

const (
	crashDelay     = 10 * time.Millisecond  // nodes that die together should leave in one table
	joinDelay      = 100 * time.Millisecond // and those that start together should join in one
	formingWait    = time.Second            // how long a cluster that is forming waits for more than the expected nodes
	warmHolderWait = 30 * time.Second       // wait for a silent replica that may have the state in memory, before using the store
	returnWait     = 5 * time.Minute        // how long a member that has stopped or crashed keeps its place, see isExpectedBack

	// Each table makes all nodes visit their partitions, and all rooms repeat their open requests. In an overload, a quick series of tables
	// would take the CPU time that reconnecting players need. Rebalancing only slows down, because a new node may be what ends the overload.
	overloadedIntervalPerEntity = 50 * time.Microsecond
	maxOverloadedInterval       = 5 * time.Second

	// Owners change in batches, because players wait while the old owner's workers release the entities.
	entitiesMovedPerTable = 6000
	minMovesPerTable      = 16

	// While partitions reject durable calls until a second disk has caught up, only so many others catch up at a time. They would compete
	// for the same disks and links. They do not wait altogether, because a second disk may be stuck.
	fillsBesideSecondDisks = 16
)

// maxMovesPerTable limits the batch further in a simulation, whose partitions are nearly empty.
var maxMovesPerTable = knob.New("consensus: batch of moves", entitiesMovedPerTable, shard.Partitions/16)

// tableDraft is the next table while it is being planned.
type tableDraft struct {
	*shard.Table
	machine   *Machine
	reached   map[shard.MemberID]*Report // the members with a link to the leader, and the leader itself
	members   map[shard.MemberID]*shard.Member
	targets   *memberPlacement // nil: the placement is being computed
	available []shard.MemberID // the members that partitions can go to
	standby   shard.MemberID   // a drained or unhealthy member that must hold copies, as only one other is left; 0: there is none
	isUrgent  bool             // a member has gone
	movesLeft int              // how many more owners may change for balance
	fillsLeft int              // how many more partitions that have enough disks may begin to catch up
	health    health.View
	notices   map[Notice]int
}

func (m *Machine) newTableDraft() *tableDraft {
	t := m.planner.unusedDraft
	m.planner.unusedDraft = nil
	if t == nil {
		t = new(shard.Table)
	}

	*t = *m.table
	t.Term++
	t.Members = slices.Clone(t.Members)
	return &tableDraft{Table: t, machine: m, reached: map[shard.MemberID]*Report{}, notices: map[Notice]int{}}
}

// seal completes the table. It records which partitions stop acknowledging durable changes with it.
func (d *tableDraft) seal() *shard.Table {
	for p := range d.Assignments {
		if d.machine.table.Assignments[p].CanAcknowledge() {
			d.Assignments[p].LoneSince = d.Term // Seal clears it if the partition still can
		}
	}
	return d.Seal()
}

func (d *tableDraft) addNotice(kind NoticeKind, text string) {
	d.notices[Notice{Kind: kind, Text: text}]++
}

// proposeNextTable proposes the next table, if this node is the leader and one is due.
func (m *Machine) proposeNextTable() {
	planner := &m.planner
	if m.leaderID() != m.member || m.saving != nil || !m.log.hasNoPendingWork() {
		return
	}
	if m.now-planner.linkLostAt < crashDelay && planner.linkLostAt > 0 || m.join.wrongClusterSince != 0 {
		planner.isIdle = false
		return
	}

	d := m.newTableDraft()
	d.planMembers()
	d.planHealth()
	if !d.isUrgent && d.transferLeadership() {
		return
	}

	d.planCopies()
	d.planVoters()
	haveMembersChanged := !slices.Equal(d.Members, m.table.Members)
	isPlanFresh := planner.isIdle && planner.plannedAt >= m.installedAt && m.now-planner.plannedAt < time.Second
	if isPlanFresh && !haveMembersChanged && m.table.Settled {
		planner.unusedDraft = d.Table
		return
	}

	planner.plannedAt = m.now
	planner.isIdle = false
	tableAge := m.now - m.installedAt
	isQuiet := tableAge >= d.rebalanceInterval() && (m.now-m.join.peersChangedAt >= joinDelay || tableAge >= formingWait)
	if d.Stage == shard.Forming {
		d.assignInitialPartitions(haveMembersChanged)
	} else if !d.repairOrRebalanceAssignments(isQuiet) {
		return
	}

	if d.isUnchanged() {
		planner.isIdle = d.Settled
		return
	}

	m.log.proposeTable(d.seal())
	for _, n := range slices.SortedFunc(maps.Keys(d.notices), func(a, b Notice) int { return cmp.Compare(a.Text, b.Text) }) {
		n.Partitions = d.notices[n]
		if n.Kind != Forgotten && n.Kind != Ailing {
			n.Text = fmt.Sprintf("%d partitions %s", n.Partitions, n.Text)
		}
		m.actions = append(m.actions, n)
	}
}

// rebalanceInterval returns the minimum time between the last table and one that moves partitions a step on.
func (d *tableDraft) rebalanceInterval() time.Duration {
	if !d.machine.areMostPeersOverloaded() || d.hasPressingChanges() {
		return MinTableInterval
	}
	entities := d.machine.entitiesPerPartition * shard.Partitions
	return min(max(time.Duration(entities)*overloadedIntervalPerEntity, MinTableInterval), maxOverloadedInterval)
}

// hasPressingChanges reports whether the members change, a draining or slow member has partitions to hand over, or a partition has no copy.
// Clients can cause an overload, so it must not delay these.
func (d *tableDraft) hasPressingChanges() bool {
	isHandingOver := func(member shard.Member) bool {
		return member.Presence == shard.Up && member.IsGivingAway() && holdsAnyPartition(d.Table, member.ID)
	}
	hasNoCopy := func(a shard.Assignment) bool { return a.Count(shard.Copy) == 0 }
	return !slices.Equal(d.Members, d.machine.table.Members) || slices.ContainsFunc(d.Members, isHandingOver) ||
		slices.ContainsFunc(d.Assignments[:], hasNoCopy)
}

func (d *tableDraft) isUnchanged() bool {
	old := d.machine.table
	isSameHead := d.Stage == old.Stage && d.Settled == old.Settled && d.WantCopies == old.WantCopies
	return isSameHead && slices.Equal(d.Members, old.Members) &&
		!slices.ContainsFunc(d.Assignments[:], func(a shard.Assignment) bool { return a.Term == d.Term })
}

// memberPlacement is a placement.Assignment together with the member ID of each of its nodes.
type memberPlacement struct {
	*placement.Assignment
	members []shard.MemberID
}

// computeTargetPlacement finds out where partitions should be: on the members that are available or expected back, or on all that are up if
// none is available.
func (d *tableDraft) computeTargetPlacement() {
	d.members = make(map[shard.MemberID]*shard.Member, len(d.Members))
	isAnyAvailable := slices.ContainsFunc(d.Members, func(m shard.Member) bool { return m.IsAvailable() })
	var placed []placement.Node
	for i := range d.Members {
		member := &d.Members[i]
		d.members[member.ID] = member
		isAvailable := member.IsAvailable() || !isAnyAvailable && member.Presence == shard.Up
		if isAvailable {
			d.available = append(d.available, member.ID)
		}
		if isAvailable || d.isExpectedBack(member) {
			placed = append(placed, placement.Node{Name: member.Node.Name, Zone: member.Zone})
		}
	}

	d.standby = d.chooseStandby()
	slices.SortFunc(placed, func(a, b placement.Node) int { return cmp.Compare(a.Name, b.Name) })
	p := &d.machine.planner.placement
	if p.Assignment == nil || !p.IsFor(placed, d.WantCopies) {
		p.Assignment = d.machine.cfg.Place(placed, d.WantCopies)
	}

	if p.Assignment != nil {
		d.targets = p
		p.members = p.members[:0]
		for _, node := range p.Nodes {
			p.members = append(p.members, d.MemberByName(node.Name).ID)
		}
	}
}

// chooseStandby returns a drained or unhealthy member that has to hold copies, because a fault has left only one member available. As the
// only replica, the available member would reject durable calls (they need two disks, rule 8), or lose the state in its memory in the next
// crash.
func (d *tableDraft) chooseStandby() shard.MemberID {
	hasFailed := func(m shard.Member) bool { return m.Presence != shard.Up || m.IsAiling }
	needsTwoDisks := d.machine.cfg.Store == store.InFiles && d.WantCopies >= 2
	if len(d.available) != 1 || !slices.ContainsFunc(d.Members, hasFailed) {
		return 0
	}

	for _, member := range d.Members {
		canLendDisk := needsTwoDisks && member.Draining && member.Absence == shard.Drained
		if canLendDisk && !hasFailed(member) && member.ID != d.available[0] {
			return member.ID
		}
	}

	for _, member := range d.Members {
		canLendDisk := needsTwoDisks && member.Absence == shard.Drained
		isStaying := member.Presence == shard.Up && (!member.Draining || canLendDisk)
		isUseful := needsTwoDisks || !d.hasFailingDisk(member.ID)
		if isStaying && isUseful && member.ID != d.available[0] { // it is not available, so it is unhealthy
			return member.ID
		}
	}
	return 0
}

// keepsCopies reports whether the copies of a member will stay for now.
func (d *tableDraft) keepsCopies(id shard.MemberID) bool {
	member := d.members[id]
	return !member.Draining && (!member.IsAiling || id == d.standby)
}

// isExpectedBack reports whether a member remains a target for its partitions although it is away (rule 9). Its data directory has nearly
// all the state, so a restart need not move partitions. This requires two copies per partition: with one, its partitions would be down to a
// single disk meanwhile.
func (d *tableDraft) isExpectedBack(member *shard.Member) bool {
	m := d.machine
	hasFiles := m.cfg.Store == store.InFiles && d.WantCopies >= 2 && m.table.Stage != shard.Forming
	isAwayOnPurpose := member.IsAiling || member.Draining && member.Absence != shard.Stopping
	if !hasFiles || isAwayOnPurpose {
		return false
	}
	return member.Presence == shard.Up || m.silenceDuration(m.getOrAddPeer(member.Node)) < returnWait
}

// targetHolders returns the members that should have a partition now, the owner first. A member that is away but expected back is not
// replaced, as long as two replicas remain. The result is empty while the placement is being computed.
func (d *tableDraft) targetHolders(partition int, spare []shard.MemberID) []shard.MemberID {
	if d.targets == nil {
		return nil
	}

	ids := spare[:0]
	hasGaps := len(d.available) < len(d.targets.members)
	for _, i := range d.targets.Holders[partition] {
		if id := d.targets.members[i]; !hasGaps || slices.Contains(d.available, id) {
			ids = append(ids, id)
		}
	}

	for i := partition; len(ids) < min(2, len(d.available)); i++ {
		if id := d.available[i%len(d.available)]; !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	if d.standby != 0 {
		ids = append(ids, d.standby)
	}
	return ids
}

// assignInitialPartitions assigns the partitions of a new cluster, when the expected nodes have joined and the voters are chosen.
func (d *tableDraft) assignInitialPartitions(haveMembersChanged bool) {
	m := d.machine
	joined := 0
	for _, member := range d.Members {
		joined += boolToInt(d.memberHasTable(member.ID, 1))
	}

	isComplete := joined == len(d.Members) && joined > len(m.linkedPeers()) || m.now-m.installedAt >= formingWait
	if haveMembersChanged || joined < m.cfg.Expect || !isComplete {
		return
	}

	d.computeTargetPlacement()
	if d.targets == nil {
		return
	}

	d.Stage = shard.Formed
	if len(d.Members) == 1 {
		d.Stage = shard.Alone
	}
	if d.Imported == 0 { // otherwise the next table loads the partitions from the imported files of the bootstrapping node
		d.assignEmptyPartitions()
	}
	d.setNeedsTwoDisks(m.cfg.Expect >= 3)
}

// assignEmptyPartitions gives each partition all its holders at once. There is no state yet, so nobody has to catch up.
func (d *tableDraft) assignEmptyPartitions() {
	for p := range d.Assignments {
		assignment := shard.Assignment{Term: d.Term, OwnerTerm: d.Term, StartTerm: d.Term}
		for _, id := range d.targetHolders(p, nil) {
			assignment.Replicas = append(assignment.Replicas, shard.Replica{Member: id, Role: shard.Copy})
		}
		assignment.Replicas[0].Role = shard.Owner
		d.Assignments[p] = assignment
	}
	d.Settled = true
}

// setNeedsTwoDisks sets shard.Assignment.NeedsTwoDisks for all partitions. Seal corrects it by the wanted and the present copies.
func (d *tableDraft) setNeedsTwoDisks(isNeeded bool) {
	for p := range d.Assignments {
		d.Assignments[p].NeedsTwoDisks = isNeeded
	}
}

// repairOrRebalanceAssignments repairs the partitions or, if none needs that and mayRebalance is set, moves them one step on. It reports
// whether the table is due.
func (d *tableDraft) repairOrRebalanceAssignments(mayRebalance bool) (shouldPropose bool) {
	d.computeTargetPlacement()
	d.movesLeft = max(minMovesPerTable, entitiesMovedPerTable/max(d.machine.entitiesPerPartition, 1))
	d.movesLeft = maxMovesPerTable.Clamp(d.movesLeft)
	if d.updateAssignments((*assignmentDraft).repairAfterFailures) || d.isUrgent {
		d.Settled = false
		return true
	}
	if !mayRebalance || d.targets == nil {
		return false
	}

	d.Settled = true
	d.fillsLeft = d.countAllowedFills()
	d.updateAssignments((*assignmentDraft).stepTowardTargets)
	return true
}

// countAllowedFills gives second disks priority over third ones, and over moves.
func (d *tableDraft) countAllowedFills() int {
	secondDisks, others := 0, 0
	for p := range d.Assignments {
		if a := &d.Assignments[p]; a.CanAcknowledge() {
			others += a.Count(shard.Filling)
		} else {
			secondDisks += a.Count(shard.Filling)
		}
	}

	if secondDisks == 0 || d.machine.cfg.Store != store.InFiles {
		return shard.Partitions
	}
	return fillsBesideSecondDisks - others
}

// assignmentDraft is one partition's assignment in a tableDraft.
type assignmentDraft struct {
	*tableDraft
	partition       int
	old             *shard.Assignment
	replicas        []shard.Replica
	targetIDs       []shard.MemberID
	startsFromStore bool // the partition starts from the store
	rollsBack       bool // it continues from a replica that has fallen behind
}

// updateAssignments lets update change each assignment. One that differs from the last table gets a new term. It reports whether there was
// one.
func (d *tableDraft) updateAssignments(update func(*assignmentDraft)) (isChanged bool) {
	draft := &assignmentDraft{tableDraft: d}
	for p := range d.Assignments {
		assignment := &d.Assignments[p]
		*draft = assignmentDraft{tableDraft: d, partition: p, old: &d.machine.table.Assignments[p],
			replicas: append(draft.replicas[:0], assignment.Replicas...), targetIDs: d.targetHolders(p, draft.targetIDs)}
		update(draft)
		if slices.Equal(draft.replicas, draft.old.Replicas) && !draft.startsFromStore {
			continue
		}
		isChanged = true
		assignment.Term = d.Term
		assignment.Replicas = slices.Clone(draft.replicas)
		if ownerOf(draft.replicas) != ownerOf(draft.old.Replicas) || draft.startsFromStore {
			assignment.OwnerTerm = d.Term
		}
		if draft.rollsBack {
			assignment.RollbackTerm = d.Term
		}
		if draft.startsFromStore {
			assignment.StartTerm = d.Term
			assignment.RollbackTerm = 0
		}
	}
	return isChanged
}

func ownerOf(replicas []shard.Replica) shard.MemberID {
	if i := slices.IndexFunc(replicas, hasRole(shard.Owner)); i >= 0 {
		return replicas[i].Member
	}
	return 0
}

func hasRole(role shard.Role) func(shard.Replica) bool {
	return func(s shard.Replica) bool { return s.Role == role }
}

func (a *assignmentDraft) replicaOf(id shard.MemberID) *shard.Replica {
	if i := slices.IndexFunc(a.replicas, isReplicaOf(id)); i >= 0 {
		return &a.replicas[i]
	}
	return nil
}

// assignRole assigns a role to a member's current process.
func (a *assignmentDraft) assignRole(id shard.MemberID, role shard.Role) {
	if a.replicaOf(id) == nil {
		a.replicas = append(a.replicas, shard.Replica{Member: id})
	}
	s := a.replicaOf(id)
	s.Role = role
	s.Cold = false
	if s.IsHolder() {
		s.HeldUntil = 0
	}
}

// demoteOrRemoveReplicas removes the matching replicas. Unless there is a database they stay as spares: replicas that get no updates, but
// keep their data (rule 6).
func (a *assignmentDraft) demoteOrRemoveReplicas(matches func(shard.Replica) bool) {
	if a.machine.cfg.Store == store.InDatabase {
		a.replicas = slices.DeleteFunc(a.replicas, matches)
		return
	}

	for i, s := range a.replicas {
		if !matches(s) {
			continue
		}
		a.replicas[i].Role = shard.Spare
		if s.IsHolder() {
			a.replicas[i].HeldUntil = a.Term
		}
	}
}

func (a *assignmentDraft) hasLostMemoryOrIsDown(s shard.Replica) bool {
	return s.Cold || a.members[s.Member].Presence != shard.Up
}

// repairAfterFailures enforces rule 3: the next owner is an in-sync replica that has the state in memory, and a copy is removed only while
// the owner is reachable.
func (a *assignmentDraft) repairAfterFailures() {
	if s := a.replicaOf(ownerOf(a.replicas)); s != nil && a.hasLostMemoryOrIsDown(*s) {
		s.Role = shard.Copy
	}
	if ownerOf(a.replicas) == 0 {
		a.demoteOrRemoveReplicas(hasRole(shard.Filling))
		a.chooseNewOwner()
	}

	isOwnerReached := a.reached[ownerOf(a.replicas)] != nil
	a.demoteOrRemoveReplicas(func(s shard.Replica) bool {
		isDispensable := s.Role == shard.Filling || s.Role == shard.Copy && isOwnerReached
		return a.hasLostMemoryOrIsDown(s) && isDispensable
	})
}

func (a *assignmentDraft) chooseNewOwner() {
	kind := a.machine.cfg.Store
	if !slices.ContainsFunc(a.replicas, shard.Replica.IsHolder) {
		a.promoteFreshestSpareToCopy()
	}
	if id := a.bestOwnerCandidate(func(s shard.Replica) bool { return s.IsHolder() && !s.Cold }); id != 0 {
		a.assignRole(id, shard.Owner)
		return
	}
	if slices.ContainsFunc(a.replicas, a.mayReturnWithMemoryIntact) {
		return
	}

	hasHolders := slices.ContainsFunc(a.replicas, shard.Replica.IsHolder)
	id := a.bestOwnerCandidate(shard.Replica.IsHolder)
	if id == 0 && (kind == store.InDatabase || !hasHolders) {
		if i := slices.IndexFunc(a.targetIDs, func(id shard.MemberID) bool { return a.reached[id] != nil }); i >= 0 {
			id = a.targetIDs[i]
		}
	}

	if id == 0 {
		return
	}

	a.demoteOrRemoveReplicas(shard.Replica.IsHolder)
	a.assignRole(id, shard.Owner)
	a.startsFromStore = true

	if hasHolders || kind == store.InDatabase {
		a.addNotice(FromStore, "start from the store, because no node has them in memory")
	} else {
		a.addNotice(Lost, "begin empty, because all nodes that had them are given up")
	}
}

// promoteFreshestSpareToCopy turns the spare (inactive) replica that was in sync most recently back into a copy.
func (a *assignmentDraft) promoteFreshestSpareToCopy() {
	if len(a.replicas) == 0 {
		return
	}
	if last := slices.MaxFunc(a.replicas, func(a, b shard.Replica) int { return cmp.Compare(a.HeldUntil, b.HeldUntil) }); last.HeldUntil > 0 {
		s := a.replicaOf(last.Member)
		s.Role = shard.Copy
		s.HeldUntil = 0
		a.rollsBack = true
		a.addNotice(Partial, "go on from an older state, because their owner and all copies are given up")
	}
}

// mayReturnWithMemoryIntact reports whether an in-sync replica may come back with the state still in its memory, so that the partition
// should wait for it.
func (a *assignmentDraft) mayReturnWithMemoryIntact(s shard.Replica) bool {
	if !s.IsHolder() || s.Cold {
		return false
	}
	member := a.members[s.Member]
	p := a.machine.getOrAddPeer(member.Node)
	silence := a.machine.silenceDuration(p)
	if p.state == peerLinked { // it lags
		silence = a.machine.now - p.expectedSince
	}
	return member.Presence == shard.Up || silence < warmHolderWait
}

// bestOwnerCandidate returns the best new owner among the reachable members with a matching replica, or 0 if there is none.
func (a *assignmentDraft) bestOwnerCandidate(matches func(shard.Replica) bool) shard.MemberID {
	rank := func(id shard.MemberID) int {
		at := slices.Index(a.targetIDs, id)
		if at < 0 {
			at = len(a.targetIDs) + boolToInt(a.members[id].IsGivingAway())
		}
		return at
	}

	var best shard.MemberID
	for _, s := range a.replicas {
		if isFit := matches(s) && a.reached[s.Member] != nil; isFit && (best == 0 || rank(s.Member) < rank(best)) {
			best = s.Member
		}
	}
	return best
}

// stepTowardTargets moves a partition one step towards the nodes that should hold it. A new replica must have caught up before the one that
// it replaces is dropped (rule 4 of docs/how-it-works/architecture.md).
func (a *assignmentDraft) stepTowardTargets() {
	owner := ownerOf(a.replicas)
	if owner == 0 {
		return
	}

	isPlaced := owner == a.targetIDs[0] && len(a.replicas) == len(a.targetIDs) && a.areAllTargetsHolders()
	a.Settled = a.Settled && (isPlaced || a.matchesTargetsIgnoringSpares())
	if isPlaced || a.reached[owner] == nil {
		return
	}
	if a.machine.planner.damper.holdsReplicas(a.machine.now) && !a.members[owner].IsGivingAway() {
		a.preferCurrentHoldersAsTargets()
	}

	switch filling := slices.IndexFunc(a.replicas, hasRole(shard.Filling)); {
	case filling >= 0 && a.ownerReportsReplicaCaughtUp(owner):
		a.assignRole(a.replicas[filling].Member, shard.Copy)
	case a.tryHandOverOwnership(owner):
		return
	default:
		a.dropSurplusCopies()
	}

	a.chooseNextReplicaToFill()
	if a.countNonDrainingCopies() >= a.WantCopies {
		a.replicas = slices.DeleteFunc(a.replicas, hasRole(shard.Spare))
	}
}

func (a *assignmentDraft) isHolder(id shard.MemberID) bool {
	s := a.replicaOf(id)
	return s != nil && s.IsHolder()
}

func (a *assignmentDraft) areAllTargetsHolders() bool {
	return !slices.ContainsFunc(a.targetIDs, func(id shard.MemberID) bool { return !a.isHolder(id) })
}

// matchesTargetsIgnoringSpares reports whether a partition is on its target nodes, but keeps spare (inactive) replicas because there are
// too few nodes for its copies.
func (a *assignmentDraft) matchesTargetsIgnoringSpares() bool {
	active := len(a.replicas) - (&shard.Assignment{Replicas: a.replicas}).Count(shard.Spare)
	isInPlace := ownerOf(a.replicas) == a.targetIDs[0] && active == len(a.targetIDs) && a.areAllTargetsHolders()
	return isInPlace && len(a.targetIDs) <= a.WantCopies
}

// countNonDrainingCopies returns the number of copies that will stay for now.
func (a *assignmentDraft) countNonDrainingCopies() (n int) {
	for _, s := range a.replicas {
		n += boolToInt(s.Role == shard.Copy && a.keepsCopies(s.Member))
	}
	return n
}

// preferCurrentHoldersAsTargets makes the partition's current owner and copies its target nodes, and adds other nodes only until there are
// enough.
func (a *assignmentDraft) preferCurrentHoldersAsTargets() {
	targets := []shard.MemberID{ownerOf(a.replicas)}
	for _, s := range a.replicas {
		if s.Role == shard.Copy && !a.members[s.Member].IsGivingAway() {
			targets = append(targets, s.Member)
		}
	}

	for _, id := range a.targetIDs {
		if len(targets) <= a.WantCopies && !slices.Contains(targets, id) {
			targets = append(targets, id)
		}
	}
	a.targetIDs = targets
}

// ownerReportsReplicaCaughtUp reports whether the owner has reported in the current term that the partition's new replica has caught up.
func (a *assignmentDraft) ownerReportsReplicaCaughtUp(owner shard.MemberID) bool {
	r := a.reached[owner]
	var filled shard.PartitionSet
	copy(filled[:], r.Filled)
	return r.Cluster == a.Cluster && r.FilledTerm >= a.old.Term && filled.Has(uint16(a.partition))
}

// tryHandOverOwnership lets the owner and a copy swap roles, if that copy should be the owner. A draining owner does not wait until the
// best successor has caught up: one of the owner's workers may be blocked, and no node could then catch up from it. isHandoverWanted is
// true even if the handover has to wait for a later table.
func (a *assignmentDraft) tryHandOverOwnership(owner shard.MemberID) (isHandoverWanted bool) {
	if a.machine.planner.damper.holdsOwner(a.partition, a.machine.now) && !a.members[owner].IsGivingAway() {
		return false
	}

	mustHandOver := a.members[owner].IsGivingAway() && !slices.Contains(a.targetIDs, owner)
	successor := a.bestOwnerCandidate(func(s shard.Replica) bool {
		isWanted := s.Member == a.targetIDs[0] || mustHandOver && !a.members[s.Member].IsGivingAway()
		return s.Role == shard.Copy && isWanted
	})
	if successor == 0 {
		return false
	}

	if a.movesLeft > 0 && a.memberHasTable(successor, a.old.Term) {
		a.movesLeft--
		a.assignRole(owner, shard.Copy)
		a.assignRole(successor, shard.Owner)
	}
	return true
}

// dropSurplusCopies removes surplus copies as soon as the partition can do without them. The remaining replicas must first have received
// the partition table that lists them as in sync. A recovery of the cluster may start from their own table, and would not count a replica
// that this table still lists as catching up.
func (a *assignmentDraft) dropSurplusCopies() {
	isUnaware := func(s shard.Replica) bool {
		return s.IsHolder() && a.keepsCopies(s.Member) && !a.memberHasTable(s.Member, a.old.Term)
	}
	if slices.ContainsFunc(a.replicas, isUnaware) {
		return
	}

	isComplete := a.areAllTargetsHolders()
	copies := a.countNonDrainingCopies()
	hasTwoHolders := copies+boolToInt(!a.members[ownerOf(a.replicas)].Draining) >= 2
	a.demoteOrRemoveReplicas(func(s shard.Replica) bool {
		switch member := a.members[s.Member]; {
		case s.Role != shard.Copy || slices.Contains(a.targetIDs, s.Member):
			return false
		case !a.memberHasTable(s.Member, a.old.OwnerTerm):
			// This member may be the former owner and, not having the new table, still serve reads. While it stays a copy, the new owner cannot
			// acknowledge changes without it (rule 3).
			return false
		case member.IsAiling && hasTwoHolders:
			return true
		case member.IsAiling && a.WantCopies < 2 && a.hasFailingDisk(s.Member): // one disk is enough, and this one would block it
			return true
		case member.IsAiling && !member.Draining:
			return isComplete
		case member.Draining && member.Absence == shard.Stopping && a.machine.cfg.Store == store.InFiles:
			return copies > 0 // the last copy stays: it is the second disk when all nodes start again
		case isComplete:
			return true
		case member.Draining:
			return copies >= a.WantCopies
		}
		copies--
		return copies > a.WantCopies // the targets have changed several times
	})
}

// chooseNextReplicaToFill chooses the next target node that has to catch up on the partition. A transfer to a node that is no longer a
// target stops.
func (a *assignmentDraft) chooseNextReplicaToFill() {
	a.demoteOrRemoveReplicas(func(s shard.Replica) bool { return s.Role == shard.Filling && !slices.Contains(a.targetIDs, s.Member) })
	next := slices.IndexFunc(a.targetIDs, func(id shard.MemberID) bool { return !a.isHolder(id) && a.reached[id] != nil })
	if next < 0 || slices.ContainsFunc(a.replicas, hasRole(shard.Filling)) {
		return
	}

	if draft := (shard.Assignment{Replicas: a.replicas, NeedsTwoDisks: a.old.NeedsTwoDisks}); draft.CanAcknowledge() {
		if a.fillsLeft <= 0 {
			return
		}
		a.fillsLeft--
	}
	a.assignRole(a.targetIDs[next], shard.Filling)
}
