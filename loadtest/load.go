package loadtest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"gamed/client"
	"gamed/loadtest/measure"
)

// Load says when players act, how they connect and what measures them. The zero value means: they pause after each answer, use plain TCP
// and log in with their names, and the scenario measures alone.
type Load struct {
	Stages  measure.Stages  // calls per second of all players together; empty: each player pauses after an answer
	Payload int             // bytes to add to each call, where the game allows it
	Meter   *measure.Meter  // gets all calls; nil: a new one
	Stop    <-chan struct{} // closed: players begin nothing new, and the report contains the results so far

	TLS       *tls.Config // nil: without TLS
	WebSocket bool        // connect by WebSocket, in binary messages
	// Identify returns the name and token of a player, from its number and the name that the scenario suggests. nil: no tokens.
	Identify func(number int, name, role string) (player, token string)

	generator *Generator // nil: this process has all players
}

// ErrConnect says that no node could be reached, so nothing was played.
var ErrConnect = errors.New("cannot connect")

// identity is how a player logs in.
type identity struct{ name, token string }

func (l *Load) identify(number int, name, role string) identity {
	if l.Identify == nil {
		return identity{name: name}
	}
	player, token := l.Identify(number, name, role)
	return identity{player, token}
}

// options returns the options of a client that logs in as somebody.
func (s *stage) options(who identity, l *line) client.Options {
	o := client.Options{Name: who.name, Dialer: l.dial, CallTimeout: 15 * time.Second, DialTimeout: 30 * time.Second, BackoffMax: 500 * time.Millisecond}
	if who.token != "" {
		o.Name, o.Token = "", who.token
	}
	return o
}

// open connects to a node in the way that the load asks for. An address is a node's name, HOST:PORT, or a URL that a node sent to a
// WebSocket client.
func (s *stage) open(ctx context.Context, addr string) (net.Conn, error) {
	if _, rest, isURL := strings.Cut(addr, "://"); isURL {
		addr, _, _ = strings.Cut(rest, "/")
	}
	dial := dialTCP
	if s.nodes != nil {
		dial = s.nodes.Dial
	} else if g := s.load.generator; g != nil {
		dial = g.dial
	}
	conn, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if config := s.load.TLS; config != nil {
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
	if s.load.WebSocket {
		return upgrade(ctx, conn, addr)
	}
	return conn, nil
}

// reach checks that a player can log in at all. Otherwise a wrong address would look like a cluster that loses everything.
func (s *stage) reach(ctx context.Context) error {
	o := s.options(s.load.identify(0, "first-"+s.run, ""), s.newLine())
	o.DialTimeout = 3 * time.Second
	c, err := client.Dial(ctx, s.addrs, o)
	if err != nil {
		return fmt.Errorf("%w to %s: %w", ErrConnect, strings.Join(s.addrs, ", "), err)
	}
	return c.Close()
}

// untilStopped returns a context that also ends when the load test is to end early.
func (l *Load) untilStopped(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-l.Stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
