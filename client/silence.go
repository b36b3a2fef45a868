package client

import (
	"errors"
	"time"

	"gamed/internal/base/retry"
)

var errSilent = errors.New("server is silent, and does not answer a ping")

// replyTimeout is how long the server may be silent while a call is pending. Then the client sends a PING. This detects dead machines fast:
// a machine that lost its power closes no connection, but within seconds another node serves its players.
//
// From that PING until the next reply, slowReplyTimeout applies instead. It is longer because PINGs and reconnects from many clients would
// make a slow node even slower.
const replyTimeout, slowReplyTimeout = 1500 * time.Millisecond, 2500 * time.Millisecond

// When the heartbeat announced by PULSE is overdue by pulsePingAfter, the client sends a PING, and opens a spare pulsePongTimeout later.
const pulsePingAfter, pulsePongTimeout = 400 * time.Millisecond, 1200 * time.Millisecond

// firstFrameTimeout is how long the client waits for any frame after HELLO if its last connection had PULSE heartbeats, that is, if the
// game needs fast failure detection. The next node may be unresponsive too. The timeout doubles after each address that has stayed silent,
// because the network may be slow.
const firstFrameTimeout = 2 * time.Second

// After a timeout the client reads once more. It waits for as long as it was late itself, but for at least minGrace and at most maxGrace.
const minGrace, maxGrace = 10 * time.Millisecond, 5 * time.Second

// readTimeout is how long the server may be silent before the client sends a PING, or gives up. The caller holds the client's mutex.
func (l *link) readTimeout() time.Duration {
	switch {
	case l.openCalls == 0 || l.pulse > 0: // with PULSE, pulseDeadline applies too
		return l.heartbeat
	case l.isSlow:
		return min(slowReplyTimeout, l.heartbeat)
	}
	return min(replyTimeout, l.heartbeat)
}

// restartSilence sets the read deadline after bytes have arrived, or after the PING that a silence has caused. The caller holds the mutex.
func (l *link) restartSilence(now time.Time) {
	l.isSilent = false
	if !l.hasPinged {
		l.heardAt = now
	}

	switch {
	case l.pulse == 0:
		l.pulseDeadline = time.Time{}
	case l.hasPinged: // an overdue reply may have caused the PING before the next PULSE heartbeat was due
		l.pulseDeadline = laterTime(l.pulseDeadline, now).Add(pulsePongTimeout)
	default:
		l.pulseDeadline = now.Add(l.pulse + pulsePingAfter)
	}
	l.setReadTimeout(now)
}

// setReadTimeout restarts readTimeout. That does not postpone the heartbeat deadline. The caller holds the client's mutex.
func (l *link) setReadTimeout(now time.Time) {
	if l.isSilent {
		return
	}
	l.readDeadline = earlierDeadline(now.Add(l.readTimeout()), l.pulseDeadline)
	_ = l.conn.SetReadDeadline(l.readDeadline)
}

// allowLastRead extends a deadline that has passed. A read can time out although frames wait in the socket: a suspended process has not
// looked yet, and a saturated one runs its timers before it polls its sockets. It would then drop all its healthy connections.
func (l *link) allowLastRead(deadline time.Time) {
	_ = l.conn.SetReadDeadline(time.Now().Add(min(max(time.Since(deadline), minGrace), maxGrace)))
}

// firstFrameDeadline returns the deadline for the first frame after a HELLO sent now, or zero if only HelloTimeout applies.
func (c *Client) firstFrameDeadline(addr string) time.Time {
	if !c.wasInPlay || c.isProbablyBusy(addr) {
		return time.Time{}
	}
	backoff := retry.Backoff{Min: firstFrameTimeout, Max: 256 * firstFrameTimeout}
	return time.Now().Add(backoff.Delay(c.silentAttempts))
}

// isProbablyBusy reports whether a delay at addr is more likely a queue than a frozen node. That is so if the last connection went there
// and broke. A dead node would refuse the next one, so addr is a proxy or a live node, with a crowd to let in.
func (c *Client) isProbablyBusy(addr string) bool { return addr == c.book.last && !c.wasSilent }

// handshakeTimeout limits connecting to addr, with TLS and WebSocket. It starts short, because the node may be frozen, and doubles after
// each timeout there.
func (c *Client) handshakeTimeout(addr string) time.Duration {
	if c.isProbablyBusy(addr) {
		return max(c.opts.ConnectTimeout, c.helloTimeout(addr))
	}
	return retry.Backoff{Min: c.opts.ConnectTimeout, Max: max(c.opts.ConnectTimeout, c.opts.HelloTimeout)}.Delay(c.timeouts[addr])
}

// helloTimeout limits the wait for a frame after HELLO. At a busy address the first attempt ends while a show still waits, because the
// proxy may have chosen a frozen node. Later ones wait about as long as a node queues them.
func (c *Client) helloTimeout(addr string) time.Duration {
	if c.isProbablyBusy(addr) && c.timeouts[addr] > 0 {
		return 3 * c.opts.HelloTimeout
	}
	return c.opts.HelloTimeout
}

// earlierDeadline returns the earlier of two deadlines. optional is zero if there is none.
func earlierDeadline(deadline, optional time.Time) time.Time {
	if !optional.IsZero() && optional.Before(deadline) {
		return optional
	}
	return deadline
}
