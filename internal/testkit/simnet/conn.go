package simnet

import (
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection over a Network. Each write is one segment. A lost segment is retransmitted as in Linux: an early probe,
// then exponential backoff. All later segments wait behind it.
//
// While a path is cut, its segments wait for the next attempt, including FINs and resets. So the other side is half-open. A host that has
// lost the connection responds with a reset.
type conn struct {
	net           *Network
	peer          *conn
	local, remote netip.AddrPort
	changed       sync.Cond // uses net.mu, which guards what follows

	in         []byte
	ended      bool  // the peer will send nothing more
	failed     error // reset by the peer
	closed     bool
	gone       bool // the host has forgotten the connection
	read       deadline
	write      deadline
	out        []segment
	bytes      int           // total size of the segments in out
	armed      bool          // a timer is set that handles out
	finishing  bool          // nothing more will be written
	retransmit time.Duration // time until the next attempt, while the path is cut
}

type segment struct {
	at   time.Time // when it arrives
	data []byte
	end  bool // the last segment
	rst  bool
}

const (
	connBuffer     = 1 << 20 // bytes that are in flight or not read yet
	maxUnthrottled = 2048    // bytes of one write
	tailProbe      = 10 * time.Millisecond
	rtoMin         = 200 * time.Millisecond
	rtoMax         = 2 * time.Minute
	orphanMax      = time.Minute // after this time a host gives up a closed connection
)

func newPair(s *Network, from, to netip.AddrPort) (near, far *conn) {
	near = &conn{net: s, local: from, remote: to}
	far = &conn{net: s, local: to, remote: from}
	near.peer, far.peer = far, near
	for _, c := range []*conn{near, far} {
		c.changed.L = &s.mu
		s.conns[c] = true
	}
	return near, far
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *conn) Read(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case c.read.over():
			return 0, os.ErrDeadlineExceeded
		case c.failed != nil:
			return 0, c.failed
		case len(c.in) > 0:
			n := copy(b, c.in)
			c.in = c.in[n:]
			if len(c.in) == 0 {
				c.in = nil
			}
			c.peer.changed.Broadcast()
			return n, nil
		case c.ended:
			return 0, io.EOF
		case len(b) == 0:
			return 0, nil
		}
		c.changed.Wait()
	}
}

func (c *conn) path() path { return path{from: c.local.Addr(), to: c.remote.Addr()} }

func (c *conn) Write(b []byte) (written int, err error) {
	c.net.mu.Lock()
	rate := c.net.rates[c.path()]
	c.net.mu.Unlock()

	if rate == 0 || len(b) <= maxUnthrottled {
		return c.writeSegment(b)
	}
	for chunk := range slices.Chunk(b, 2*maxUnthrottled) {
		time.Sleep(time.Duration(len(chunk)) * time.Second / time.Duration(rate))
		if _, err := c.writeSegment(chunk); err != nil {
			return written, err
		}
		written += len(chunk)
	}
	return written, nil
}

func (c *conn) writeSegment(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case c.write.over():
			return 0, os.ErrDeadlineExceeded
		case c.failed != nil:
			return 0, c.failed
		case c.finishing:
			return 0, syscall.EPIPE
		case c.bytes+len(c.peer.in) < connBuffer:
			c.send(segment{data: append([]byte(nil), b...)})
			return len(b), nil
		}
		c.changed.Wait()
	}
}

// send queues a segment for delivery. net.mu must be held.
func (c *conn) send(s segment) {
	if c.gone {
		return
	}

	now := time.Now()
	s.at = now.Add(max(c.net.travel(), c.net.stalledUntil.Sub(now)))
	pause := tailProbe
	for c.net.lose() && pause < rtoMax {
		s.at = s.at.Add(pause)
		pause = max(rtoMin, 2*pause)
	}
	if n := len(c.out); n > 0 && s.at.Before(c.out[n-1].at) {
		s.at = c.out[n-1].at
	}

	c.out = append(c.out, s)
	c.bytes += len(s.data)
	c.pump()
}

// pump delivers the segments that have arrived. net.mu must be held.
func (c *conn) pump() {
	for len(c.out) > 0 && !c.gone {
		if d := time.Until(c.out[0].at); d > 0 {
			if !c.armed {
				c.armed = true
				time.AfterFunc(d, func() {
					c.net.mu.Lock()
					defer c.net.mu.Unlock()
					c.armed = false
					c.pump()
				})
			}
			return
		}

		if !c.net.passes(c.local.Addr(), c.remote.Addr(), Streams) || !c.net.fits(c.path(), c.out[0].data) {
			c.retransmit = min(max(rtoMin, 2*c.retransmit), rtoMax)
			if c.closed && c.retransmit > orphanMax {
				c.vanish()
				return
			}
			for i := range c.out { // later segments wait behind this one
				if at := time.Now().Add(c.retransmit); c.out[i].at.Before(at) {
					c.out[i].at = at
				}
			}
			continue
		}

		c.retransmit = 0
		s := c.out[0]
		c.out = c.out[1:]
		c.bytes -= len(s.data)
		c.peer.take(s)

		if c.closed && len(c.out) == 0 {
			delete(c.net.conns, c)
		}
	}

	if len(c.out) == 0 {
		c.out = nil
	}
}

// take handles a segment from the peer. net.mu must be held.
func (c *conn) take(s segment) {
	switch {
	case s.rst:
		c.reset()
	case c.gone, c.closed && len(s.data) > 0:
		peer := c.peer
		time.AfterFunc(c.net.travel(), func() {
			c.net.mu.Lock()
			defer c.net.mu.Unlock()
			if c.net.passes(c.local.Addr(), c.remote.Addr(), Streams) {
				peer.reset()
			}
		})
	case s.end:
		c.ended = true
	case len(c.in) == 0:
		c.in = s.data // Write has copied it
	default:
		c.in = append(c.in, s.data...)
	}

	c.changed.Broadcast()
	c.peer.changed.Broadcast()
}

// reset handles a reset from the peer. net.mu must be held.
func (c *conn) reset() {
	c.failed = syscall.ECONNRESET
	c.in = nil
	c.out = nil
	c.bytes = 0
	delete(c.net.conns, c)
	c.changed.Broadcast()
}

// Close ends the connection after all written bytes. If there are unread bytes it resets the connection, as TCP does.
func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()

	if c.closed {
		return net.ErrClosed
	}

	c.closed = true
	switch {
	case c.failed != nil:
	case len(c.in) > 0:
		c.out = nil
		c.bytes = 0
		c.in = nil
		c.send(segment{rst: true})
	case !c.finishing:
		c.finishing = true
		c.send(segment{end: true})
	}

	if len(c.out) == 0 {
		delete(c.net.conns, c)
	}

	c.changed.Broadcast()
	return nil
}

// CloseWrite closes the sending direction.
func (c *conn) CloseWrite() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed || c.finishing {
		return net.ErrClosed
	}
	c.finishing = true
	c.send(segment{end: true})
	return nil
}

// abort resets the connection.
func (c *conn) abort() {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.closed = true
	c.out = nil
	c.bytes = 0
	c.send(segment{rst: true})
	c.changed.Broadcast()
}

// vanish simulates the loss of the host: nothing is sent any more. net.mu must be held.
func (c *conn) vanish() {
	c.gone = true
	c.out = nil
	c.bytes = 0
	delete(c.net.conns, c)
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error { return c.set(&c.read, t) }

func (c *conn) SetWriteDeadline(t time.Time) error { return c.set(&c.write, t) }

// deadline is one of a connection's two deadlines.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) over() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func (c *conn) set(d *deadline, t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()

	if c.closed {
		return net.ErrClosed
	}
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}

	d.at = t
	if left := time.Until(t); !t.IsZero() && left > 0 {
		d.timer = time.AfterFunc(left, func() {
			c.net.mu.Lock()
			defer c.net.mu.Unlock()
			c.changed.Broadcast()
		})
	}

	c.changed.Broadcast()
	return nil
}
