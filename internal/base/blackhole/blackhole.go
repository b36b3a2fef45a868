// Package blackhole makes a node's sockets silently drop all traffic, as if its machine had lost power.
//
// A node that is killed closes its sockets, so its peers and players detect the failure immediately. The demo's nodes share one process,
// and cannot be stopped by a signal. Their sockets pass through a [Plug] instead.
package blackhole

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Plug is the power supply of some sockets. The zero value is plugged in. Its methods may be called from any goroutine.
type Plug struct {
	isPulled atomic.Bool

	mu         sync.Mutex // guards the fields below
	held       []io.Closer
	isReleased bool
}

// Pull makes the sockets silent for good. What is written to them is dropped. Close only ends their use in this process: their peers notice
// nothing, and a port does not refuse new connections.
func (p *Plug) Pull() { p.isPulled.Store(true) }

// Release closes the sockets that have been kept open since Pull. That is what their peers see when the machine has started again.
func (p *Plug) Release() {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.isReleased = true
	for _, s := range p.held {
		_ = s.Close() // its user has ended, so nobody could act on an error
	}
	p.held = nil
}

// socket is a connection or a port.
type socket interface {
	io.Closer
	SetDeadline(time.Time) error
}

// closeOrHold closes a socket. While the plug is pulled, it only wakes the goroutines that wait for the socket.
func (p *Plug) closeOrHold(s socket) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !p.isPulled.Load() || p.isReleased {
		return s.Close()
	}
	p.held = append(p.held, s)
	return s.SetDeadline(time.Unix(1, 0))
}

// Attach returns a connection that depends on the plug.
func (p *Plug) Attach(c net.Conn) net.Conn { return &conn{Conn: c, plug: p} }

// Listen opens a TCP port that depends on the plug, as do the connections that it accepts.
func (p *Plug) Listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	return &port{TCPListener: l.(*net.TCPListener), plug: p}, nil
}

type port struct {
	*net.TCPListener
	plug     *Plug
	isClosed atomic.Bool
}

// Accept implements net.Listener.
func (l *port) Accept() (net.Conn, error) {
	c, err := l.TCPListener.Accept()
	switch {
	case err == nil:
		return l.plug.Attach(c), nil
	case l.isClosed.Load():
		return nil, net.ErrClosed
	}
	return nil, err
}

// Close implements net.Listener.
func (l *port) Close() error {
	l.isClosed.Store(true)
	return l.plug.closeOrHold(l.TCPListener)
}

type conn struct {
	net.Conn
	plug     *Plug
	isClosed atomic.Bool
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if c.isClosed.Load() { // a new deadline must not revive a socket that is held
		return 0, net.ErrClosed
	}
	return c.Conn.Read(b)
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	switch {
	case c.isClosed.Load():
		return 0, net.ErrClosed
	case c.plug.isPulled.Load():
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.isClosed.Store(true)
	return c.plug.closeOrHold(c.Conn)
}
