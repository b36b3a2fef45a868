package player

import (
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// pendingHello is a HELLO that would replace a live connection, or a session that may be newer. It takes over only when its gateway has
// confirmed that its socket is still open.
//
// Example: a phone changes from wifi to mobile data. The HELLO of the wifi socket was delayed on its way, and comes after that of the new
// socket. Without the check, the dead socket would replace the live one.
type pendingHello struct {
	node       envelope.NodeID
	conn       uint64
	firstCheck uint64 // the number of the first check of its socket
	frames     []byte // the client's calls that came after the HELLO
	framesRef  uint64 // the Ref of their last envelope

	hello *envelope.Envelope // with a payload of its own
}

const (
	// while the session's connection is younger than this, a HELLO that was sent before that connection's own may still be on its way
	youngConnAge          = 10 * time.Second
	socketCheckDelay      = 100 * time.Millisecond // while the connection is young, the new socket must still be open after this delay
	olderSocketCheckDelay = 2 * time.Second        // the same, if the socket of the HELLO was opened before that of the session
	maxPendingFrameBytes  = 64 << 10               // bytes of calls that are buffered for each pending HELLO
)

// maxPendingHellos limits the pending HELLOs of a player. Beyond it, the connection of the oldest is closed.
var maxPendingHellos = knob.New("player: pending logins", 8, 1)

// rejectIfOutdatedHello rejects a HELLO that was overtaken by a later HELLO of the same client. Both name the session, and the client
// numbers its attempts, so their order is known. The rejection allows a retry, because a restarted app numbers its attempts from 1 again.
func (p *Entity) rejectIfOutdatedHello(e *envelope.Envelope, h *wire.Hello) bool {
	s := p.session
	if s == nil || s.conn == 0 || p.isFromSessionConn(e) || e.Session != s.id || h.Attempt == 0 || h.Attempt >= s.attempt {
		return false
	}
	p.sendToConn(p.gatewayOf(e), e.Conn, envelope.FlagClose, wire.AppendGoaway(nil, wire.Goaway{Code: protocol.CodeUnavailable,
		Reason: "a later connection of this client has taken over the session", RetryMS: 1000}))
	return true
}

// deferHelloIfUnconfirmed reports whether a HELLO has to wait until its gateway confirms its socket, and sends the gateway a check. Only a
// reply to such a check counts: what a gateway said before may be outdated.
func (p *Entity) deferHelloIfUnconfirmed(w *shard.Worker, e *envelope.Envelope, h *wire.Hello) (isDeferred bool) {
	s := p.session
	if s == nil || p.isFromSessionConn(e) || e.Session == s.id && s.attempt > 0 && h.Attempt > s.attempt {
		return false
	}
	if s.conn == 0 && !p.mayPrecedeLogin(e) {
		return false
	}

	switch i := p.pendingHelloIndex(e); {
	case i >= 0 && e.Flags.Has(envelope.FlagConfirm) && e.Ref >= p.pendingHellos[i].firstCheck:
		return false
	case i < 0: // otherwise the HELLO is a duplicate of a pending one: the check or its reply may be lost, so it is resent below
		if maxPendingHellos.IsReached(len(p.pendingHellos)) {
			p.rejectPendingHello(&p.pendingHellos[0])
			p.pendingHellos = slices.Delete(p.pendingHellos, 0, 1)
		}
		hello := *e
		hello.Key = p.Key
		hello.Payload = slices.Clone(e.Payload)
		p.pendingHellos = append(p.pendingHellos,
			pendingHello{node: p.gatewayOf(e), conn: e.Conn, firstCheck: socketCheckNumber(w), hello: &hello})
	}

	var delay time.Duration
	switch now := w.Now(); {
	case now.Sub(s.helloAt) >= youngConnAge:
	case p.socketOpenedAtMS(now, e) < s.openedAtMS:
		// This socket is older than the session's, so its HELLO may be a delayed packet. olderSocketCheckDelay covers two retransmissions.
		delay = olderSocketCheckDelay
	default:
		delay = socketCheckDelay
	}

	p.checkSocket(w, p.gatewayOf(e), e.Conn, delay)
	return true
}

// socketOpenedAtMS returns when the socket of a Hello or Seen was opened, or a little later, in the unit of session.openedAtMS.
func (p *Entity) socketOpenedAtMS(now time.Time, e *envelope.Envelope) int64 {
	if e.Kind == envelope.Seen && e.Received != 0 { // the time in a queue must not make the socket look newer
		return int64(e.Received) - e.Age.Milliseconds()
	}
	return p.deps.Clock.Of(now).Add(-e.Age).UnixMilli()
}

// checkSocket asks a gateway whether a socket will still be open after a time.
func (p *Entity) checkSocket(w *shard.Worker, gateway envelope.NodeID, conn uint64, delay time.Duration) {
	p.Outbox.ToNode(gateway, new(envelope.NewAskOpen(p.Key, conn, socketCheckNumber(w), delay)))
}

// socketCheckNumber returns the number of a check that is sent now. Later checks have larger numbers.
func socketCheckNumber(w *shard.Worker) uint64 { return uint64(w.Now().UnixMicro()) }

// pendingHelloIndex returns the index in p.pendingHellos of the connection that e comes from; -1: its HELLO does not wait.
func (p *Entity) pendingHelloIndex(e *envelope.Envelope) int {
	if len(p.pendingHellos) == 0 {
		return -1
	}
	node := p.gatewayOf(e)
	return slices.IndexFunc(p.pendingHellos, func(a pendingHello) bool { return a.conn == e.Conn && a.node == node })
}

// bufferCallsBehindHello buffers the calls of a connection whose HELLO waits, up to maxPendingFrameBytes, and rejects the rest.
func (p *Entity) bufferCallsBehindHello(pending *pendingHello, e *envelope.Envelope) {
	if len(pending.frames)+len(e.Payload) > maxPendingFrameBytes {
		if refusal, _, ok := shard.Refuse(e, shard.ErrBusy); ok {
			p.Outbox.ToNode(pending.node, &refusal)
		}
		return
	}
	pending.frames = append(pending.frames, e.Payload...)
	pending.framesRef = e.Ref
}

// rejectPendingHello closes the connection of a HELLO that gives way to a later one. Its client may try again.
func (p *Entity) rejectPendingHello(pending *pendingHello) {
	p.sendToConn(pending.node, pending.conn, envelope.FlagClose, wire.AppendGoaway(nil, wire.Goaway{Code: protocol.CodeUnavailable,
		Reason: "the player logged in on another connection at the same time: send hello again", RetryMS: 100}))
}

// closeEarlierHellosAndRunCalls runs after a HELLO has taken over the session. It closes the connections whose HELLO came earlier and still
// waits, and runs the calls that were buffered for the new connection. HELLOs may arrive in a different order than their sockets were
// opened. So the closed connections are told to resend HELLO: the client does so on the socket that is still open.
func (p *Entity) closeEarlierHellosAndRunCalls(w *shard.Worker, acceptedHello *envelope.Envelope) {
	index := p.pendingHelloIndex(acceptedHello)
	earlier := p.pendingHellos
	var accepted pendingHello
	if index >= 0 {
		earlier = p.pendingHellos[:index]
		accepted = p.pendingHellos[index]
	}
	for i := range earlier {
		p.rejectPendingHello(&earlier[i])
	}

	p.pendingHellos = p.pendingHellos[max(len(earlier), index+1):]
	if len(p.pendingHellos) == 0 {
		p.pendingHellos = nil
	}

	if len(accepted.frames) > 0 {
		buffered := envelope.NewFrames(p.Key, acceptedHello.Conn, accepted.frames)
		buffered.Node = acceptedHello.Node
		buffered.Ref = accepted.framesRef
		p.handleClientFrames(w, &buffered)
	}
}
