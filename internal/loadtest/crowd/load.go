package crowd

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"strings"
	"sync"

	"gamed/internal/cluster/mesh"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report/measure"
	"gamed/internal/wsclient"
)

// Load says when players act, how they connect and what measures them. The zero value means: they pause after each reply, use plain TCP and
// log in with their names, and the scenario creates its own Meter.
type Load struct {
	Stages  measure.Stages  // calls per second of all players together; empty: each player pauses after a reply
	Payload int             // bytes to add to each call, where the game allows it
	Meter   *measure.Meter  // gets all calls; nil: a new one
	Stop    <-chan struct{} // closed: players begin nothing new, and the report contains the results so far

	TLS       *tls.Config // nil: without TLS
	WebSocket bool        // connect by WebSocket, in binary messages
	// Identify returns the name and token of a player, from its number and the name that the scenario suggests. nil: no tokens.
	Identify func(number int, name, role string) (player, token string)

	generator *Generator // nil: this process has all players
}

// dialNode connects to a node in the way that the load asks for. An address is a node's name, HOST:PORT, or a URL that a node sent to a
// WebSocket client.
func (c *Crowd) dialNode(ctx context.Context, addr string, lag *SocketLag) (net.Conn, error) {
	if _, rest, isURL := strings.Cut(addr, "://"); isURL {
		addr, _, _ = strings.Cut(rest, "/")
	}

	dial := cluster.Dial
	if c.Nodes != nil {
		dial = c.Nodes.Dial
	} else if g := c.Load.generator; g != nil {
		dial = g.dial
	}

	conn, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}

	lag.recordDial(conn)
	conn = mesh.WithRawCalls(conn) // saves a sixth of a generator's time
	conn = &meteredConn{Conn: conn, meter: c.Meter, lag: lag, uncount: sync.OnceFunc(c.Meter.AddConnection())}
	if config := c.Load.TLS; config != nil {
		if config.ServerName == "" {
			config = config.Clone()
			config.ServerName, _, _ = net.SplitHostPort(addr)
		}
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, err
		}
		conn = secure
	}

	if c.Load.WebSocket {
		upgraded, err := wsclient.Upgrade(ctx, conn, &url.URL{Scheme: "ws", Host: addr, Path: "/"})
		if err != nil {
			conn.Close()
		}
		return upgraded, err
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
