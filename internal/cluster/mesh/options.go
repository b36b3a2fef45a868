package mesh

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/localhealth"
	"gamed/internal/envelope"
	"gamed/protocol"
)

// NodeID identifies one process of a node: its name and a boot id that is new at each start.
type NodeID = envelope.NodeID

// Options configures a Mesh. Self, Cluster, Listen and Receive are required. For other fields the zero value means the default that their
// comment names. A callback that is nil is not called.
type Options struct {
	Self       NodeID
	Cluster    string
	ConfigHash uint64 // hash of all settings that the nodes of a cluster must share
	WireMin    uint16 // the wire versions this node speaks; default: 1 to 1
	WireMax    uint16

	Listen net.Listener                                             // closed by Run
	Dial   func(ctx context.Context, addr string) (net.Conn, error) // plain TCP; honors ctx; default: net.Dialer
	// TLS returns the configuration for each new connection. nil: no connection uses TLS. Both sides must present a certificate that
	// RootCAs has issued and that names the node.
	TLS func() *tls.Config

	Heartbeat    time.Duration // default: 500 ms
	Handshake    time.Duration // default: 2 s to connect, and 2 s for each connection's TLS handshake and hello
	QueueBytes   int           // size limit of a peer's data lane queue; default: 8 MiB
	QueueCount   int           // envelope limit of the data lane queue; default: 65,536
	ControlBytes int           // size limit of a peer's control lane queue; default: 1 MiB
	ControlCount int           // envelope limit of the control lane queue; default: 8,192

	Log        *slog.Logger          // default: no log
	Registerer prometheus.Registerer // default: a private registry that nobody reads

	// IsKnownMember reports whether a node that sends a hello is a member. A certificate alone does not make a process a member.
	// Default: every node is a member.
	IsKnownMember func(NodeID) bool
	// Receive gets every envelope, in order for each peer and lane. It is called only between OnLink "up" and OnLink "down" of the
	// link. The two lanes of a peer may call it at the same time. The envelope and its bytes are valid only during the call.
	Receive     func(from NodeID, lane Lane, e *envelope.Envelope)
	LocalHealth *localhealth.DelayMonitor // may be nil

	// Strand relaxes the order of Receive. It returns an envelope's strand, an ordering key: envelopes of different strands may be received at
	// the same time, and overtake each other. An envelope without a strand (ok is false) neither overtakes nor is overtaken. Default: none has
	// a strand.
	Strand func(e *envelope.Envelope) (strand uint64, ok bool)
	// OnLink reports that a link came up or went down. why is the name of a CloseReason, if it went down. If it came up, why is the name of
	// the node that relays it, or "" for a direct link. For each name, up and down alternate.
	OnLink func(peer NodeID, up bool, why string)
	// PlayersAddr returns this node's address for players, which each handshake carries. nil: it has none.
	PlayersAddr func() string
	// LocalState returns this node's state, at most MaxState bytes that the mesh does not interpret. Hellos and control heartbeats carry it
	// to the peers. It may be called on any goroutine.
	LocalState func() []byte
	// OnPeerState gets the peer's state: once when the link is up, and then with each heartbeat of the peer. The bytes are valid only
	// during the call.
	OnPeerState func(peer NodeID, state []byte)
	// OnHeartbeatAck gets the peer's state with its ack of one of our control heartbeats. sent is the time when we sent that heartbeat. The
	// bytes are valid only during the call.
	OnHeartbeatAck func(peer NodeID, state []byte, sent time.Time)
	// HasDirectLink reports whether a peer with this state has a direct link to a node. Only such peers are asked to relay a link to that
	// node. It must not call the mesh. Default: no peer has.
	HasDirectLink func(state []byte, to NodeID) bool
	// OnRefused reports that a hello was rejected, by the peer or by this node. In the second case peer is what the other side claimed to
	// be, or zero.
	OnRefused func(peer NodeID, byPeer bool, reason Refusal)
	// OnDialError reports each direct attempt that failed. refused means that the peer's host is alive, but no process listens
	// there.
	OnDialError func(peer NodeID, refused bool, err error)
}

// MaxState is the largest state that a hello or a heartbeat carries, in bytes.
const MaxState = 5 << 10

const (
	backoffMin = 100 * time.Millisecond
	backoffMax = 2 * time.Second

	// Bounds for accepted connections that have not finished their handshake. If one address opens many connections and sends nothing, it
	// evicts its own connections first.
	maxHandshakes        = 128
	maxHandshakesPerAddr = 64
)

// validate returns an error that names the first invalid field. Call it after applyDefaults.
func (o *Options) validate() error {
	switch {
	case !protocol.ValidPlayer(o.Self.Name):
		return fmt.Errorf("mesh: Self.Name is %q: want 1 to 64 of A-Z a-z 0-9 _ . -", o.Self.Name)
	case o.Self.Boot == 0:
		return errors.New("mesh: Self.Boot is 0: want 1 or more")
	case o.Cluster == "" || len(o.Cluster) > maxText:
		return fmt.Errorf("mesh: Cluster is %q: want 1 to %d bytes", o.Cluster, maxText)
	case o.Listen == nil:
		return errors.New("mesh: Listen is nil: it is required")
	case o.Receive == nil:
		return errors.New("mesh: Receive is nil: it is required")
	case o.WireMin > o.WireMax:
		return fmt.Errorf("mesh: WireMin is %d: want at most WireMax, which is %d", o.WireMin, o.WireMax)
	}

	err := cmp.Or(
		checkNotNegative("Heartbeat", o.Heartbeat),
		checkNotNegative("Handshake", o.Handshake),
		checkNotNegative("QueueBytes", o.QueueBytes),
		checkNotNegative("QueueCount", o.QueueCount),
		checkNotNegative("ControlBytes", o.ControlBytes),
		checkNotNegative("ControlCount", o.ControlCount),
	)
	if err != nil || o.TLS == nil {
		return err
	}
	return checkTLS(o.TLS())
}

func checkNotNegative[T int | time.Duration](field string, value T) error {
	if value < 0 {
		return fmt.Errorf("mesh: %s is %v: want 0 or more", field, value)
	}
	return nil
}

func (o *Options) applyDefaults() {
	if o.WireMin == 0 && o.WireMax == 0 {
		o.WireMin = 1
		o.WireMax = 1
	}

	o.Heartbeat = cmp.Or(o.Heartbeat, 500*time.Millisecond)
	o.Handshake = cmp.Or(o.Handshake, 2*time.Second)
	o.QueueBytes = cmp.Or(o.QueueBytes, 8<<20)
	o.QueueCount = cmp.Or(o.QueueCount, 65536)
	o.ControlBytes = cmp.Or(o.ControlBytes, 1<<20)
	o.ControlCount = cmp.Or(o.ControlCount, 8192)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Registerer == nil {
		o.Registerer = prometheus.NewRegistry()
	}

	o.applyDefaultCallbacks()
}

func (o *Options) applyDefaultCallbacks() {
	if o.Dial == nil {
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	}
	if o.IsKnownMember == nil {
		o.IsKnownMember = func(NodeID) bool { return true }
	}
	if o.HasDirectLink == nil {
		o.HasDirectLink = func([]byte, NodeID) bool { return false }
	}
	if o.Strand == nil {
		o.Strand = func(*envelope.Envelope) (uint64, bool) { return 0, false }
	}
	if o.PlayersAddr == nil {
		o.PlayersAddr = func() string { return "" }
	}
	if o.LocalState == nil {
		o.LocalState = func() []byte { return nil }
	}
	if o.OnLink == nil {
		o.OnLink = func(NodeID, bool, string) {}
	}
	if o.OnPeerState == nil {
		o.OnPeerState = func(NodeID, []byte) {}
	}
	if o.OnHeartbeatAck == nil {
		o.OnHeartbeatAck = func(NodeID, []byte, time.Time) {}
	}
	if o.OnRefused == nil {
		o.OnRefused = func(NodeID, bool, Refusal) {}
	}
	if o.OnDialError == nil {
		o.OnDialError = func(NodeID, bool, error) {}
	}
}
