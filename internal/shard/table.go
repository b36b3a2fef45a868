// Package shard finds the node that runs an entity, and runs this node's entities on a few goroutines.
//
// It has three components. The Table names the owner of each partition. The Router delivers a message here when this node owns the entity,
// and otherwise sends it over one hop to the owner. The Workers are n goroutines that run the m entities of this node.
//
//	ws := shard.NewWorkers(shard.Options{Dispatch: shard.Sharded, Workers: 8, New: newEntity})
//	r := shard.NewRouter(self, local, mesh) // local.Post calls ws.Post
//	r.Install(table)                        // for each table that the cluster agrees on
//	err := r.Route(&e)                      // e.Key is "player/ann": its entity handles e, here or on another node
//	r.Close()
//	ws.Close()
package shard

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/envelope"
)

// MaxCopies is the largest value of --copies.
const MaxCopies = 3

// NodeID identifies one process of a node: its name and a boot id that is new at each start.
type NodeID = envelope.NodeID

// None is the index that stands for "no node".
const None = ^uint16(0)

// ClusterID is the random number that a cluster gets when it is bootstrapped. 0 means no cluster.
type ClusterID uint64

func (id ClusterID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// MemberID is a node's id in Raft. It belongs to the node's data directory, or to its process if it has none.
type MemberID uint64

// Table is the shard map. It lists the members of a cluster, and assigns each partition to its replicas. It is immutable once published.
type Table struct {
	Cluster     ClusterID
	Parent      ClusterID // the cluster from which this one was recovered; 0: it was bootstrapped
	Imported    uint64    // identifies the import with which the cluster began; 0: there was none
	Term        uint64    // the number of the table in the cluster's history; 0 only in the empty table
	Stage       Stage
	WantCopies  int      // the leader's --copies; by default 1, or 2 once there have been three members with a file store
	Settled     bool     // every partition with an owner is on the nodes that should have it, so no move follows
	Members     []Member // the longest-standing one first
	Assignments [Partitions]Assignment

	// ImportedTerm is the highest term of the imported entities. Their versions count as acknowledged. 0: there was no import, or a leader
	// of 0.5.0 has dropped the field.
	ImportedTerm uint64

	// Predecessors are the clusters that had this one's database before it, the latest one last. A leader of 0.5.0 drops them.
	Predecessors []ClusterID

	// Seal derives the fields below. They are all that the routing of messages needs.
	Nodes         []NodeID           // the processes of the members that are up
	Missing       []Missing          // the processes of the other members
	Owner         [Partitions]uint16 // index into Nodes, or None: the partition is unavailable
	PartitionTerm [Partitions]uint64 // Assignment.OwnerTerm. Callers retry their pending calls when it changes
	OwnerTerm     uint64             // the last Term in which any owner changed. Only such a change disturbs a running tally

	IsCutOff bool // a node without a majority has derived this table locally: see CutOff

	standIns PartitionSet // see HasStandIn
}

// Stage is how far a cluster has progressed since its bootstrap.
type Stage uint8

// The stages.
const (
	Formed  Stage = iota
	Forming       // it waits until --expect nodes have joined. No partition has an owner yet
	Alone         // one node bootstrapped it, and no other has ever joined
)

// Member is a node that the table lists.
type Member struct {
	ID       MemberID
	Node     NodeID // its latest process
	Zone     string
	Presence Presence
	Voter    bool
	Draining bool    // it has asked to hand off its partitions, or an operator has decommissioned it
	Absence  Absence // while it is Draining: for how long
	IsAiling bool    // it is slow, so the leader prefers other members for partitions

	AilingCount uint8 // how often it has become unhealthy since its last healthy hour, at most 5
}

// Absence specifies for how long a draining member gives up its partitions (rule 9 of docs/how-it-works/architecture.md).
type Absence uint8

// The values of Absence. A member without a data directory always leaves permanently.
const (
	Drained        Absence = iota // until an operator ends the drain, or it restarts. It keeps its vote, unless a learner takes it
	Stopping                      // like Drained, but with a file store its partitions wait a while for its return
	Leaving                       // permanently: it also gives its vote up, and leaves the table when it exits
	Decommissioned                // like Leaving, but requested by an operator; it survives a restart
)

// IsGivingAway reports whether the member should have no partitions.
func (m *Member) IsGivingAway() bool { return m.Draining || m.IsAiling }

// IsAvailable reports whether partitions can go to the member.
func (m *Member) IsAvailable() bool { return m.Presence == Up && !m.IsGivingAway() }

// IsLeaving reports whether the member will not come back.
func (m *Member) IsLeaving() bool { return m.Draining && m.Absence >= Leaving }

// Presence describes whether the leader can reach a member.
type Presence uint8

// The values of Presence.
const (
	Up     Presence = iota
	Silent          // unresponsive: it may be paused, or behind a network partition
	Ended           // it left gracefully, or its port refuses connections
)

// Missing is a member that is not up.
type Missing struct {
	ID   NodeID
	Dead bool // its presence is Ended
}

// Assignment lists the replicas of one partition. Tables share the replicas of assignments that did not change.
type Assignment struct {
	Term      uint64    // the table that last changed this assignment: the fencing token
	OwnerTerm uint64    // the table that named the current owner
	StartTerm uint64    // the table that last started the partition from the store. Older state in memory must be dropped
	Replicas  []Replica // at most one owner and one node that is catching up. Both are up, and neither is Cold

	// NeedsTwoDisks is set while two copies are wanted: from the first table of a cluster that expects three nodes, and otherwise from the
	// partition's first copy on. The loss of a node never clears it. Ask RequiredDisks.
	NeedsTwoDisks bool
	// LoneSince is the first of the tables in which the partition has had too few holders to acknowledge a durable change. It is 0 while
	// CanAcknowledge is true, or if a leader of 0.5.0 has dropped the field.
	LoneSince uint64
	// RollbackTerm is the table that last continued the partition from a replica that may have fallen behind: in a recovery, or
	// because all holders were given up. It is 0 after a start from the store, or if a leader of 0.5.0 has dropped the field.
	RollbackTerm uint64
}

// HistoryTerm returns the last table after which the partition may have been behind what clients have seen. Its streams jump for that.
func (a *Assignment) HistoryTerm() uint64 { return max(a.StartTerm, a.RollbackTerm) }

// RequiredDisks returns on how many disks a durable change must be before it is acknowledged, with a file store (rule 8 of
// docs/how-it-works/architecture.md). It must be on the disk of every holder too.
func (a *Assignment) RequiredDisks() int {
	if a.NeedsTwoDisks {
		return 2
	}
	return 1
}

// CanAcknowledge reports whether the partition has an owner, and holders for the RequiredDisks.
func (a *Assignment) CanAcknowledge() bool {
	return a.Count(Owner) == 1 && 1+a.Count(Copy) >= a.RequiredDisks()
}

// HasMissedNothing reports whether no durable change was acknowledged without one of the partition's replicas. That is so for a holder. It
// is so for a former holder as long as the partition has not been able to acknowledge anything since.
func (a *Assignment) HasMissedNothing(r Replica) bool {
	return r.IsHolder() || a.LoneSince != 0 && r.HeldUntil >= a.LoneSince
}

// IsReplicated reports whether at least two of the partition's replicas are holders, or have been.
func (a *Assignment) IsReplicated() bool {
	count := 0
	for _, r := range a.Replicas {
		if r.IsHolder() || r.HeldUntil > 0 {
			count++
		}
	}
	return count >= 2
}

// Replica is what one member has of a partition.
type Replica struct {
	Member    MemberID
	Role      Role
	Cold      bool   // the member has restarted since it got the replica, so only its files are left
	HeldUntil uint64 // the table in which it stopped being the owner or a copy; 0: it still is one, or never was
}

// Role is a node's responsibility for a partition.
type Role uint8

// The roles. The owner and the copies, which have all acknowledged state of a partition, are together called its holders.
const (
	Nothing Role = iota
	Spare        // not in sync, and receives nothing at the moment. It keeps its data, in case the owner and all copies are lost
	Filling      // it is catching up, and does not count as a copy yet
	Copy         // it has all acknowledged state
	Owner        // it runs the entities
)

var roleNames = [...]string{Nothing: "nothing", Spare: "spare", Filling: "filling", Copy: "copy", Owner: "owner"}

func (r Role) String() string { return roleNames[r] }

// IsHolder reports whether the replica is the owner or a copy.
func (r Replica) IsHolder() bool { return r.Role.IsHolder() }

// IsHolder reports whether the role is Owner or Copy.
func (r Role) IsHolder() bool { return r >= Copy }

// PartitionOf returns the partition of a key such as "player/ann" or "chat/lobby".
func PartitionOf(key string) uint16 { return uint16(xxhash.Sum64String(key) % Partitions) }

// OwnerOf returns the owner of a partition. It returns false when the partition has no owner or does not exist.
func (t *Table) OwnerOf(partition uint16) (NodeID, bool) {
	if partition >= Partitions || int(t.Owner[partition]) >= len(t.Nodes) {
		return NodeID{}, false
	}
	return t.Nodes[t.Owner[partition]], true
}

// OwnedBy returns the partitions that a process owns.
func (t *Table) OwnedBy(node NodeID) (partitions PartitionSet) {
	for p := range uint16(Partitions) {
		if owner, ok := t.OwnerOf(p); ok && owner == node {
			partitions.Add(p)
		}
	}
	return partitions
}

// Has reports whether a process is a member and up. Another process of the same node does not count.
func (t *Table) Has(id NodeID) bool { return slices.Contains(t.Nodes, id) }

// Member returns the member with an id, or nil.
func (t *Table) Member(id MemberID) *Member {
	return t.findMember(func(m *Member) bool { return m.ID == id })
}

// MemberOf returns the member whose latest process is node, or nil.
func (t *Table) MemberOf(node NodeID) *Member {
	return t.findMember(func(m *Member) bool { return m.Node == node })
}

// MemberByName returns the member with a name, or nil.
func (t *Table) MemberByName(name string) *Member {
	return t.findMember(func(m *Member) bool { return m.Node.Name == name })
}

func (t *Table) findMember(matches func(*Member) bool) *Member {
	for i := range t.Members {
		if matches(&t.Members[i]) {
			return &t.Members[i]
		}
	}
	return nil
}

// CountStaying returns how many members are not leaving. Those that are down count.
func (t *Table) CountStaying() (count int) {
	for i := range t.Members {
		if !t.Members[i].IsLeaving() {
			count++
		}
	}
	return count
}

// Voters returns the members that vote in Raft.
func (t *Table) Voters() []Member {
	return slices.DeleteFunc(slices.Clone(t.Members), func(m Member) bool { return !m.Voter })
}

// Roles returns the role of a process for every partition. An owner or copy that has restarted (Replica.Cold) runs no entities and confirms
// no replicated changes, so its role is Spare.
func (t *Table) Roles(node NodeID) (roles [Partitions]Role) {
	m := t.MemberOf(node)
	if m == nil {
		return roles
	}

	for partition := range t.Assignments {
		for _, r := range t.Assignments[partition].Replicas {
			if r.Member == m.ID && r.Cold {
				roles[partition] = Spare
			} else if r.Member == m.ID {
				roles[partition] = r.Role
			}
		}
	}
	return roles
}

// NodesWithRole returns the latest processes of the members that have a role for a partition, even if they have restarted since.
func (t *Table) NodesWithRole(role Role, partition uint16) (nodes []NodeID) {
	for _, r := range t.Assignments[partition].Replicas {
		if r.Role == role {
			nodes = append(nodes, t.Member(r.Member).Node)
		}
	}
	return nodes
}

// CopiesOf returns the nodes that have all acknowledged state of a partition, without its owner.
func (t *Table) CopiesOf(partition uint16) []NodeID { return t.NodesWithRole(Copy, partition) }

// Count returns how many replicas have a role.
func (a *Assignment) Count(role Role) (n int) {
	for _, r := range a.Replicas {
		if r.Role == role {
			n++
		}
	}
	return n
}

// UnderReplicated returns the partitions that have fewer copies than they should and could have.
func (t *Table) UnderReplicated() (short PartitionSet) {
	staying := 0
	for _, m := range t.Members {
		if m.IsAvailable() {
			staying++
		}
	}

	for p := range uint16(Partitions) {
		if t.Owner[p] != None && t.Assignments[p].Count(Copy) < min(t.WantCopies, staying-1) {
			short.Add(p)
		}
	}
	return short
}

// IsFullyReplicated reports whether no partition is under-replicated.
func (t *Table) IsFullyReplicated() bool { return t.UnderReplicated() == PartitionSet{} }

// HasTooFewNodes reports whether fewer nodes are up than an owner and its copies need. A single node is not a cluster yet.
func (t *Table) HasTooFewNodes() bool { return len(t.Nodes) > 1 && len(t.Nodes) <= t.WantCopies }

// IsDegraded reports whether a member is missing or unhealthy, the cluster has too few nodes for its copies, or a removed owner or copy is
// not replaced yet. A join alone degrades nothing.
func (t *Table) IsDegraded() bool {
	hasAiling := slices.ContainsFunc(t.Members, func(m Member) bool { return m.IsAiling })
	if len(t.Missing) > 0 || t.HasTooFewNodes() || hasAiling {
		return true
	}

	short := t.UnderReplicated()
	for p := range short.All {
		if slices.ContainsFunc(t.Assignments[p].Replicas, func(r Replica) bool { return r.HeldUntil > 0 }) {
			return true
		}
	}
	return false
}

// HasReturned reports whether a restarted node is again the owner or a copy of every partition that still lists it as a former or cold
// replica. A partition that has no owner yet, or has just started from the store and has no copy yet, counts only if waitsForStart is set.
func (t *Table) HasReturned(node NodeID, waitsForStart bool) bool {
	m := t.MemberOf(node)
	if m == nil {
		return false
	}

	isOwnFormerHolder := func(r Replica) bool { return r.Member == m.ID && (r.HeldUntil > 0 || r.Cold) }
	for p := range t.Assignments {
		a := &t.Assignments[p]
		isStarting := t.Owner[p] == None || a.OwnerTerm == a.StartTerm && a.Count(Copy) == 0
		if (waitsForStart || !isStarting) && slices.ContainsFunc(a.Replicas, isOwnFormerHolder) {
			return false
		}
	}
	return true
}

// Hash identifies an agreed table among those of all clusters.
func (t *Table) Hash() uint64 { return xxhash.Sum64String(fmt.Sprint(t.Cluster, t.Term, t.IsCutOff)) }

// Follows reports whether t belongs to the same history as old: to the same cluster, or to one that was recovered from it.
func (t *Table) Follows(old *Table) bool {
	return old.Term == 0 || t.Cluster == old.Cluster || t.Parent == old.Cluster
}

// Seal derives the fields for routing from Members and Assignments, and returns t. It also establishes the invariants of NeedsTwoDisks and
// LoneSince, which a table from 0.5.0 does not have. Call it once, before the table is published.
func (t *Table) Seal() *Table {
	t.Nodes = nil
	t.Missing = nil
	t.OwnerTerm = 0

	index := make(map[MemberID]uint16, len(t.Members))
	for _, m := range t.Members {
		if m.Presence == Up {
			index[m.ID] = uint16(len(t.Nodes))
			t.Nodes = append(t.Nodes, m.Node)
		} else {
			t.Missing = append(t.Missing, Missing{m.Node, m.Presence == Ended})
		}
	}

	for p := range t.Assignments {
		assignment := &t.Assignments[p]
		t.Owner[p] = None
		t.PartitionTerm[p] = assignment.OwnerTerm
		t.OwnerTerm = max(t.OwnerTerm, assignment.OwnerTerm)
		assignment.NeedsTwoDisks = t.WantCopies >= 2 && (assignment.NeedsTwoDisks || assignment.IsReplicated())
		if assignment.CanAcknowledge() {
			assignment.LoneSince = 0
		}

		for _, r := range assignment.Replicas {
			if r.Role == Owner {
				t.Owner[p] = index[r.Member]
			}
		}
	}
	return t
}

// CutOff returns the table by which nodes without a majority keep serving from memory. Each partition runs on the first of its owner and
// its copies that is among the reached nodes and has not restarted. All other replicas become spares, so nothing is replicated and nothing
// is dropped.
func (t *Table) CutOff(reached []NodeID) *Table {
	cut := *t
	cut.IsCutOff = true
	cut.Members = slices.Clone(t.Members)

	for i := range cut.Members {
		if m := &cut.Members[i]; m.Presence == Up && !slices.Contains(reached, m.Node) {
			m.Presence = Silent
		}
	}

	for p := range cut.Assignments {
		a := &cut.Assignments[p]
		a.Replicas = slices.Clone(a.Replicas)
		slices.SortStableFunc(a.Replicas, func(x, y Replica) int { return int(y.Role) - int(x.Role) })
		first := slices.IndexFunc(a.Replicas, func(r Replica) bool { return r.IsHolder() && !r.Cold && cut.Member(r.Member).Presence == Up })
		for i := range a.Replicas {
			a.Replicas[i].Role = Spare
		}
		if first >= 0 {
			a.Replicas[first].Role = Owner
		}
	}

	cut.Seal()
	for p := range uint16(Partitions) {
		agreed, _ := t.OwnerOf(p)
		if owner, _ := cut.OwnerOf(p); owner != agreed {
			// A new term makes callers retry their pending calls.
			cut.PartitionTerm[p] = t.Term
			cut.OwnerTerm = t.Term
			cut.standIns.Add(p)
		}
	}
	return &cut
}

// HasStandIn reports whether the table is cut off, and a partition runs on another node than its agreed owner. Such a stand-in may lack
// the owner's last changes, and what it does is discarded unless it becomes the agreed owner.
func (t *Table) HasStandIn(partition uint16) bool { return t.standIns.Has(partition) }

// TableOf returns a table in which the first node owns all partitions, and the others are their copies.
func TableOf(term uint64, nodes ...NodeID) *Table {
	t := &Table{Cluster: 1, Term: term, WantCopies: 1, Settled: true}
	var replicas []Replica
	for i, node := range nodes {
		t.Members = append(t.Members, Member{ID: MemberID(i + 1), Node: node})
		replicas = append(replicas, Replica{Member: MemberID(i + 1), Role: Copy})
	}

	replicas[0].Role = Owner
	for p := range t.Assignments {
		t.Assignments[p] = Assignment{Term: term, OwnerTerm: term, Replicas: replicas}
	}
	return t.Seal()
}

// Initial returns the empty table that all callers share. Do not change it.
func Initial() *Table { return empty }

// Empty returns a new empty table, in which no partition has an owner.
func Empty() *Table { return new(Table).Seal() }

var empty = Empty()

// IsComplete reports whether the table is settled and has all members, so that the cluster can afford to lose a node.
func (t *Table) IsComplete() bool {
	return t.Settled && len(t.Missing) == 0 && len(t.Nodes) == len(t.Members)
}
