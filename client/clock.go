package client

import (
	"time"

	"gamed/protocol"
)

// serverClock compares the server's clock with this machine's. Each PING carries the time at which it was sent, and its PONG returns that.
type serverClock struct {
	start   time.Time     // PINGs count from here
	latency time.Duration // of the last PING
	ahead   time.Duration // the server's clock minus ours

	isKnown        bool // ahead has been measured
	needsRemeasure bool // the last PONG was slow
}

// slowPong is the round trip above which a PONG may have waited for a slow callback, not for the network. It is measured a second time.
// It moves a known clock no further than its PING and its arrival demand.
const slowPong = 300 * time.Millisecond

// sendPing queues a PING that carries the present time. The caller holds the mutex.
func (c *Client) sendPing(l *link) {
	if c.clock.start.IsZero() {
		c.clock.start = time.Now()
	}
	c.limiter.recordSend(time.Now())
	t := protocol.AppendUint(nil, uint64(time.Since(c.clock.start)))
	c.queueFrame(l, func(dst []byte) []byte { return protocol.AppendPing(dst, t) })
}

// updateFromPong takes the answer to a PING: the time at which it was sent, and the server's time in ms since 1970 (0: unknown). The server
// read its clock between the two.
func (c *serverClock) updateFromPong(pingPayload []byte, serverMS int64) {
	cursor := protocol.NewCursor(pingPayload)
	n, ok := cursor.Uint()
	since := time.Since(c.start)
	if !ok || n > uint64(since) {
		c.needsRemeasure = false
		return // not the answer to one of our PINGs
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

// ServerTime is the time on the server's clock, as estimated from the last PING. Before the first answer it is the local time.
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
