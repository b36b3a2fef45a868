package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"gamed/internal/base/limit"
)

// Source provides what the server itself needs for its health checks, history and streams. Other operations have a [Handler] instead.
// All methods must be safe for concurrent use. Those with a context must return before its deadline, and the others immediately.
type Source interface {
	// Live returns false if only a restart can help this process.
	Live() bool
	// Ready reports whether this node accepts players, and the reasons if not. degraded lists what is wrong although players are
	// accepted.
	Ready() (ok bool, reasons []string, degraded []string)
	// Members returns all known nodes. If a node does not respond, its Error is set.
	Members(ctx context.Context) []Member
	// ClusterFindings returns the problems that every node knows, and that belong to none of them.
	ClusterFindings() []Finding
	Table() Table
	// Trace records the handlers of a room or player on all nodes, until ctx is done. take returns the lines since its last call.
	Trace(ctx context.Context, topicOrPlayer string) (take func() []TraceLine, err error)
	// Events returns the stored events whose Seq is larger than after, oldest first.
	Events(after uint64) []Event
	Stats() Stats
	// Limits returns the limits of this node, and how much of each is used.
	Limits() []Limit
	// Backup writes a backup of the whole cluster. If it fails after its first write, the backup's last line has the reason.
	Backup(ctx context.Context, to io.Writer) error
}

// Revocation invalidates the tokens that were issued to a player up to a given time.
type Revocation struct {
	Player string    `json:"player"`
	Time   time.Time `json:"time"`
}

// RoomState is what a game has stored for a room.
type RoomState struct {
	State  json.RawMessage        `json:"state,omitempty"`
	Tables map[string]StoredTable `json:"tables"` // tables and boards by name. Names that start with a dot belong to the server
	Timers []Timer                `json:"timers,omitempty"`
}

// Timer is a pending timer of a room or a player part.
type Timer struct {
	Topic string    `json:"topic,omitempty"` // only for a player part
	Kind  string    `json:"kind"`            // After, AfterPlay, ExpireAfter, SetTickInterval or Close
	Name  string    `json:"name,omitempty"`
	Due   time.Time `json:"due"` // in cluster time
}

// StoredTable holds some rows of a room's key-value table or leaderboard.
type StoredTable struct {
	Len  int   `json:"len"` // the total number of rows
	Rows []Row `json:"rows"`
}

// Row is one entry of a room's table or leaderboard.
type Row struct {
	Rank  int             `json:"rank"`
	Key   string          `json:"key"`
	Score int64           `json:"score"`
	Value json.RawMessage `json:"value,omitempty"`
}

// Errors that a handler or a Source may wrap. Each one has its HTTP status. For any other error the status is 500.
var (
	ErrNotFound    = errors.New("not found")   // 404
	ErrInvalid     = errors.New("invalid")     // 400
	ErrConflict    = errors.New("conflict")    // 409
	ErrUnavailable = errors.New("unavailable") // 503
)

// Member is a node of the cluster.
type Member struct {
	Node       string   `json:"node"`
	Boot       string   `json:"boot"`  // differs after each start of the node; hexadecimal
	State      string   `json:"state"` // alive, suspect, draining, dead
	Role       string   `json:"role"`  // leader, voter or learner; "": the table does not list it
	Zone       string   `json:"zone"`
	Addr       string   `json:"addr"` // where players connect to it
	RTT        float64  `json:"rtt_ms"`
	Partitions int      `json:"partitions"` // number of partitions that it owns
	Players    int      `json:"players"`    // number of sessions that it owns
	Version    string   `json:"version,omitempty"`
	Detours    []string `json:"detours,omitempty"` // its indirect links, each as "PEER via NODE"
	Error      string   `json:"error,omitempty"`   // the node did not respond, so its stats are unknown

	Holds    int     `json:"holds,omitempty"`   // number of partitions of which it is the owner or a copy
	Absence  Absence `json:"absence,omitempty"` // why it is assigned no partitions; remains set after the process exits
	IsEmpty  bool    `json:"empty,omitempty"`   // it is draining, has handed everything over, and has no connections
	IsAiling bool    `json:"ailing,omitempty"`  // unhealthy: it hands off its partitions, because it is or was slow
	Slow     string  `json:"slow,omitempty"`    // the evidence, while it is much slower than the other nodes
	IsAsked  bool    `json:"asked,omitempty"`   // it is the node that served this request

	// The partition table lists the node as unresponsive. Its process may still respond, for example when its disk hangs.
	IsLeftOut bool `json:"left_out,omitempty"`

	IsNotReady bool     `json:"not_ready,omitempty"` // it reports that it accepts no players
	Degraded   []string `json:"degraded,omitempty"`  // what it reports as wrong, although it may accept players

	Memory         uint64 `json:"memory,omitempty"`          // bytes that the process needs
	MemoryCapacity uint64 `json:"memory_capacity,omitempty"` // its memory limit in bytes; 0: not known
	// The values that should match on all nodes, as text: the shared settings, the version and the games.
	Settings map[string]string `json:"settings,omitempty"`
	Clock    *MemberClock      `json:"clock,omitempty"` // absent if the node did not respond, or runs 0.5.0

	Findings []Finding `json:"findings,omitempty"` // problems that only this node can see
	Rooms    []Room    `json:"rooms,omitempty"`    // at most five: those with a delayed count, then the largest
}

// Absence says why the cluster assigns no partitions to a node. It persists after the node's process has exited. "": there is no such
// reason.
type Absence string

// The values of Absence.
const (
	Drained        Absence = "drained"        // until the drain is undone, or the node restarts
	Stopping       Absence = "stopping"       // it was told to stop, and is expected back
	Leaving        Absence = "leaving"        // it drains or stops, and has no data directory to come back with
	Decommissioned Absence = "decommissioned" // an operator is removing it permanently
)

// Loss says what is lost if a node is forgotten.
type Loss struct {
	Node    string `json:"node"`
	Empty   int    `json:"empty"`   // partitions that would begin empty
	Older   int    `json:"older"`   // partitions that would roll back to an older state
	Waiting int    `json:"waiting"` // partitions whose other in-sync replicas are all missing too
	Text    string `json:"text"`    // a human-readable summary
}

// Room is a room that operators should know of: it has 100 members or more, or has players on islands, or is waiting because a tally has to
// be retried.
type Room struct {
	Topic          string   `json:"topic"`
	Node           string   `json:"node"`
	Members        int      `json:"members"`
	WaitingSeconds int      `json:"waiting_seconds,omitempty"`
	WaitsFor       string   `json:"waits_for,omitempty"` // nodes, unowned partitions, branches or islands
	Islands        []Island `json:"islands,omitempty"`
}

// Island is another cluster whose players take part in a room of this cluster.
type Island struct {
	Name        string `json:"name"`
	Players     int    `json:"players"`
	DelayMS     int64  `json:"delay_ms"` // how long its last count took to arrive
	IsConnected bool   `json:"connected"`
	IsCounted   bool   `json:"counted"`
}

// Recovery says what a recovery would do.
type Recovery struct {
	Staying []string `json:"staying"`
	GivenUp []string `json:"given_up"`
	Orphans int      `json:"orphans"` // partitions that none of the staying nodes holds
	Loss    string   `json:"loss"`    // a human-readable description of what can be lost
}

// Table says which node owns each partition.
type Table struct {
	Cluster    string      `json:"cluster"` // its id; hexadecimal
	Term       uint64      `json:"term"`
	Hash       string      `json:"hash"` // hexadecimal; equal tables have equal hashes
	Full       bool        `json:"full"` // every partition with an owner is on the nodes that should have it, so no move follows
	Partitions []Partition `json:"partitions"`
}

// Partition is one entry of the table. Its index is the number of the partition.
type Partition struct {
	Owner   string   `json:"owner"`   // "" if no node owns it
	Copies  []string `json:"copies"`  // nodes other than the owner that have every acknowledged change
	Filling []string `json:"filling"` // nodes that are catching up
	Term    uint64   `json:"term"`    // fencing token
}

// Location says which nodes have a key.
type Location struct {
	Partition int      `json:"partition"`
	Owner     string   `json:"owner"`
	Copies    []string `json:"copies"`
	Term      uint64   `json:"term"`
}

// PlayersPage is one page of the list of players.
type PlayersPage struct {
	Players []PlayerRow `json:"players" required:"true"`
	Cursor  string      `json:"cursor"`           // for the next page; "" on the last one
	Errors  []string    `json:"errors,omitempty"` // nodes that did not respond; their players are missing
}

// PlayerRow is a player in the list.
type PlayerRow struct {
	Player    string `json:"player"`
	Owner     string `json:"owner"`
	Gateway   string `json:"gateway"` // the node that the player is connected to; "" if there is no connection
	Topics    int    `json:"topics"`
	IsOffline bool   `json:"offline,omitempty"` // the player has no session
}

// Player contains everything that is shown of one player.
type Player struct {
	Player  string   `json:"player"`
	Owner   string   `json:"owner"`
	Copies  []string `json:"copies"`
	Gateway string   `json:"gateway"`
	Session string   `json:"session"` // the first 6 characters of its ID
	Mailbox int      `json:"mailbox"` // number of messages queued for the player's worker
	Refs    []uint64 `json:"refs"`    // refs of the calls that were answered last
	// the last calls on this owner that changed something or went to a room, as "#7 bank: deposit"
	Commands []string `json:"commands,omitempty"`
	Topics   []string `json:"topics"`
}

// Event is something that happened in the cluster, as this node saw it.
type Event struct {
	Seq  uint64    `json:"seq"` // starts at 1 and has no gaps while the process runs
	Time time.Time `json:"time"`
	Kind string    `json:"kind"` // for example member_joined, table_installed, ailing or repaired
	Node string    `json:"node"` // the node that the event is about
	Text string    `json:"text"`
}

// Stats are the current statistics. Counters start at 0 with the process.
type Stats struct {
	Time        time.Time   `json:"time"`
	Node        string      `json:"node"`
	Term        uint64      `json:"term"`
	Degraded    bool        `json:"degraded"`
	Connections int         `json:"connections"` // players' connections to this node
	Sessions    int         `json:"sessions"`    // sessions that this node owns
	Entities    int         `json:"entities"`    // entities in this node's memory
	Calls       uint64      `json:"calls"`       // counter: calls and casts received from players' connections
	Pushes      uint64      `json:"pushes"`      // counter: pushes written to players' connections
	Forwarded   uint64      `json:"forwarded"`   // counter: messages sent to other nodes
	Failed      uint64      `json:"failed"`      // counter: calls answered with a code other than ok
	Nodes       []NodeStats `json:"nodes"`       // all known nodes, with the statistics that they reported last
}

// Limit is a limit of the node, and how much of it is used.
type Limit = limit.Limit

// NodeStats are the statistics of one node in Stats. Counters start at 0 with that node's process.
type NodeStats struct {
	Node        string   `json:"node"`
	State       string   `json:"state"`
	Version     string   `json:"version,omitempty"`
	RTT         float64  `json:"rtt_ms"`
	Partitions  int      `json:"partitions"`
	Connections int      `json:"connections"`
	Sessions    int      `json:"sessions"`
	Calls       uint64   `json:"calls"`           // counter
	Pushes      uint64   `json:"pushes"`          // counter
	Failed      uint64   `json:"failed"`          // counter
	Memory      uint64   `json:"memory"`          // bytes of memory that the process needs
	LatencyMS   float64  `json:"latency_ms"`      // 99th percentile of the time until a worker handled a message, over the last minute
	Links       []string `json:"links"`           // nodes that it is connected to
	Error       string   `json:"error,omitempty"` // the node did not respond, so its stats are unknown
}
