package client

import (
	"errors"
	"net"
	"os"
	"time"
)

// progressConn is the socket beneath TLS and WebSocket. It tells a slow link from a dead one: there, one frame can take many seconds.
type progressConn struct {
	net.Conn
	onBytes      func() // called by the reader when bytes have arrived; nil during the handshakes
	writeTimeout time.Duration
}

func (p *progressConn) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	if n > 0 && p.onBytes != nil {
		p.onBytes()
	}
	return n, err
}

// Write extends the write deadline for as long as the socket takes some bytes before each.
func (p *progressConn) Write(b []byte) (written int, err error) {
	for {
		n, err := p.Conn.Write(b[written:])
		written += n
		if n == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return written, err
		}
		_ = p.SetWriteDeadline(time.Now().Add(p.writeTimeout))
	}
}

// noteBytes restarts the wait for a silent node. It also keeps the server from closing the connection as idle: the server's own PING may
// be queued behind a large view, in a proxy for example.
func (c *Client) noteBytes(l *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.link != l || c.isClosing || l.isSilent {
		return
	}

	now := time.Now()
	l.hasPinged = false
	l.restartSilence(now)
	if !l.isWriting && now.Sub(l.wroteAt) > l.heartbeat*4/3 {
		c.sendPing(l)
	}
}
