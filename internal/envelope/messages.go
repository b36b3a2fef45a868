package envelope

import (
	"encoding/binary"
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/internal/wire"
)

// From a gateway to the entity of a player. The receiving node fills in Node.

// NewFrames carries the CALL frames of one read from a socket. The gateway sets Received. If nodes serve while they are cut
// off, it also sets Ref, to the client's highest ref that the majority may have seen.
func NewFrames(player string, conn uint64, frames []byte) Envelope {
	return Envelope{Kind: Frames, Key: player, Conn: conn, Payload: frames}
}

// NewHello reports that a client has sent HELLO. Payload has those fields of the frame that the envelope does not have. The gateway sets
// Received and Age.
func NewHello(player string, node NodeID, conn uint64, role string, h wire.Hello) Envelope {
	rest := wire.AppendHello(nil, wire.Hello{Seen: h.Seen, Ref: h.Ref, Attempt: h.Attempt})[wire.LengthSize:]
	return Envelope{Kind: Hello, Key: player, Node: node, Conn: conn, Role: role, Session: h.Session, Payload: rest}
}

// NewGone reports that a socket has closed. flags is 0, FlagBye or FlagDisplaced.
func NewGone(player string, conn uint64, flags Flags) Envelope {
	return Envelope{Kind: Gone, Key: player, Conn: conn, Flags: flags}
}

// NewSeen reports that a socket has received the player's own push stream up to offset, and wants the rest. age is the socket's age.
// With FlagConfirm, which only 0.5.0 sets, it wants an Out with FlagChecked.
func NewSeen(player string, conn, offset uint64, age time.Duration) Envelope {
	return Envelope{Kind: Seen, Key: player, Conn: conn, Offset: offset, Age: age}
}

// BacklogInterval is how often a gateway repeats Backlog.
const BacklogInterval = 500 * time.Millisecond

// NewBacklog reports that bytes are queued for a socket's client.
func NewBacklog(player string, conn uint64) Envelope {
	return Envelope{Kind: Backlog, Key: player, Conn: conn}
}

// From the entity of a player to a gateway. If Key names the player and the socket has closed, the gateway replies with Gone.

// NewOut carries frames for the client.
func NewOut(conn uint64, flags Flags, frames []byte) Envelope {
	return Envelope{Kind: Out, Conn: conn, Flags: flags, Payload: frames}
}

// NewRedirect reports that a socket has logged in with the account name alias, which is linked to another player. The socket belongs to
// that player.
func NewRedirect(conn uint64, alias, player string) Envelope {
	return Envelope{Kind: Out, Conn: conn, Flags: FlagRedirect, FromTopic: alias, Payload: []byte(player)}
}

// OpenTopic makes an Out envelope release the topic's pushes, which the gateway's relay has held back since an Attach with FlagHold. The
// client knows the topic's state up to offset.
func (e *Envelope) OpenTopic(topic string, offset uint64) {
	e.Topic = topic
	e.Offset = offset
}

// NewAskSeen asks how far a socket has received the player's own push stream. The reply is Seen.
func NewAskSeen(player string, conn uint64) Envelope {
	return Envelope{Kind: AskSeen, Key: player, Conn: conn}
}

// NewAskBacklog asks whether bytes are queued for a socket's client. If so, the gateway sends Backlog until they are sent.
func NewAskBacklog(conn uint64) Envelope { return Envelope{Kind: AskBacklog, Conn: conn} }

// NewAskOpen asks whether a socket is still open after a time. If it is, the gateway sends its Hello again, with FlagConfirm and ref.
func NewAskOpen(player string, conn, ref uint64, after time.Duration) Envelope {
	return Envelope{Kind: AskOpen, Key: player, Conn: conn, Ref: ref, TTL: after}
}

// From a node to an entity.

// NewLifetime loads an entity, so that it expires if it is due.
func NewLifetime(key string) Envelope { return Envelope{Kind: Lifetime, Key: key} }

// NewNodeCall makes a node's call to an entity that it owns. The caller sets Ref, and may set TTL.
func NewNodeCall(to part.Address, event string, payload []byte) Envelope {
	return NewCall(NodeCall, "", "", to, event, payload)
}

// NewNodeReply builds the reply to the NodeCall ref.
func NewNodeReply(ref uint64, a part.Reply) Envelope {
	return Envelope{Kind: NodeReply, Ref: ref, Event: string(a.Code), Payload: AnswerPayload(a)}
}

// Between entities.

// NewCall makes a Call or a Cast that the entity with the key from sends on behalf of its topic fromTopic. The caller sets Ref. If a player
// calls the room of that same topic, the caller also sets Node, Conn, Session and Role, because the room may make the player a member.
func NewCall(kind Kind, from, fromTopic string, to part.Address, event string, payload []byte) Envelope {
	return Envelope{Kind: kind, Key: KeyOf(to), Topic: to.Topic, Event: event, From: from, FromTopic: fromTopic, Payload: payload}
}

// NewReply builds the reply to the call ref of an entity.
func NewReply(caller string, ref uint64, a part.Reply) Envelope {
	return Envelope{Kind: Reply, Key: caller, Ref: ref, Event: string(a.Code), Payload: AnswerPayload(a)}
}

// Reply builds the reply to the call e. It echoes the fields by which the caller recognizes the call.
func (e *Envelope) Reply(a part.Reply) Envelope {
	r := NewReply(e.From, e.Ref, a)
	r.Flags = e.Flags & FlagClient
	if e.IsRuntimeCall() && !e.Flags.Has(FlagHeavy) {
		r.Flags |= FlagUrgent
	}
	r.Attempt = e.Attempt
	r.Session = e.Session
	r.FromTopic = e.Topic
	return r
}

// IsRuntimeCall reports whether a Call has an event of the runtime, not of a game. A tally's round may wait for the reply to such a call.
func (e *Envelope) IsRuntimeCall() bool { return strings.HasPrefix(e.Event, ".") }

// Answer returns the answer in a Reply.
func (e *Envelope) Answer() part.Reply { return AnswerOf(e.Event, e.Payload) }

// CutFrame returns the first frame of a batch, with its length, and the rest. frame is nil if there is none, or only a part of one.
func CutFrame(batch []byte) (frame, rest []byte) {
	if len(batch) < wire.LengthSize {
		return nil, nil
	}
	n := wire.LengthSize + int(binary.BigEndian.Uint32(batch))
	if n > len(batch) {
		return nil, nil
	}
	return batch[:n], batch[n:]
}
