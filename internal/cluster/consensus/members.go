package consensus

import (
	"cmp"
	"slices"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// This file plans the members and voters of the next table.

// planMembers admits the nodes that are linked, marks those that are gone, and removes those that are not expected back.
func (d *tableDraft) planMembers() {
	m := d.machine
	present := []*peer{{id: m.cfg.Self, report: m.Report()}}
	for _, p := range m.linkedPeers() {
		isItsMember := m.linkedPeerOf(p.report.Member) == p && p.report.Member != m.member && !m.isSuperseded(p)
		keepsUp := !m.isLaggingBehindTable(p) && !d.isTooSlowForTables(p)
		if m.isInOrJoiningOurCluster(p.report) && keepsUp && isItsMember {
			present = append(present, p)
		}
	}

	d.applySwappedNodeNames(present)
	for _, p := range present {
		d.admitMember(p.id, p.report)
	}

	for i := range d.Members {
		if member := &d.Members[i]; m.planner.decommissionRequests.has(member.Node.Name, m.now) {
			member.Draining = true
			member.Absence = shard.Decommissioned
		}
	}

	for _, member := range slices.Clone(d.Members) {
		if d.reached[member.ID] != nil {
			continue
		}
		p := m.getOrAddPeer(member.Node)
		presence := d.presenceOfUnreached(&member)
		d.Member(member.ID).Presence = presence
		if presence != member.Presence {
			d.isUrgent = true
		}
		if p.state == peerLeft {
			d.markReplicasMemoryLost(member.ID)
		}
		if presence != shard.Up && d.shouldRemoveMember(&member, p) {
			d.removeMember(member.ID)
		}
	}

	if d.Stage == shard.Alone && len(d.Members) > 1 {
		d.Stage = shard.Formed
	}
}

// planCopies sets the number of copies per partition. With a file store the default rises to 2 with the third member. It falls only when
// an operator shrinks the cluster on purpose (rule 8). If it fell with a lost node, money would be on one disk after the next fault.
func (d *tableDraft) planCopies() {
	switch cfg := &d.machine.cfg; {
	case cfg.Copies != 0:
		d.WantCopies = cfg.Copies
	case cfg.Store != store.InFiles:
		d.WantCopies = 1
	case d.CountStaying() >= 3:
		d.WantCopies = 2
	case d.Stage == shard.Forming || slices.ContainsFunc(d.Members, d.beginsToLeaveWhileRunning):
		d.WantCopies = 1
	default:
		d.WantCopies = min(d.WantCopies, 2)
	}
}

// beginsToLeaveWhileRunning reports whether this table is the one that decommissions a member, and whether that member is running.
func (d *tableDraft) beginsToLeaveWhileRunning(member shard.Member) bool {
	old := d.machine.table.Member(member.ID)
	isNew := old != nil && !old.IsLeaving()
	return isNew && member.IsLeaving() && d.reached[member.ID] != nil
}

// applySwappedNodeNames renames the members that have come back under each other's names, for example because two volumes were mixed up. A
// member is a data directory, whatever its name. So none of them replaces another.
func (d *tableDraft) applySwappedNodeNames(present []*peer) {
	names := map[shard.MemberID]string{}
	for _, p := range present {
		if member := d.Member(p.report.Member); member != nil && member.Node.Name != p.id.Name {
			names[member.ID] = p.id.Name
		}
	}

	if len(names) < 2 {
		return
	}

	renamed := slices.Clone(d.Members)
	isTaken := map[string]bool{}
	for i := range renamed {
		name := cmp.Or(names[renamed[i].ID], renamed[i].Node.Name)
		if isTaken[name] {
			return
		}
		renamed[i].Node.Name = name
		isTaken[name] = true
	}
	d.Members = renamed
}

// admitMember adds a node that the leader has a link to, or marks it as up. If the node has the name of an existing member but another data
// directory, it replaces that member.
//
// With a file store, the replacement waits until the old member is no longer an in-sync replica, which needs an owner for each of its
// partitions. Until then the old member's directory may be the last one that is left, and may just be unmounted. Only an operator may
// abandon it (rule 3).
func (d *tableDraft) admitMember(node shard.NodeID, r *Report) {
	if old := d.MemberByName(node.Name); old != nil && old.ID != r.Member {
		if old.ID == d.machine.member || d.machine.cfg.Store == store.InFiles && holdsAnyPartition(d.Table, old.ID) {
			return
		}
		d.removeMember(old.ID)
		d.isUrgent = true
	}

	member := d.Member(r.Member)
	switch {
	case member == nil && len(d.Members) >= MaxMembers:
		return
	case member == nil:
		d.Members = append(d.Members, shard.Member{ID: r.Member})
		member = &d.Members[len(d.Members)-1]
	case member.Node != node:
		d.markReplicasMemoryLost(member.ID)
		d.isUrgent = true
		member.IsAiling = false // it may have been repaired. If not, that shows within seconds
		member = d.moveMemberToEnd(member.ID)
	}

	member.Node = node
	member.Zone = r.Zone
	member.Presence = shard.Up
	d.reached[r.Member] = r
	if member.Absence != shard.Decommissioned {
		member.Draining = r.Draining
		member.Absence = min(r.Absence, shard.Leaving)
	}
}

// moveMemberToEnd makes a member the newest one. Clients prefer to reconnect to the newest member, which a rolling restart has already
// passed. So such a restart moves each client at most twice.
func (d *tableDraft) moveMemberToEnd(id shard.MemberID) *shard.Member {
	moved := *d.Member(id)
	d.Members = append(slices.DeleteFunc(d.Members, func(m shard.Member) bool { return m.ID == id }), moved)
	return &d.Members[len(d.Members)-1]
}

// presenceOfUnreached returns whether a member that the leader does not reach counts as up, silent or ended. It stays up while there is
// doubt.
func (d *tableDraft) presenceOfUnreached(member *shard.Member) shard.Presence {
	m := d.machine
	p := m.getOrAddPeer(member.Node)
	isSuccessor := func(o *peer) bool { return o.id.Name == p.id.Name && o != p && !m.isSuperseded(o) }
	isReplaced := slices.ContainsFunc(m.linkedPeers(), isSuccessor)
	switch {
	case p.state == peerLeft || isReplaced:
		return shard.Ended
	case member.Presence != shard.Up:
		return member.Presence
	case p.state == peerLinked && p.report != nil: // it lags or is in another cluster, so no voter has backed its lease lately
		if m.isInOrJoiningOurCluster(p.report) || m.now-m.installedAt > timing.Lease {
			return shard.Silent
		}
	case m.isReachableByOtherPeers(p.id):
	case m.isRefusingConnections(p):
		return shard.Ended
	case m.log.hasQuorum(func(id shard.MemberID) bool {
		return d.reached[id] != nil && slices.Contains(d.reached[id].Lapsed, ShortID(p.id))
	}):
		return shard.Silent
	}
	return shard.Up
}

// shouldRemoveMember reports whether a member that is not up leaves the table.
func (d *tableDraft) shouldRemoveMember(member *shard.Member, p *peer) bool {
	m := d.machine
	if m.planner.forgetRequests.has(member.Node.Name, m.now) {
		d.addNotice(Forgotten, "node "+member.Node.Name+" is no longer waited for")
		return true
	}
	if member.Voter {
		return false
	}
	if member.IsLeaving() || d.Stage == shard.Forming {
		return !holdsAnyPartition(d.Table, member.ID)
	}
	if m.cfg.HasDir { // rule 9: it is expected back until an operator removes it, so that gamed check and the alerts go on missing it
		return false
	}

	hasReplica := func(a shard.Assignment) bool { return slices.ContainsFunc(a.Replicas, isReplicaOf(member.ID)) }
	return m.silenceDuration(p) > removeSilentAfter && !slices.ContainsFunc(d.Assignments[:], hasReplica)
}

// markReplicasMemoryLost records that a member's process has exited, so that only the files of its replicas are left.
func (d *tableDraft) markReplicasMemoryLost(id shard.MemberID) {
	for p := range d.Assignments {
		assignment := &d.Assignments[p]
		if i := slices.IndexFunc(assignment.Replicas, isReplicaOf(id)); i >= 0 && !assignment.Replicas[i].Cold {
			assignment.Replicas = slices.Clone(assignment.Replicas)
			replica := &assignment.Replicas[i]
			replica.Cold = true
			if replica.IsHolder() {
				replica.Role = shard.Copy
			} else {
				replica.Role = shard.Spare
			}
		}
	}
}

// removeMember removes a member and its replicas.
func (d *tableDraft) removeMember(id shard.MemberID) {
	d.Members = slices.DeleteFunc(d.Members, func(m shard.Member) bool { return m.ID == id })
	for p := range d.Assignments {
		if assignment := &d.Assignments[p]; slices.ContainsFunc(assignment.Replicas, isReplicaOf(id)) {
			assignment.Replicas = slices.DeleteFunc(slices.Clone(assignment.Replicas), isReplicaOf(id))
		}
	}
}

const maxVoters = 5

// planVoters keeps 1, 3 or 5 voters. An even number would survive no more failures than the odd one below it. Silent and stopping members
// count, so the number falls only when a member leaves permanently.
func (d *tableDraft) planVoters() {
	staying := slices.DeleteFunc(slices.Clone(d.Members), func(m shard.Member) bool { return m.IsLeaving() })
	pool := slices.DeleteFunc(staying, func(m shard.Member) bool { return !m.Voter && !d.mayBecomeVoter(m.ID) })
	count := min(len(pool), maxVoters)
	count -= 1 - count%2
	chosen := map[shard.MemberID]bool{}
	inZone := map[string]int{}
	informed := 0
	for range count {
		best := slices.MinFunc(pool, func(a, b shard.Member) int {
			return cmp.Or(
				boolToInt(a.Presence != shard.Up)-boolToInt(b.Presence != shard.Up),
				boolToInt(a.Draining)-boolToInt(b.Draining),
				inZone[a.Zone]-inZone[b.Zone],
				boolToInt(b.Voter)-boolToInt(a.Voter),
				boolToInt(b.ID == d.machine.member)-boolToInt(a.ID == d.machine.member))
		})
		pool = slices.DeleteFunc(pool, func(m shard.Member) bool { return m.ID == best.ID })
		chosen[best.ID] = true
		inZone[best.Zone]++
		informed += boolToInt(d.memberHasTable(best.ID, 1))
	}

	if 2*informed <= len(chosen) { // too few of the new voters have a table, so they could not commit the change
		return
	}
	for i := range d.Members {
		d.Members[i].Voter = chosen[d.Members[i].ID]
	}
}

// mayBecomeVoter reports whether a member is reachable, and can never vote twice in a term. A node saves no vote before its first table. A
// blank node loses its member id with that vote, but a survivor of a recovery keeps its id.
func (d *tableDraft) mayBecomeVoter(id shard.MemberID) bool {
	r := d.reached[id]
	return r != nil && (r.Cluster == d.Cluster || r.Cluster == 0)
}

// memberHasTable reports whether a member is reachable, and has a table of this cluster whose term is at least minTerm.
func (d *tableDraft) memberHasTable(id shard.MemberID, minTerm uint64) bool {
	r := d.reached[id]
	return r != nil && r.Cluster == d.Cluster && r.hasInstalled(minTerm)
}

// plannerState is what a node keeps in case it is the leader.
type plannerState struct {
	forgetRequests, decommissionRequests operatorRequests
	damper                               flapDamper
	linkLostAt                           time.Duration // when a link last went down
	plannedAt                            time.Duration
	isIdle                               bool // the last plan changed nothing, and the table is settled
	placement                            memberPlacement
	unusedDraft                          *shard.Table // an idle leader drafts a table of 64 KB in each tick
}

const operatorRequestTTL = 10 * time.Second // how long a Forget or Decommission stays valid while it has not taken effect

// operatorRequests maps a member's name to the time of an operator's request about it.
type operatorRequests map[string]time.Duration

func (r *operatorRequests) record(nodeName string, now time.Duration) {
	if *r == nil || len(*r) > MaxMembers {
		*r = operatorRequests{}
	}
	(*r)[nodeName] = now
}

func (r *operatorRequests) has(nodeName string, now time.Duration) bool {
	at, ok := (*r)[nodeName]
	return ok && now-at < operatorRequestTTL
}

// dropRequestsForRemoved forgets the requests about members that a table has removed. They are not meant for the next member of that name.
func (s *plannerState) dropRequestsForRemoved(old, next *shard.Table) {
	for i := range old.Members {
		if member := &old.Members[i]; next.Member(member.ID) == nil {
			delete(s.forgetRequests, member.Node.Name)
			delete(s.decommissionRequests, member.Node.Name)
		}
	}
}
