package listener

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/auth"
	"gamed/internal/base/budget"
	"gamed/internal/cluster/clock"
	"gamed/internal/listener/routes"
	"gamed/internal/part"
	"gamed/protocol"
)

// Identity holds the claims of a token.
type Identity struct {
	Player    string
	Role      string // "" if the token has none; see part.LimitRole
	Topics    string // Topics and the next three fields are described at part.Identity
	Claims    string
	IsGuest   bool
	ExpiresAt int64
	IssuedAt  int64 // in Unix seconds; 0: not known
}

// ForEntity returns what the player's entity needs to know about the token.
func (i *Identity) ForEntity() part.Identity {
	return part.Identity{IsGuest: i.IsGuest, ExpiresAt: i.ExpiresAt, IssuedAt: max(i.IssuedAt, 1), Topics: i.Topics, Claims: i.Claims}
}

// hasExpired reports whether the token must be rejected, although a program's own check has accepted it.
func (i *Identity) hasExpired() bool {
	return i.Role != part.GuestRole && auth.HasExpired(i.ExpiresAt, 0)
}

// maxOvertime is how long an expired token without a role may go on with a game in progress. Within that time the player's entity decides.
const maxOvertime = time.Hour

// mayCall reports whether the token's calls may still reach the player's entity. Any handler can ask for the caller's role, so a role ends
// with its token. The role of a guest grants nothing, and a guest's socket outlives its token.
func (i *Identity) mayCall() bool {
	switch i.Role {
	case part.GuestRole:
		return true
	case "":
		return !auth.HasExpired(i.ExpiresAt, maxOvertime)
	default:
		return !auth.HasExpired(i.ExpiresAt, 0)
	}
}

// Options are the settings of a Server. For durations, sizes and limits, 0 means the value in DefaultOptions. Rate 0 means no limit.
type Options struct {
	Addr     string       // host:port to listen on; port 0 picks a free one
	Listener net.Listener // used instead of Addr if set; its connections must be TCP

	TLS *tls.Config // nil: no TLS, and a client that tries it is disconnected; versions and ciphers are set here, see playerCiphers

	// TLSOnly rejects clients without TLS. Clients on this machine and behind ProxyNetworks may still connect without it.
	TLSOnly bool

	// ProxyNetworks are the networks of load balancers. A connection from there must begin with a PROXY protocol header (version 1 or 2), or
	// be HTTP with X-Forwarded-For. The client's address is taken from there. From other addresses, a PROXY header is rejected and
	// X-Forwarded-For is ignored.
	ProxyNetworks []netip.Prefix

	// WebOrigins are the web pages that may connect by WebSocket, in the form that browsers send: https://play.example.com. "*" allows
	// all pages. The node's own pages may always connect, and so may programs that send no origin. If the list is empty, so may pages
	// from other ports of the host that the client connects to.
	WebOrigins []string
	// LoopbackOrigins also allows all pages on the browser's own machine. It is for development.
	LoopbackOrigins bool

	// Memory decides which logins and send queues to shed under memory pressure. nil: no memory limit.
	Memory *budget.Budget

	// Authenticate verifies a token. nil: players may choose any name, and everybody has part.AnyRole. If it rejects a token, the client
	// gets the code (bad_token, expired_token or unavailable) and the error's text, so the text must contain no secret. It runs on the
	// reader goroutine, which may serve many connections, so it must not block on the network: see [Undecided].
	Authenticate func(token string) (Identity, protocol.Code, error)
	AnyName      bool // with Authenticate: players may still choose any name, and only a HELLO without a name needs a token

	// Routes serves the HTTP requests that start no WebSocket, except /healthz, /guest, /config.json, /account/link and /account/erase; nil:
	// there are no routes. Each request has a goroutine, a body of at most 64 KiB, and 30 s for its response. Request.RemoteAddr is the
	// client's, also behind a proxy.
	Routes *http.ServeMux

	Ready     func() bool                  // decides the result of /healthz; nil: always ready
	NewGuest  func() (routes.Guest, error) // serves POST /guest; nil: guests are disabled
	GuestRate int                          // guests per second for one address, with a burst of ten times as many; NoLimit: no limit

	// RenewGuest serves POST /guest with a token. It rejects tokens as Authenticate does. It is required if NewGuest is set.
	RenewGuest func(token string) (routes.Guest, protocol.Code, error)

	// Accounts serves POST /account/link and /account/erase, which count against GuestRate. nil: both are forbidden.
	Accounts routes.Accounts

	HelloTimeout time.Duration // from accept to the end of HELLO, TLS handshake included, without the time in the node's queues
	Heartbeat    time.Duration // after this idle time the server sends PING; after twice as long it closes the connection
	WriteTimeout time.Duration // how long the send queue may make no progress
	IdleWord     time.Duration // idle timeout for clients that type text commands (word mode)
	FrameTimeout time.Duration // from the first byte of a frame to its last

	SendQueueBytes int // limit of a send queue, or of one topic queue in it; a droppable or replaceable push counts 256 bytes extra
	SendBuffer     int // size of the kernel's send buffer for each socket, in bytes; negative: the kernel decides

	Rate, Burst int // rate limit (frames per second) and burst for each player, across all connections; Rate 0: no limit; Burst 0: twice Rate

	MaxConns     int // open connections; the default is what the limit of open files allows
	MaxPreHello  int // connections that have not completed HELLO, at most half of MaxConns; the default is what Memory allows
	PerAddrConns int // open connections from one address (IPv6: one /64), not for loopback; NoLimit: no limit
	PerAddrRate  int // new connections per second from one address, not for loopback; NoLimit: no limit
	AcceptRate   int // new connections per second in total; the others wait in the kernel's accept queue

	// Loops is the number of epoll loops that serve the connections on Linux (amd64, arm64). The default is GOMAXPROCS/2 + 1. If it is
	// negative, on other systems, and if Listener is not a *net.TCPListener, each connection has a goroutine instead.
	Loops int

	Words []part.TextCommand         // the games' commands for clients that type text, besides the built-in ones
	Addrs func() []string            // returns the player addresses of other nodes, for WELCOME and GOAWAY; nil: none
	Owner func(player string) string // returns the address of the node that runs a player, for WELCOME; "" or nil: none

	ClusterClock *clock.Clock // the time in PONG, with which clients compare a game's deadlines; nil: the time of day

	Logger     *slog.Logger          // nil: no log
	Registerer prometheus.Registerer // nil: metrics are counted but not registered
}

// NoLimit disables a per-address limit.
const NoLimit = math.MaxInt32

// maxDroppableBytes is how many bytes may wait before droppable pushes are dropped.
func (o *Options) maxDroppableBytes() int { return o.SendQueueBytes / 2 }

// DefaultOptions returns the defaults of the player port. Addr is empty.
func DefaultOptions() Options {
	return Options{
		HelloTimeout: 5 * time.Second, Heartbeat: 15 * time.Second, WriteTimeout: 5 * time.Second,
		IdleWord: 10 * time.Minute, FrameTimeout: 10 * time.Second, SendQueueBytes: 256 << 10, SendBuffer: 256 << 10, Rate: 60, Burst: 120,
		MaxConns: defaultMaxConns(), PerAddrConns: 1000, PerAddrRate: 200, Loops: defaultLoopCount(),
		AcceptRate: max(10_000, 2500*runtime.GOMAXPROCS(0)), GuestRate: 10,
	}
}

// reservedFiles is how many of the process's file descriptors are reserved for everything except players. Unauthenticated clients can take
// 128 on the admin port, 128 on the mesh port and 32 on the gossip port. The rest is for links, stores and logs.
const reservedFiles = 640

// defaultMaxConns returns how many sockets the limit of open files allows after reservedFiles are reserved.
func defaultMaxConns() int {
	n := MaxFiles()
	if n == 0 {
		return 1 << 20
	}
	return max(n-min(n/3, reservedFiles), 1)
}

// validate returns an error that names the first invalid field.
func (o *Options) validate() error {
	if o.Addr == "" && o.Listener == nil {
		return errors.New("listener: Addr is empty and Listener is nil: set one of them")
	}

	return cmp.Or(
		checkNotNegative("HelloTimeout", o.HelloTimeout),
		checkNotNegative("Heartbeat", o.Heartbeat),
		checkNotNegative("WriteTimeout", o.WriteTimeout),
		checkNotNegative("IdleWord", o.IdleWord),
		checkNotNegative("FrameTimeout", o.FrameTimeout),
		checkNotNegative("SendQueueBytes", o.SendQueueBytes),
		checkNotNegative("Rate", o.Rate),
		checkNotNegative("Burst", o.Burst),
		checkNotNegative("GuestRate", o.GuestRate),
		checkNotNegative("MaxConns", o.MaxConns),
		checkNotNegative("MaxPreHello", o.MaxPreHello),
		checkNotNegative("PerAddrConns", o.PerAddrConns),
		checkNotNegative("PerAddrRate", o.PerAddrRate),
		checkNotNegative("AcceptRate", o.AcceptRate),
	)
}

func checkNotNegative[T int | time.Duration](field string, value T) error {
	if value < 0 {
		return fmt.Errorf("listener: %s is %v: want 0 or more", field, value)
	}
	return nil
}

// applyDefaults fills in the defaults.
func (o *Options) applyDefaults() {
	d := DefaultOptions()
	o.HelloTimeout = cmp.Or(o.HelloTimeout, d.HelloTimeout)
	o.WriteTimeout = cmp.Or(o.WriteTimeout, d.WriteTimeout)
	o.FrameTimeout = cmp.Or(o.FrameTimeout, d.FrameTimeout)
	o.Heartbeat = cmp.Or(o.Heartbeat, d.Heartbeat)
	o.IdleWord = cmp.Or(o.IdleWord, d.IdleWord)
	o.SendQueueBytes = cmp.Or(o.SendQueueBytes, d.SendQueueBytes)
	o.SendBuffer = cmp.Or(o.SendBuffer, d.SendBuffer)
	o.PerAddrConns = cmp.Or(o.PerAddrConns, d.PerAddrConns)
	o.PerAddrRate = cmp.Or(o.PerAddrRate, d.PerAddrRate)
	o.AcceptRate = cmp.Or(o.AcceptRate, d.AcceptRate)
	o.GuestRate = cmp.Or(o.GuestRate, d.GuestRate)
	o.Burst = cmp.Or(o.Burst, 2*o.Rate)
	o.Loops = min(cmp.Or(o.Loops, d.Loops), 256)
	o.MaxConns = cmp.Or(o.MaxConns, d.MaxConns)
	o.MaxPreHello = cmp.Or(o.MaxPreHello, max(o.Memory.Share(arrivalShare)/arrivalBytes, 1))
	o.MaxPreHello = min(o.MaxPreHello, max(o.MaxConns/2, 1)) // so that silent sockets never take more than half of all slots
	o.Routes = cmp.Or(o.Routes, http.NewServeMux())
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))

	if o.Addrs == nil {
		o.Addrs = func() []string { return nil }
	}
	if o.Owner == nil {
		o.Owner = func(string) string { return "" }
	}

	if o.TLS != nil {
		o.TLS = o.TLS.Clone()
		o.TLS.MinVersion = tls.VersionTLS12
		o.TLS.CipherSuites = playerCiphers
	}
}
