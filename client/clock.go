package client

import (
	"time"

	"gamed/protocol"
)

// serverClock estimates the offset between the server's clock and the local one. Each PING carries the time at which it was sent, and its
// PONG echoes it.
type serverClock struct {
	start   time.Time     // PINGs count from here
	latency time.Duration // round-trip time of the last PING
	ahead   time.Duration // the server's clock minus ours

	isKnown        bool // ahead has been measured
	needsRemeasure bool // the last PONG was slow
}

// slowPong is the round trip above which a PONG may have waited for a slow callback, not for the network. It is measured a second time.
// Such a sample adjusts a known offset only as far as its send and receive times require.
const slowPong = 300 * time.Millisecond

// sendPing queues a PING that carries the current time. The caller holds the mutex.
func (c *Client) sendPing(l *link) {
	if c.clock.start.IsZero() {
		c.clock.start = time.Now()
	}
	c.limiter.recordSend(time.Now())
	t := protocol.AppendUint(nil, uint64(time.Since(c.clock.start)))
	c.queueFrame(l, func(dst []byte) []byte { return protocol.AppendPing(dst, t) })
}

// updateFromPong processes the reply to a PING: the time at which it was sent, and the server's time in ms since 1970 (0: unknown). The
// server read its clock between the two.
func (c *serverClock) updateFromPong(pingPayload []byte, serverMS int64) {
	cursor := protocol.NewCursor(pingPayload)
	n, ok := cursor.Uint()
	since := time.Since(c.start)
	if !ok || n > uint64(since) {
		c.needsRemeasure = false
		return // not the reply to one of our PINGs
	}

	roundTrip := since - time.Duration(n)
	c.needsRemeasure = roundTrip > slowPong && !c.needsRemeasure
	if !c.needsRemeasure {
		c.latency = roundTrip
	}
	if serverMS <= 0 {
		return
	}

	maxAhead := time.UnixMilli(serverMS).Sub(time.Now().Add(-roundTrip).Round(0))
	if roundTrip > slowPong && c.isKnown {
		c.ahead = min(max(c.ahead, maxAhead-roundTrip), maxAhead)
		return
	}

	c.ahead = maxAhead - min(roundTrip, slowPong)/2
	c.isKnown = true
}

// ServerTime returns the time on the server's clock, as estimated from the last PING. Before the first reply it is the local time.
func (c *Client) ServerTime() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(c.clock.ahead)
}

// Latency returns the round-trip time of the last PING. It is 0 until the first reply.
func (c *Client) Latency() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clock.latency
}
