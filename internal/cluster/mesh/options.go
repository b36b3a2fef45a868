package mesh

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/envelope"
)

// NodeID identifies one life of a node: its name and a boot id that is new at each start.
type NodeID = envelope.NodeID

// Options configures a Mesh. Self, Cluster, Listen and Receive are required. For other fields the zero value means the default that their
// comment names.
type Options struct {
	Self       NodeID
	Cluster    string
	ConfigHash uint64 // hash of all settings that the nodes of a cluster must share
	WireMin    uint16 // the wire versions this node speaks; default 1 to 1
	WireMax    uint16

	Listen net.Listener                                             // closed by Run
	Dial   func(ctx context.Context, addr string) (net.Conn, error) // plain TCP; ends with ctx
	// TLS returns the configuration for each new connection. nil: no connection uses TLS. Both sides must show a certificate that
	// RootCAs has issued and that names the node.
	TLS func() *tls.Config

	Heartbeat    time.Duration // 500 ms
	Handshake    time.Duration // 2 s for connecting, and 2 s for TLS and the hello of each connection
	QueueBytes   int           // 8 MiB; bytes that may wait on a peer's data lane
	QueueCount   int           // 65,536; envelopes that may wait there
	ControlBytes int           // 1 MiB; bytes that may wait on a peer's control lane
	ControlCount int           // 8,192; envelopes that may wait there

	Log        *slog.Logger
	Registerer prometheus.Registerer // default: a private registry that nobody reads

	// Expected reports whether a node that sends a hello is a member. Default: every node is. With it, a certificate alone does not
	// make a process a member.
	Expected func(NodeID) bool
	// Receive gets every envelope, in order for each peer and lane. It is called only between OnLink "up" and OnLink "down" of the
	// link. The two lanes of a peer may call it at the same time. The envelope and its bytes are valid only during the call.
	Receive func(from NodeID, lane Lane, e *envelope.Envelope)
	// Strand relaxes that order: envelopes of different strands may be received at the same time, and overtake each other. An envelope
	// without a strand (ok is false) neither overtakes nor is overtaken. Default: none has a strand.
	Strand func(e *envelope.Envelope) (strand uint64, ok bool)
	// OnLink reports that a link came up or ended. why is the name of a Close, if it ended. If it came up, why is the name of
	// the third node of its detour, or "". For each name, up and down alternate.
	OnLink func(peer NodeID, up bool, why string)
	// Hello returns this node's state, at most MaxState bytes that the mesh does not interpret. Hellos and control heartbeats carry it
	// to the peers. It may be called on any goroutine.
	Hello func() []byte
	// OnHello gets the peer's state: once when the link is up, and then with each heartbeat of the peer. The bytes are valid only
	// during the call.
	OnHello func(peer NodeID, state []byte)
	// OnAnswer gets the peer's state with its answer to one of our control heartbeats. sent is the time when we sent that heartbeat.
	// The bytes are valid only during the call.
	OnAnswer func(peer NodeID, state []byte, sent time.Time)
	// Reaches reports whether a peer with this state has a direct link to a node. Only such peers are asked for detours. It must not call
	// the mesh. Default: no peer has.
	Reaches func(state []byte, to NodeID) bool
	// OnRefused reports that a hello was refused, by the peer or by this node. In the second case peer is what the other side claimed
	// to be, or zero.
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

	// Bounds for accepted connections that have not finished their hello. If one address opens many connections and sends nothing, it
	// displaces its own connections first.
	maxGreets        = 128
	maxGreetsPerAddr = 64
)

func (o *Options) defaults() {
	if o.WireMax == 0 {
		o.WireMin, o.WireMax = 1, 1
	}
	if o.Dial == nil {
		var d net.Dialer
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	}
	o.Heartbeat, o.Handshake = cmp.Or(o.Heartbeat, 500*time.Millisecond), cmp.Or(o.Handshake, 2*time.Second)
	o.QueueBytes, o.QueueCount = cmp.Or(o.QueueBytes, 8<<20), cmp.Or(o.QueueCount, 65536)
	o.ControlBytes, o.ControlCount = cmp.Or(o.ControlBytes, 1<<20), cmp.Or(o.ControlCount, 8192)
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Registerer == nil {
		o.Registerer = prometheus.NewRegistry()
	}
	if o.Expected == nil {
		o.Expected = func(NodeID) bool { return true }
	}
	if o.Reaches == nil {
		o.Reaches = func([]byte, NodeID) bool { return false }
	}
	if o.Strand == nil {
		o.Strand = func(*envelope.Envelope) (uint64, bool) { return 0, false }
	}
	if o.OnLink == nil {
		o.OnLink = func(NodeID, bool, string) {}
	}
	if o.Hello == nil {
		o.Hello = func() []byte { return nil }
	}
	if o.OnHello == nil {
		o.OnHello = func(NodeID, []byte) {}
	}
	if o.OnAnswer == nil {
		o.OnAnswer = func(NodeID, []byte, time.Time) {}
	}
	if o.OnRefused == nil {
		o.OnRefused = func(NodeID, bool, Refusal) {}
	}
	if o.OnDialError == nil {
		o.OnDialError = func(NodeID, bool, error) {}
	}
}
