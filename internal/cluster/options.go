package cluster

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/blackhole"
	"gamed/internal/base/localhealth"
	"gamed/internal/cluster/clock"
	"gamed/internal/cluster/placement"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/protocol"
)

// The versions of the protocol between nodes that this build supports. Each release has its own, WireMax, and also speaks that of its
// predecessor, WireMin. So nodes that are two releases apart have none in common.
const (
	WireMin = 7
	WireMax = 8
)

// Policies for network partitions.
const (
	Available = "available" // a node without a majority keeps serving from memory
	Quorum    = "quorum"    // a node without a majority stops serving
)

// Options configures a Cluster. Name, Cluster, MeshAddr, GossipAddr and Receive are required.
type Options struct {
	Name    string // node name: 1 to 64 of A-Z a-z 0-9 _ . -
	Cluster string // name of the cluster; nodes of other clusters are rejected
	Boot    uint64 // id of this process of the node; 0: a random one
	Version string // human-readable build version

	MeshAddr      string // host:port to listen on (TCP); port 0 picks one
	GossipAddr    string // host:port to listen on (TCP and UDP); port 0 picks one
	AdvertiseHost string // host under which other nodes reach both ports; "": the host of the listening address
	PlayersAddr   string // host:port for players; the other nodes learn it, and AdminAddr (for operators) as well
	AdminAddr     string

	PublicMeshPort, PublicGossipPort int // the ports at AdvertiseHost that lead to MeshAddr and GossipAddr; 0: the port listened on

	Join   []string // gossip addresses of other nodes: host:port, or dns+name:port for all addresses of a name
	Expect int      // number of new nodes needed to bootstrap a cluster; 0: no fixed number
	Policy string   // Quorum (default) or Available
	Zone   string
	Copies int // number of copies of each partition beside its owner; 0: one, or two with a file store and 3+ members

	Store        store.Kind     // must be the same on all nodes
	Database     store.Database // set if the store is a database; the cluster holds an exclusive lease on it
	Dir          Dir            // nil: the node has no data directory
	Imported     uint64         // identifies what was imported into the data directory; 0: nothing
	ImportedTerm uint64

	TLS        func() *tls.Config // returns the mesh's TLS configuration for each new connection; nil: no TLS
	GossipKeys [][]byte           // one or two keys of 16, 24 or 32 bytes: the first one encrypts, all decrypt; none: gossip is not encrypted

	Clock      *clock.Clock          // it follows the clock of the table's first node; nil: a new one
	Log        *slog.Logger          // nil: no log
	Registerer prometheus.Registerer // nil: the metrics are not registered

	// Receive gets all envelopes, in order for each peer and lane; e is valid only during the call.
	Receive     func(from shard.NodeID, e *envelope.Envelope)
	LocalHealth *localhealth.DelayMonitor // may be nil

	OnTable func(*shard.Table) // gets every new table, in order, on one goroutine; may be nil
	OnEvent func(Event)        // must not block; may be nil

	Plug *blackhole.Plug // lets the demo blackhole the node's links; may be nil

	network    network // nil: the real network of this machine
	wireOffset uint16  // added to WireMin and WireMax, so that a test can run another release
}

// Dir stores the Raft log in a data directory.
type Dir interface {
	Read() []byte
	// Write replaces the log, and returns when it is on disk.
	Write(log []byte) error
}

// Event reports something that may interest an operator.
type Event struct {
	Time time.Time
	Kind string // one of the Event constants
	Node string // name of the node that the event is about
	Text string
}

// Kinds of events. The values of consensus.NoticeKind are kinds too.
const (
	EventJoined   = "member_joined"
	EventSuspect  = "member_suspect"
	EventDead     = "member_dead"
	EventDraining = "member_draining"
	EventLeft     = "member_left"
	EventRefused  = "member_refused"
	EventLinkUp   = "link_up"
	EventLinkDown = "link_down"
	EventTable    = "table_installed"
)

// Fatal errors returned by Run.
var (
	ErrDuplicate = errors.New("another live node of this name is in the cluster: give each node its own --node name")
	ErrReplaced  = errors.New("the cluster has a newer incarnation of this node: this one was away too long")
)

// ConfigHash returns a hash of the settings that all nodes of a cluster must share. Nodes with different hashes reject each other.
func ConfigHash(cluster, policy string, kind store.Kind) uint64 {
	return xxhash.Sum64String(fmt.Sprintf("partitions=%d hasher=%s cluster=%q policy=%s store=%s", shard.Partitions, placement.Hasher, cluster,
		policy, kind))
}

// Limits of the options.
const (
	MaxLabelBytes = 64 // applies to Cluster, Zone and Version
	maxGossipKeys = 2  // memberlist can remove a key without a race only if it is the last one in its ring
)

// validate returns an error that names the first invalid field. Call it after applyDefaults.
func (o *Options) validate() error {
	switch {
	case !protocol.ValidPlayer(o.Name):
		return fmt.Errorf("cluster: Name is %q: want 1 to 64 of A-Z a-z 0-9 _ . -", o.Name)
	case o.Cluster == "" || len(o.Cluster) > MaxLabelBytes:
		return fmt.Errorf("cluster: Cluster is %q: want 1 to %d bytes", o.Cluster, MaxLabelBytes)
	case len(o.Zone) > MaxLabelBytes:
		return fmt.Errorf("cluster: Zone is %q: want at most %d bytes", o.Zone, MaxLabelBytes)
	case len(o.Version) > MaxLabelBytes:
		return fmt.Errorf("cluster: Version is %q: want at most %d bytes", o.Version, MaxLabelBytes)
	case o.Copies < 0 || o.Copies > shard.MaxCopies:
		return fmt.Errorf("cluster: Copies is %d: want 1 to %d, or 0 for the default", o.Copies, shard.MaxCopies)
	case o.Expect < 0:
		return fmt.Errorf("cluster: Expect is %d: want 0 or more", o.Expect)
	case o.Policy != Available && o.Policy != Quorum:
		return fmt.Errorf("cluster: Policy is %q: want %s or %s", o.Policy, Available, Quorum)
	case o.Receive == nil:
		return errors.New("cluster: Receive is nil: it is required")
	}
	return cmp.Or(validateJoin(o.Join), validateGossipKeys(o.GossipKeys))
}

func validateJoin(addrs []string) error {
	for _, addr := range addrs {
		host, port, err := net.SplitHostPort(strings.TrimPrefix(addr, dnsPrefix))
		hasPort := port != "" && port != "0"
		if err != nil || host == "" || !hasPort {
			return fmt.Errorf("cluster: Join has %q: want HOST:PORT of another node's gossip, or dns+NAME:PORT", addr)
		}
	}
	return nil
}

// validateGossipKeys never puts a key into its error, because keys are secret.
func validateGossipKeys(keys [][]byte) error {
	if len(keys) > maxGossipKeys {
		return fmt.Errorf("cluster: GossipKeys has %d keys: want at most %d", len(keys), maxGossipKeys)
	}

	for _, key := range keys {
		if memberlist.ValidateKey(key) != nil {
			return fmt.Errorf("cluster: GossipKeys has a key of %d bytes: want 16, 24 or 32", len(key))
		}
	}
	return nil
}

func (o *Options) applyDefaults() {
	o.Policy, o.Log = cmp.Or(o.Policy, Quorum), cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.OnTable == nil {
		o.OnTable = func(*shard.Table) {}
	}
	if o.OnEvent == nil {
		o.OnEvent = func(Event) {}
	}
	if o.Plug != nil {
		o.network = pluggedNetwork{plug: o.Plug}
	} else if o.network == nil {
		o.network = systemNetwork{}
	}
}
