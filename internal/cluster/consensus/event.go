package consensus

import (
	"time"

	"gamed/internal/cluster/health"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// Report is the status that a node publishes. It is sent with a link's handshake, and with each heartbeat and heartbeat ack.
type Report struct {
	Member        shard.MemberID  `msgpack:"member"`
	Cluster       shard.ClusterID `msgpack:"cluster"` // 0: the node is blank, that is, in no cluster
	Parent        shard.ClusterID `msgpack:"parent"`
	WantedCluster shard.ClusterID `msgpack:"wants"`      // the cluster that a blank node asks to join
	Table         uint64          `msgpack:"table"`      // the number of its last persisted table
	Installing    uint64          `msgpack:"installing"` // the first table that its entities do not obey yet; 0: none
	Applied       uint64          `msgpack:"applied"`    // the index of the last log entry that it has applied and persisted
	Stage         shard.Stage     `msgpack:"stage"`
	Members       int             `msgpack:"members"`  // number of members in its table
	Imported      uint64          `msgpack:"imported"` // the import that began its cluster; a blank node reports Config.Imported
	HasMajority   bool            `msgpack:"majority"` // it is linked with most voters of its cluster
	Zone          string          `msgpack:"zone"`
	Draining      bool            `msgpack:"draining"`
	Absence       shard.Absence   `msgpack:"absence"`
	Started       int64           `msgpack:"started"` // the process's start by the wall clock; decides which of two lone nodes yields
	ClaimCounter  uint64          `msgpack:"counter"` // counter of the claim in its database; 0: unknown

	Links      []uint32 `msgpack:"links"`    // the processes to which it has direct links, see ShortID
	Lapsed     []uint32 `msgpack:"lapsed"`   // members that it has not heard from for a full lease duration
	Refusing   []uint32 `msgpack:"refusing"` // members that have closed their link to it, and refuse connections
	Filled     []byte   `msgpack:"filled"`   // a shard.PartitionSet: its partitions whose new replica has caught up
	FilledTerm uint64   `msgpack:"filled_by"`

	StoreBehind  int                  `msgpack:"store_behind"` // percent of the time in which its store failed or was a second behind
	StoreFailed  int                  `msgpack:"store_failed"` // percent of the time in which its store failed
	SlowPeers    []health.Observation `msgpack:"slow_peers"`
	IsOverloaded bool                 `msgpack:"overloaded,omitempty"` // it or most of its peers have no spare CPU or bandwidth
}

// ShortID returns the short name of a process in a Report: the upper half of its boot id.
func ShortID(id shard.NodeID) uint32 { return uint32(id.Boot >> 32) }

// Message goes from one node's Machine to another's. It may be lost.
type Message struct {
	Raft    []byte          `msgpack:"raft"`    // a raftpb.Message
	Cluster shard.ClusterID `msgpack:"cluster"` // the cluster that the Raft message belongs to
	Parent  shard.ClusterID `msgpack:"parent"`

	Forget       string `msgpack:"forget"`       // name of a member to remove forcibly
	Decommission string `msgpack:"decommission"` // name of a member to remove gracefully
	Recover      bool   `msgpack:"recover"`      // an operator wants a recovery, and the receiver has the newest table
	Goodbye      bool   `msgpack:"goodbye"`      // the sender is exiting
}

// Kind implements envelope.Message.
func (*Message) Kind() envelope.Kind { return envelope.Consensus }

// Event is something that happened to a node. The types below are the only events.
type Event interface{ apply(m *Machine) }

type (
	// Tick reports that time has passed.
	Tick struct{}
	// Suspended reports that the process may have been paused for longer than MaxGap, although the monotonic clock shows no gap.
	Suspended struct{}

	// GossipUpdate reports what gossip says of a node. This alone does not change the table.
	GossipUpdate struct {
		ID      shard.NodeID
		IsAlive bool
	}
	// StrangerSeen reports that gossip has rejected a node of another cluster. Report has only what gossip knows of that cluster.
	StrangerSeen struct {
		ID     shard.NodeID
		Report *Report
	}

	// SeedIsStranger reports that an address of --join leads to another cluster.
	SeedIsStranger struct{}
	// VersionConflict describes a running node with an incompatible wire version, for operators. An empty Text ends the conflict.
	VersionConflict struct{ Text string }

	// LinkUp reports that the mesh link to a node works in both directions.
	LinkUp struct {
		ID       shard.NodeID
		IsDetour bool
	}
	// LinkDown reports that the link to a node no longer works.
	LinkDown struct {
		ID     shard.NodeID
		Closed bool // the connection was closed or reset; false: it timed out
	}
	// ConnRefused reports that a node's mesh port refused a connection, so no process listens there.
	ConnRefused struct{ ID shard.NodeID }
	// ReportReceived carries the report of a linked node.
	ReportReceived struct {
		From            shard.NodeID
		Report          *Report
		HeartbeatSentAt time.Duration // when we sent the heartbeat that it acks, on the clock of Step; 0: it is not an ack
	}
	// MessageReceived carries a message from another node's Machine.
	MessageReceived struct {
		From shard.NodeID
		Message
	}

	// Saved reports that the last Save is on disk.
	Saved struct{}
	// ClaimResult is the result of QueryClaim.
	ClaimResult struct {
		Claim store.Claim
		Terms []uint64 // the partitions' terms in the database, if QueryClaim.WithTerms was set
		Err   error
	}

	// Filled lists this node's partitions whose new replica has caught up. Table is the term of the partition table to which the list applies.
	Filled struct {
		Table      uint64
		Partitions shard.PartitionSet
	}
	// Load is the average number of entities per partition on this node. It limits how many partitions change their owner from one partition
	// table to the next.
	Load struct{ Entities int }
	// Installed reports that the oldest pending Install has been carried out.
	Installed struct{}

	// StoreHealth reports the condition of this node's store. It is valid until the next one.
	StoreHealth struct{ Condition store.Condition }
	// PeerHealth carries the observations of this node's health.Pinger. It is valid until the next one.
	PeerHealth struct {
		SlowPeers    []health.Observation
		IsOverloaded bool
	}

	// Drain sets whether this node should hand off its partitions, and whether that is because its process is about to exit.
	Drain struct{ On, IsStop bool }
	// Decommission reports that an operator wants a member to hand off its partitions and its vote permanently. It may be down.
	Decommission struct{ Name string }
	// Leave makes this node announce its departure. It takes no further part.
	Leave struct{}
	// Forget reports that an operator has forcibly removed a missing member, so state that only this member had is lost.
	Forget struct{ Name string }
	// Recover reports that an operator wants the reachable nodes to continue as a new cluster.
	Recover struct{}
)

// Action is something that the caller of Step must do. Actions must be done in the order in which they are returned.
type Action interface{ action() }

type (
	// Install replaces the table by which this node serves.
	Install struct{ Table *shard.Table }
	// Lease sets until when, on the clock of Step, this node may act as an owner. It may expire earlier than the previous lease.
	Lease struct{ Until time.Duration }
	// Send sends a message to a linked node.
	Send struct {
		To shard.NodeID
		Message
	}
	// SendHeartbeats asks for an immediate heartbeat to all linked nodes, with the Report as it is after this step.
	SendHeartbeats struct{}
	// Save asks to replace the log in the data directory. The caller of Step retries until it succeeds, and then reports Saved.
	Save struct{ Log []byte }
	// QueryClaim asks to read the database's claim, or to swap it if Next is set. The caller of Step replies with ClaimResult.
	QueryClaim struct {
		Old, Next store.Claim
		WithTerms bool
	}
	// Notice is a notification for operators.
	Notice struct {
		Kind       NoticeKind
		Text       string
		Partitions int // number of affected partitions
	}
	// Stop tells this process to exit.
	Stop struct{ Err error }
)

// NoticeKind names a kind of Notice. The values are the kinds of events of the admin API.
type NoticeKind string

// The kinds of Notice.
const (
	Founded   NoticeKind = "founded"
	Recovered NoticeKind = "recovered"
	Yielded   NoticeKind = "gave_way"   // this node has dropped its state, to join another cluster
	Forgotten NoticeKind = "forgotten"  // a member was forcibly removed
	FromStore NoticeKind = "from_store" // partitions are reloaded from the store
	Partial   NoticeKind = "partial"    // partitions resume from an older state: all in-sync replicas were forcibly removed
	Lost      NoticeKind = "lost"       // partitions begin empty
	Ailing    NoticeKind = "ailing"     // a member is slow and loses its partitions, or gets them back
	Malformed NoticeKind = "malformed"  // another node has sent invalid data, which was ignored
)

func (Install) action()        {}
func (Lease) action()          {}
func (Send) action()           {}
func (SendHeartbeats) action() {}
func (Save) action()           {}
func (QueryClaim) action()     {}
func (Notice) action()         {}
func (Stop) action()           {}
