package client

import (
	"time"

	"gamed/protocol"
)

// clock compares the server's clock with this machine's. Each PING carries the time at which it was sent, and its PONG returns that.
type clock struct {
	start   time.Time     // PINGs count from here
	latency time.Duration // of the last PING
	ahead   time.Duration // the server's clock minus ours
}

// ping sends a PING. The caller holds the mutex.
func (c *Client) ping(l *link) {
	if c.clock.start.IsZero() {
		c.clock.start = time.Now()
	}
	t := protocol.AppendUint(nil, uint64(time.Since(c.clock.start)))
	c.send(l, func(dst []byte) []byte { return protocol.AppendPing(dst, t) })
}

// pong takes the answer to a PING: the time at which it was sent, and the server's time in ms since 1970 (0: unknown). The server read its
// clock about half a round trip ago.
func (k *clock) pong(sent []byte, serverMS int64) {
	cursor := protocol.NewCursor(sent)
	n, ok := cursor.Uint()
	since := time.Since(k.start)
	if !ok || n > uint64(since) {
		return // not the answer to one of our PINGs
	}
	k.latency = since - time.Duration(n)
	if serverMS > 0 {
		k.ahead = time.UnixMilli(serverMS).Add(k.latency / 2).Sub(time.Now().Round(0))
	}
}

// ServerTime is the time on the server's clock, as estimated from the last PING.
func (c *Client) ServerTime() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(c.clock.ahead)
}

// Latency is the duration of the last PING's round trip. It is 0 until the first answer.
func (c *Client) Latency() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clock.latency
}
