package crowd

import (
	"net"
	"time"
)

// distantConn simulates the round trips of a connection's handshakes: a write that follows a read is delayed. On loopback a handshake would
// end at once, so a node would never have thousands in progress. Later traffic is not delayed, because the checks measure its times.
type distantConn struct {
	net.Conn
	roundTrip time.Duration // set to 0 after the handshakes, before the connection is used concurrently
	hasRead   bool
}

func (c *distantConn) Read(b []byte) (int, error) {
	if c.roundTrip > 0 {
		c.hasRead = true
	}
	return c.Conn.Read(b)
}

func (c *distantConn) Write(b []byte) (int, error) {
	c.awaitRoundTrip()
	return c.Conn.Write(b)
}

func (c *distantConn) awaitRoundTrip() {
	if c.hasRead {
		c.hasRead = false
		time.Sleep(c.roundTrip)
	}
}

func (c *distantConn) endHandshakes() {
	c.awaitRoundTrip()
	c.roundTrip = 0
}
