package player

import (
	"slices"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/protocol"
)

// asking is a HELLO that would replace a live connection. It takes over only when its gateway has confirmed that its socket is still open.
//
// Example: a phone changes from wifi to mobile data. The HELLO of the wifi socket was delayed on its way, and comes after that of the new
// socket. Without the question, the dead socket would push out the live one.
type asking struct {
	node   envelope.NodeID
	conn   uint64
	first  uint64 // the number of the first question to its gateway
	frames []byte // the client's calls that came after the HELLO

	hello *envelope.Envelope // with a payload of its own
}

const (
	// while the session's connection is newer than this, a HELLO from before it may still be on its way
	youngFor       = 10 * time.Second
	endingFor      = 100 * time.Millisecond // then the gateway has to confirm that the socket will still be open so much later
	lateFor        = 2 * time.Second        // the same, if the socket of the HELLO was opened before that of the session
	maxAsked       = 8                      // HELLOs of one player that wait; gateways repeat the HELLOs of those that are dropped
	maxAskedFrames = 64 << 10               // bytes of calls that are kept for each
)

// late refuses a HELLO that was overtaken by a later HELLO of the same client. Both name the session, and the client counts its attempts,
// so their order is known. The client may try again: a restarted app counts from 1.
func (p *Entity) late(e *envelope.Envelope, h *protocol.Hello) bool {
	s := p.session
	if s == nil || s.conn == 0 || p.current(e) || e.Session != s.id || h.Attempt == 0 || h.Attempt >= s.attempt {
		return false
	}
	p.sendTo(p.gateway(e), e.Conn, envelope.FlagClose, protocol.AppendGoaway(nil, protocol.Goaway{Code: protocol.CodeUnavailable,
		Reason: "a later attempt of this client has the session", RetryMS: 1000}))
	return true
}

// ask reports whether a HELLO has to wait until its gateway confirms its socket, and asks the gateway. Only an answer to such a question
// counts: what a gateway said before may be outdated.
func (p *Entity) ask(w *shard.Worker, e *envelope.Envelope, h *protocol.Hello) bool {
	s := p.session
	if s == nil || s.conn == 0 || p.current(e) || e.Session == s.id && s.attempt > 0 && h.Attempt > s.attempt {
		return false
	}

	switch i := p.askedOf(e); {
	case i >= 0 && e.Flags.Has(envelope.FlagConfirm) && e.Ref >= p.asked[i].first:
		return false
	case i < 0: // otherwise the HELLO waits already, and is a repeat: the question or its answer may be lost, so it is asked again below
		if len(p.asked) == maxAsked {
			p.asked = slices.Delete(p.asked, 0, 1)
		}
		hello := *e
		hello.Key = p.Key
		hello.Payload = slices.Clone(e.Payload)
		p.asked = append(p.asked, asking{node: p.gateway(e), conn: e.Conn, first: numbered(w), hello: &hello})
	}

	var after time.Duration
	switch now := w.Now(); {
	case now.Sub(s.since) >= youngFor:
	case openedAt(now, e).Before(s.opened): // its HELLO may be a delayed packet. lateFor covers two retransmissions
		after = lateFor
	default:
		after = endingFor
	}

	p.question(w, p.gateway(e), e.Conn, after)
	return true
}

// openedAt returns when the socket of a HELLO was opened, or a little later.
func openedAt(now time.Time, e *envelope.Envelope) time.Time {
	return now.Add(-min(e.Age, youngFor))
}

// question asks a gateway whether a socket will still be open after a time.
func (p *Entity) question(w *shard.Worker, node envelope.NodeID, conn uint64, after time.Duration) {
	p.Outbox.ToNode(node, new(envelope.NewAskOpen(p.Key, conn, numbered(w), after)))
}

// numbered returns the number of a question that is asked now. Later questions have larger numbers.
func numbered(w *shard.Worker) uint64 { return uint64(w.Now().UnixMicro()) }

// askedOf returns the index in p.asked of the connection that e comes from; -1: its HELLO does not wait.
func (p *Entity) askedOf(e *envelope.Envelope) int {
	if len(p.asked) == 0 {
		return -1
	}
	node := p.gateway(e)
	return slices.IndexFunc(p.asked, func(a asking) bool { return a.conn == e.Conn && a.node == node })
}

// keepAsked keeps the calls of a connection whose HELLO waits, up to maxAskedFrames. It refuses calls beyond that.
func (p *Entity) keepAsked(a *asking, e *envelope.Envelope) {
	if len(a.frames)+len(e.Payload) > maxAskedFrames {
		if back, _, ok := shard.Refuse(e, shard.ErrBusy); ok {
			p.Outbox.ToNode(a.node, &back)
		}
		return
	}
	a.frames = append(a.frames, e.Payload...)
}

// tookOver runs after a HELLO has got the session. It closes the connections whose HELLO came earlier and still waits, and runs the calls
// that were kept for the new connection. HELLOs may arrive in another order than their sockets were opened. So the closed connections are
// told to say hello again: the client does so on the socket that is still open.
func (p *Entity) tookOver(w *shard.Worker, e *envelope.Envelope) {
	mine := p.askedOf(e)
	before := p.asked
	var frames []byte
	if mine >= 0 {
		before = p.asked[:mine]
		frames = p.asked[mine].frames
	}
	for _, a := range before {
		p.sendTo(a.node, a.conn, envelope.FlagClose, protocol.AppendGoaway(nil, protocol.Goaway{Code: protocol.CodeUnavailable,
			Reason: "another connection of the player came at the same moment: say hello again", RetryMS: 100}))
	}

	p.asked = p.asked[max(len(before), mine+1):]
	if len(p.asked) == 0 {
		p.asked = nil
	}

	if len(frames) > 0 {
		kept := envelope.NewFrames(p.Key, e.Conn, frames)
		kept.Node = e.Node
		p.frames(w, &kept)
	}
}
