package client

import (
	"time"

	"gamed/internal/wire"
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

// slowPong is the round-trip time above which a PONG may have been delayed by a slow callback, not by the network. The client then pings a
// second time. A slow PONG only proves that the server read its clock between the PING and the PONG, so an existing estimate of the clock
// offset is changed just enough to be consistent with that.
const slowPong = 300 * time.Millisecond

// sendPing queues a PING that carries the current time. The caller holds the mutex.
func (c *Client) sendPing(l *link) {
	if c.clock.start.IsZero() {
		c.clock.start = time.Now()
	}
	c.limiter.recordSend(time.Now())
	t := wire.AppendUint(nil, uint64(time.Since(c.clock.start)))
	c.queueFrame(l, func(dst []byte) []byte { return wire.AppendPing(dst, t) })
}

// updateFromPong updates the latency and the clock offset from a PONG. pingPayload holds the time at which the PING was sent. serverMS is
// the server's time in ms since 1970 (0: unknown), which it read between the sending of the PING and the arrival of the PONG.
func (c *serverClock) updateFromPong(pingPayload []byte, serverMS int64) {
	cursor := wire.NewCursor(pingPayload)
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
