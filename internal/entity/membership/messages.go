// Package membership defines the messages by which a room and the entities of its members agree on who is a member, and with which socket.
// A membership begins with an ordinary call, whose Reply has FlagJoined.
package membership

import (
	"github.com/cespare/xxhash/v2"

	"gamed/internal/envelope"
	"gamed/internal/part"
)

// NewCall makes the envelope of a Resume, Leave or Dropped, which the room answers with a Reply.
func NewCall(player, topic string, m envelope.Message) envelope.Envelope {
	e := envelope.Pack(envelope.RoomKey(topic), m)
	e.From = player
	e.Topic = topic
	return *e
}

// Resume asks a room to continue its stream at another socket. The Reply names that socket, and may have FlagMissed.
type Resume struct {
	Session   string          `msgpack:"session"`
	Node      envelope.NodeID `msgpack:"node"`
	Conn      uint64          `msgpack:"conn"`
	Seen      *uint64         `msgpack:"seen"`       // the client has the stream up to here; nil: it did not say
	MaxReplay int             `msgpack:"max_replay"` // bytes; 0: the whole history
}

// Kind implements envelope.Message.
func (*Resume) Kind() envelope.Kind { return envelope.Resume }

// Leave tells a room that a session has left it. The player retries until the Reply arrives.
type Leave struct {
	Session string `msgpack:"session"`
}

// Kind implements envelope.Message.
func (*Leave) Kind() envelope.Kind { return envelope.Leave }

// Dropped tells a room that a member's socket has closed.
type Dropped struct {
	Player  string          `msgpack:"player"` // the key
	Session string          `msgpack:"session"`
	Node    envelope.NodeID `msgpack:"node"`
	Conn    uint64          `msgpack:"conn"`
}

// Kind implements envelope.Message.
func (*Dropped) Kind() envelope.Kind { return envelope.Dropped }

// Removed tells a player that the room has ended the membership. With Move, the player stays a member, and is only removed from a seat or
// from the spectators. The room retries until RemovalSeen arrives.
type Removed struct {
	Topic   string         `msgpack:"topic"`
	Session string         `msgpack:"session"`
	Reason  part.EndReason `msgpack:"reason,omitempty"`   // "": the client is not told
	JoinRef uint64         `msgpack:"join_ref,omitempty"` // tells the memberships of one session apart

	// Move is 0 if the membership has ended. Otherwise it is unique, so that a late RemovalSeen cannot confirm a newer move.
	Move        int64 `msgpack:"move,omitempty"`
	IsSpectator bool  `msgpack:"is_spectator,omitempty"` // after the move

	// FinalPushes has the PUSH frames that tell a client how a room ended, in case it was disconnected then. RemovalSeen omits it.
	FinalPushes string `msgpack:"farewell,omitempty"`
}

// WithoutFinalPushes returns the fields that identify the removal.
func (m *Removed) WithoutFinalPushes() Removed {
	short := *m
	short.FinalPushes = ""
	return short
}

// IsMove reports whether the player is still a member.
func (m *Removed) IsMove() bool { return m.Move != 0 }

// Kind implements envelope.Message.
func (*Removed) Kind() envelope.Kind { return envelope.Removed }

// RemovalSeen confirms a Removed.
type RemovalSeen struct {
	Player  string  `msgpack:"player"` // the name
	Removed Removed `msgpack:"removed"`
}

// Kind implements envelope.Message.
func (*RemovalSeen) Kind() envelope.Kind { return envelope.RemovalSeen }

// StateRefBase is added to the refs of the calls in which a player's entity requests a room's state on behalf of its client.
const StateRefBase = 0xf1a7 << 48

// IsStateRequest reports whether a call is a join that only asks for the state. The client has not asked to be a member.
func IsStateRequest(call *envelope.Envelope) bool {
	return call.Event == part.JoinEvent && IsStateRef(call.Ref)
}

// IsStateRef reports whether a ref is that of a state request.
func IsStateRef(ref uint64) bool { return ref>>48 == StateRefBase>>48 }

// IsStandingRequest reports whether a player's entity asks for the room's standing and its incarnation number. A client cannot send this
// request, because the ref is reserved.
func IsStandingRequest(call *envelope.Envelope) bool {
	return call.Event == part.StandingEvent && call.Ref>>48 == StateRefBase>>48
}

// AskMember asks a player's entity whether the player is a member of the room. If so, the entity makes its client reconnect and resume the
// session. Otherwise it sends a Leave.
type AskMember struct {
	Topic   string `msgpack:"topic"`
	Session string `msgpack:"session"`
	JoinRef uint64 `msgpack:"join_ref,omitempty"` // the call with which the session has joined

	// HeldConn is a socket that may have missed a push, and whose stream is held back. It gets "state" instead of having to resume.
	HeldConn uint64 `msgpack:"held_conn,omitempty"`
}

// Kind implements envelope.Message.
func (*AskMember) Kind() envelope.Kind { return envelope.AskMember }

// Standing carries a room's standing to its player parts. It goes to all nodes, or to one player in a reply.
type Standing struct {
	Topic     string           `msgpack:"topic"`
	Number    uint64           `msgpack:"number"` // grows each time the game publishes; 0 if it never has
	Room      part.Incarnation `msgpack:"room"`
	OwnerTerm uint64           `msgpack:"owner_term"` // of the partition table when the room computed the standing
	Payload   []byte           `msgpack:"payload"`

	// CachedAs replaces Payload in a reply if the caller has that payload already. It is the payload's Digest.
	CachedAs uint64 `msgpack:"cached_as,omitempty"`

	// IsDelivering is set in a reply if a durable message (Deliver) from the room to that player has no outcome yet. The player part must
	// not be deleted before then.
	IsDelivering bool `msgpack:"is_delivering,omitempty"`

	// QuietAfter is the number of the previous standing, if a part that has that one needs to run no hook for this one. Otherwise it is 0.
	QuietAfter uint64 `msgpack:"quiet_after,omitempty"`
}

// Digest identifies the payload of a standing, like an ETag in HTTP. It is never 0. A join or a request for the standing has the digest of
// its node's cached standing in Envelope.Offset. Otherwise each of 10,000 latecomers would be sent a leaderboard that their node has.
func Digest(payload []byte) uint64 { return xxhash.Sum64(payload) | 1 }

// OmitIfCached removes the payload from the reply to a call whose sender has it.
func (n *Standing) OmitIfCached(call *envelope.Envelope) {
	if call.Offset == Digest(n.Payload) {
		n.Payload = nil
		n.CachedAs = call.Offset
	}
}

// JoinReply is the payload of a successful reply to a client's join, if the Reply has FlagStanding.
type JoinReply struct {
	View     []byte   `msgpack:"view"`
	Standing Standing `msgpack:"notice"`
}

// Kind implements envelope.Message.
func (*Standing) Kind() envelope.Kind { return envelope.Standing }
