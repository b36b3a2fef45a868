package agreement

import (
	"time"

	"gamed/internal/shard"
)

// Position identifies the table that a node has.
type Position struct {
	Term        uint64
	Coordinator string
	Hash        uint64
}

// PositionOf returns the position of a node that has installed t.
func PositionOf(t *shard.Table) Position {
	return Position{Term: t.Term, Coordinator: t.Coordinator, Hash: t.Hash}
}

// newer is shard.Table.Newer for positions.
func (p Position) newer(q Position) bool {
	if p.Term != q.Term {
		return p.Term > q.Term
	}
	return p.Coordinator > q.Coordinator
}

// conflicts reports whether two different tables have the same (term, coordinator). That happens when a node restarts and has forgotten its
// last term.
func (p Position) conflicts(q Position) bool {
	return p.Term == q.Term && p.Coordinator == q.Coordinator && p.Hash != q.Hash
}

// Event is something that happened to a node. The types below are the only events.
type Event interface{ event() }

// Tick reports that time has passed. Send one at least as often as Machine.Wake asks for it.
type Tick struct{}

// Seen reports that gossip knows a live node. This alone does not change the table.
type Seen struct {
	ID       shard.NodeID
	Draining bool
}

// Lost reports that gossip has declared a node dead.
type Lost struct{ ID shard.NodeID }

// LinkUp reports that the mesh link to a node works in both directions.
type LinkUp struct{ ID shard.NodeID }

// LinkDown reports that the link to a node no longer works.
type LinkDown struct {
	ID     shard.NodeID
	Closed bool          // the connection was closed or reset; false: the other side fell silent
	Silent time.Duration // how long the other side had been silent when the link was given up
	Detour bool          // its detour broke: the cause is the peer or the third node
}

// Refused reports that a node's mesh port refused a connection, so no process listens there. It counts only if the node's link was closed
// before.
type Refused struct{ ID shard.NodeID }

// Report is what a linked node says about itself. It comes with the hello of the link, with each heartbeat, and with each answer to one of
// our heartbeats. Machine.Report makes it.
//
// While Ahead is set, the sender backs no lease under the table at Position. Before the first table, Vote.Promised.Round is the term up to
// which the sender agrees to found no cluster.
type Report struct {
	From      shard.NodeID
	Position  Position
	Member    bool          // it is a member of the table at Position
	Founding  bool          // quorum: it has agreed to found a cluster with that table, and is not in any cluster yet
	Ahead     uint64        // hash of a newer table that leaves out this node, or that it has accepted and that leaves out others; 0: none
	Contested bool          // it knows a larger fencing token than one in the table, or the same token for another owner
	InForce   bool          // quorum: the leases of the nodes that the table left out have ended
	Fence     time.Duration // quorum: how long leases that it backed may still run, of nodes that its table left out
	Filled    shard.PartSet // partitions whose filling node, by the table at Position, is known to have everything
	Spares    shard.PartSet // of which it has some state
	Links     []uint64      // boot ids of the nodes to which it has working links; only the upper half of each must be right
	Draining  bool
	Merged    bool          // it has no commands left from the other side of a split
	Vote      Vote          // quorum: its vote on the table after the one at Position
	Sent      time.Duration // when we sent the heartbeat that this report answers, on the clock of Step; 0: it is not an answer
}

// Received reports that a table arrived. The shell has checked that it is well formed.
type Received struct {
	From  shard.NodeID
	Table *shard.Table
}

// Asked reports that a node wants our table.
type Asked struct{ From shard.NodeID }

// Left reports that a node has left for good. Nothing more will come from this life of it.
type Left struct{ ID shard.NodeID }

// Filled reports partitions whose filling node has everything. This node owns them by the table with this hash, and from now on waits
// for that node like for a copy.
type Filled struct {
	Table uint64
	Parts shard.PartSet
}

// Holdings says what state this node has beside what the table says.
type Holdings struct {
	Floor    uint64        // the store refuses owners up to this term: a coordinator gives all partitions larger ones
	Spares   shard.PartSet // partitions of which this node has some state, see replica.Partitions.Spares
	Entities int           // average number of entities in a partition. It decides how many owners one table changes
	Merged   uint64        // the owners have all commands that this node put aside up to the table of this Term
}

// Drain says whether this node should give away all its partitions.
type Drain struct{ On bool }

// Leave reports that this node leaves the cluster. It takes no further part.
type Leave struct{}

// Told reports that a changed Report is now in use: from now on every heartbeat of a peer is answered with it, and with no earlier one.
// Send it whenever the published Report has changed. What this node promises in the Report counts from that moment.
type Told struct{}

// Suspended reports that the process may have stood still for longer than MaxGap, although the monotonic clock shows no gap.
type Suspended struct{}

// MaxGap is the longest time for which a node may stand still and then act without asking its peers.
const MaxGap = 1200 * time.Millisecond

// Forget reports that an operator has given up a missing node, so state that only this node had is lost. Send it to all nodes; the
// coordinator acts on it. It has no effect on a node that is connected.
type Forget struct{ Name string }

func (Tick) event()      {}
func (Seen) event()      {}
func (Lost) event()      {}
func (LinkUp) event()    {}
func (LinkDown) event()  {}
func (Refused) event()   {}
func (Report) event()    {}
func (Received) event()  {}
func (Asked) event()     {}
func (Left) event()      {}
func (Filled) event()    {}
func (Holdings) event()  {}
func (Drain) event()     {}
func (Suspended) event() {}
func (Told) event()      {}
func (Leave) event()     {}
func (Forget) event()    {}

// Action is something that the shell must do. Actions must be done in the order in which they are returned.
type Action interface{ action() }

// Install replaces this node's table. The (term, coordinator) of the new table is larger than that of any table before.
type Install struct {
	Table *shard.Table
	Made  bool // made by this node
}

// Send sends the table to a node. It may be lost.
type Send struct {
	To    shard.NodeID
	Table *shard.Table
}

// Fetch asks a node for its table. It may be lost.
type Fetch struct{ To shard.NodeID }

// Replaced says that the cluster contains another life of this node, so this process must stop.
type Replaced struct{ By shard.NodeID }

// Lease says until when, on the clock of Step, this node may act as an owner: handle messages and let effects leave. It may end earlier
// than the lease before. Without a Lease action the node must not act.
type Lease struct{ Until time.Duration }

// Probe asks for an immediate heartbeat to all linked nodes, with the Report as it is after this step. Either this process was paused and
// knows less than the others, or the others should not have to wait for the Report. It is the last action of a step.
type Probe struct{}

// Absorbed reports that this node made a table that absorbs the other side of a split. An earlier action has installed the table.
type Absorbed struct{ Rival *shard.Table }

// Emptied reports that this node made a table in which partitions start empty, because all nodes that had their state are surely gone.
type Emptied struct {
	Partitions int
	Nodes      []shard.NodeID // the last nodes that had the state
}

// Partial reports that this node made a table in which partitions continue from an older state. The nodes that had everything are dead.
type Partial struct {
	Partitions int
	Nodes      []shard.NodeID // the nodes that had everything
}

// Forgotten reports that a table made by this node no longer waits for a missing node, as Forget asked.
type Forgotten struct{ ID shard.NodeID }

// Refuse reports that a node sent something impossible, which was ignored.
type Refuse struct {
	From shard.NodeID
	Why  string
}

func (Install) action()   {}
func (Send) action()      {}
func (Fetch) action()     {}
func (Replaced) action()  {}
func (Lease) action()     {}
func (Probe) action()     {}
func (Absorbed) action()  {}
func (Emptied) action()   {}
func (Partial) action()   {}
func (Forgotten) action() {}
func (Refuse) action()    {}
