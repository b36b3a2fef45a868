package player

import (
	"bytes"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// The player's own stream carries the pushes of the game's player parts. The gateway knows by the offsets which pushes its socket has. It
// drops doubles and asks for missing ones.
//
// A new owner first asks the gateway which pushes the socket has. The old owner may have died with pushes on their way, and nothing else
// would show that they are missing.

// askSeen is the time between two questions to a gateway about what its socket has of the own stream.
const askSeen = 500 * time.Millisecond

// push appends a push to the player's own stream.
func (p *Entity) push(event string, payload part.Payload) {
	p.local.Scratch = protocol.AppendPush(p.local.Scratch[:0], "", p.own.Offset()+1, event, entity.Plain(payload))
	frame := bytes.Clone(p.local.Scratch) // the history keeps it, so it must have no spare room
	p.own.Push(&p.local.Change, frame)
	if s := p.session; s != nil && s.conn != 0 && s.resume == nil && s.unseen.IsZero() {
		p.live([][]byte{frame})
	}
}

// live sends the newest pushes of the own stream to the connection.
func (p *Entity) live(frames [][]byte) {
	for _, f := range frames {
		p.local.out = append(p.local.out, f...)
		p.local.pushed = p.own.Offset()
	}
}

// askGateway asks the gateway whether the socket is still open, and what it has of the own stream. New pushes wait for the answer.
func (p *Entity) askGateway(now time.Time) {
	s := p.session
	s.unseen = now.Add(askSeen)
	p.Outbox.ToNode(s.node, new(envelope.NewAskSeen(p.Key, s.conn)))
}

// seen handles the gateway's report of how far the socket has received the own stream, and sends the rest. If the history does not have
// the rest, the client has to resume, and learns from WELCOME that it missed something.
func (p *Entity) seen(w *shard.Worker, e *envelope.Envelope) {
	s := p.session
	switch {
	case s == nil || s.conn == 0: // without a socket: the gateway's node was believed to be gone, and is back
		p.lost(e)
		return
	case !p.current(e) && w.Now().Sub(s.opened) > e.Age:
		p.lost(e) // an older socket has not replaced this one: a node that was cut off has welcomed it. The client may come back
		return
	case !p.current(e): // the player has connected elsewhere meanwhile
		f := protocol.AppendGoaway(nil, protocol.Goaway{Code: protocol.CodeReplaced, Reason: "the player said hello on another connection",
			RetryMS: -1})
		p.sendTo(p.gateway(e), e.Conn, envelope.FlagClose, f)
		return
	case s.resume != nil:
		return
	}

	frames, missed := p.own.Since(e.Offset)
	if missed { // the gateway is asked again, in case this message is lost
		p.send(envelope.FlagClose, protocol.AppendGoaway(nil,
			protocol.Goaway{Code: protocol.CodeUnavailable, Reason: "pushes were lost on the way: resume to be told so", RetryMS: 0}))
		s.unseen = w.Now().Add(askSeen)
		return
	}

	s.unseen = time.Time{}
	p.live(frames)
}

// Refused handles pushes that could not be sent to the gateway of this connection. The gateway is asked what its socket has, and gets the
// rest then.
func (p *Entity) Refused(w *shard.Worker, conn uint64) {
	if s := p.session; s != nil && s.conn == conn && s.resume == nil && s.unseen.IsZero() {
		s.unseen = w.Now().Add(askSeen)
		w.WakeAt(s.unseen)
	}
}

// On reports whether the session's socket is on the node of this name.
func (p *Entity) On(name string) bool {
	return p.session != nil && p.session.conn != 0 && p.session.node.Name == name
}

// Linked is called when there is a link again to the node of the socket's gateway. It asks whether the socket is still open, because the
// message that it ended may have been lost with the old link.
func (p *Entity) Linked(w *shard.Worker) {
	if p.session == nil || p.session.conn == 0 || p.session.resume != nil { // the gateway repeats HELLO until it gets the answer
		return
	}
	p.start()
	p.askGateway(w.Now())
	p.finish(w)
}
