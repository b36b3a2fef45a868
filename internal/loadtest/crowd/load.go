package crowd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/address"
	"gamed/internal/base/wait"
	"gamed/internal/base/wsclient"
	"gamed/internal/cluster/mesh"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report/measure"
)

// Load says when players act, how they connect and what measures them. The zero value means: they pause after each reply, use plain TCP and
// log in with their names, and the scenario creates its own Meter.
type Load struct {
	Stages  measure.Stages  // calls per second of all players together; empty: each player pauses after a reply
	Payload int             // bytes to add to each call, where the game allows it
	Meter   *measure.Meter  // gets all calls; nil: a new one
	Stop    <-chan struct{} // closed: players begin nothing new, and the report contains the results so far

	TLS       *tls.Config   // nil: without TLS
	WebSocket bool          // connect by WebSocket, in binary messages
	RoundTrip time.Duration // the mean delay of each step of connecting; see distantConn
	// Identify returns the name and token of a player, from its number and the name that the scenario suggests. nil: no tokens.
	Identify func(number int, name, role string) (player, token string)

	generator *Generator // nil: this process has all players
}

// UniformAddrs returns addrs, which are valid, as URLs with the load's transport if any of them is a URL. A dialer sees no scheme, so in a
// mixed list it could not tell which handshakes are left to it.
func (l *Load) UniformAddrs(addrs []string) (urls []string) {
	if !slices.ContainsFunc(addrs, address.IsURL) {
		return addrs
	}

	for _, addr := range addrs {
		a, _ := address.Parse(addr, l.TLS != nil)
		if l.WebSocket && !a.IsWebSocket() {
			urls = append(urls, a.SiteURL())
		} else {
			urls = append(urls, a.String())
		}
	}
	return urls
}

// hasURLs reports whether the addresses have schemes. Package client then does the handshakes itself.
func (c *Crowd) hasURLs() bool { return slices.ContainsFunc(c.Addrs, address.IsURL) }

// handshakes are the steps between connecting and HELLO.
type handshakes struct {
	tls       *tls.Config // nil: without TLS
	webSocket *url.URL    // nil: without WebSocket
}

// planDial returns where to connect for an address, and the handshakes that its scheme or the load asks for.
func (c *Crowd) planDial(addr string) (target string, h handshakes, err error) {
	if !address.IsURL(addr) && c.hasURLs() {
		return addr, handshakes{}, nil
	}

	a, err := address.Parse(addr, false)
	if address.IsURL(addr) {
		addr = a.HostPort()
	}

	h.tls = c.Load.TLS
	if a.IsSecure() && h.tls == nil {
		h.tls = &tls.Config{}
	}
	if a.IsWebSocket() || c.Load.WebSocket {
		h.webSocket = &a.URL
	}
	return addr, h, err
}

// dialNode connects to a node. An address is a node's name, HOST:PORT, or a URL.
func (c *Crowd) dialNode(ctx context.Context, addr string, lag *SocketLag) (net.Conn, error) {
	addr, steps, err := c.planDial(addr)
	if err != nil {
		return nil, err
	}

	dial := cluster.Dial
	if c.Nodes != nil {
		dial = c.Nodes.Dial
	} else if g := c.Load.generator; g != nil {
		dial = g.dial
	}

	roundTrip := c.Load.RoundTrip/2 + rand.N(c.Load.RoundTrip+1)
	if roundTrip > 0 && !wait.Sleep(ctx, roundTrip) {
		return nil, ctx.Err()
	}
	socket, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}

	conn := mesh.WithRawCalls(socket) // saves a sixth of a generator's time
	conn = &meteredConn{Conn: conn, meter: c.Meter, lag: lag, uncount: sync.OnceFunc(c.Meter.AddConnection())}
	if steps != (handshakes{}) {
		distant := &distantConn{Conn: conn, roundTrip: roundTrip}
		if conn, err = steps.run(ctx, distant, addr); err != nil {
			distant.Close()
			return nil, err
		}
		distant.endHandshakes()
	}

	lag.recordDial(socket) // not earlier: until now the client may still use its previous connection
	return conn, nil
}

func (h handshakes) run(ctx context.Context, conn net.Conn, addr string) (net.Conn, error) {
	if h.tls != nil {
		host, _, _ := net.SplitHostPort(addr) // fails for the name of a node that the tool has started
		config := h.tls.Clone()
		config.ServerName = cmp.Or(config.ServerName, host, "localhost")
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			return nil, err
		}
		conn = secure
	}

	if h.webSocket != nil {
		return wsclient.Upgrade(ctx, conn, h.webSocket)
	}
	return conn, nil
}

// meteredConn is a connection that reports itself and its traffic to the meter.
type meteredConn struct {
	net.Conn
	meter   *measure.Meter
	lag     *SocketLag
	uncount func()
}

func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.meter.RecordReceived(n)
	return n, err
}

func (c *meteredConn) Write(p []byte) (int, error) {
	c.lag.recordWrite()
	n, err := c.Conn.Write(p)
	c.meter.RecordSent(n)
	return n, err
}

func (c *meteredConn) Close() error {
	c.uncount()
	return c.Conn.Close()
}

// SetLinger lets a scenario end the connection with a reset.
func (c *meteredConn) SetLinger(seconds int) error {
	tcp, ok := c.Conn.(interface{ SetLinger(int) error })
	if !ok {
		return errors.ErrUnsupported
	}
	return tcp.SetLinger(seconds)
}
