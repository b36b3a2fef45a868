package stream

import (
	"slices"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/wire"
)

// Source creates a room's messages to its relays. Each join or push needs a message, so the messages use the envelope's own fields and need
// no encoding.
type Source struct {
	Topic string
	Term  uint64 // of the room's owner. A relay obeys the owner with the largest term
	// HistoryTerm is that of the room's partition, or 0 from 0.5.0. What a relay has from an owner with an older Term belongs to another
	// history.
	HistoryTerm uint64
}

// SourceOf returns the source of a message to a relay.
func SourceOf(e *envelope.Envelope) Source {
	return Source{Topic: e.Topic, Term: e.Term, HistoryTerm: e.FromTerm}
}

// Push carries the PUSH frame with this offset.
func (s Source) Push(offset uint64, frame []byte) envelope.Envelope {
	return envelope.Envelope{Kind: envelope.Push, Topic: s.Topic, Term: s.Term, FromTerm: s.HistoryTerm, Offset: offset, Payload: frame}
}

// Announce carries a PUSH frame outside the stream, for all members except one. See also SetClass and SetReceivers.
func (s Source) Announce(frame []byte, except string) envelope.Envelope {
	return envelope.Envelope{Kind: envelope.Push, Topic: s.Topic, Term: s.Term, FromTerm: s.HistoryTerm, From: except, Payload: frame}
}

// Position announces the stream's offset. A relay that is behind sends Resend.
func (s Source) Position(offset uint64) envelope.Envelope {
	return envelope.Envelope{Kind: envelope.Position, Topic: s.Topic, Term: s.Term, FromTerm: s.HistoryTerm, Offset: offset}
}

// Skip says that the pushes up to offset cannot be resent. The stream continues after it.
func (s Source) Skip(offset uint64) envelope.Envelope {
	return envelope.Envelope{Kind: envelope.Skip, Topic: s.Topic, Term: s.Term, FromTerm: s.HistoryTerm, Offset: offset}
}

// Attach gives the frames in replay to a member's socket, and then the stream after offset. flags may have FlagHold and FlagMissed.
func (s Source) Attach(member string, conn, offset uint64, replay []byte, flags envelope.Flags) envelope.Envelope {
	return envelope.Envelope{Kind: envelope.Attach, Topic: s.Topic, Term: s.Term, FromTerm: s.HistoryTerm,
		From: member, Conn: conn, Offset: offset, Payload: replay, Flags: flags}
}

// AttachAll is an Attach for several members. As with FlagHold, each socket's pushes are held back until an Out opens the topic. It is
// encoded as a RollCall message with AreNew set.
func (s Source) AttachAll(node envelope.NodeID, conns map[string]uint64, offset uint64) *envelope.Envelope {
	return s.RollCall(node, &RollCall{Conns: conns, Offset: offset, AreNew: true})
}

// Detach ends the stream to a member's socket.
func (s Source) Detach(member string, node envelope.NodeID, conn uint64) envelope.Envelope {
	return envelope.Envelope{Kind: envelope.Detach, Topic: s.Topic, Term: s.Term, FromTerm: s.HistoryTerm,
		From: member, Node: node, Conn: conn}
}

// RollCall carries one page of the room's member list to a node.
func (s Source) RollCall(node envelope.NodeID, page *RollCall) *envelope.Envelope {
	e := envelope.Pack("", page)
	e.Topic = s.Topic
	e.Term = s.Term
	e.FromTerm = s.HistoryTerm
	e.Node = node
	return e
}

// RollCall names the members with sockets on one node, in a range of names.
type RollCall struct {
	After  string      `msgpack:"after"`
	UpTo   string      `msgpack:"up_to"`  // the last name of the range; "": it has no end
	Conns  MemberConns `msgpack:"conns"`  // the socket of each member
	Offset uint64      `msgpack:"offset"` // the stream's offset, if the node has no members or they are new

	AreNew  bool `msgpack:"new,omitempty"`   // attach these members, and hold their pushes until an Out opens the topic
	IsAudit bool `msgpack:"audit,omitempty"` // the relay also reports the sockets that are closed
}

// Kind implements envelope.Message.
func (*RollCall) Kind() envelope.Kind { return envelope.RollCall }

// MemberConns has a socket for each member's name.
type MemberConns map[string]uint64

// MarshalMsgpack implements msgpack.Marshaler. Reflection would allocate twice for each member, while a room that was taken over waits.
func (m MemberConns) MarshalMsgpack() ([]byte, error) {
	const usualEntryBytes = 24
	b := wire.AppendMap(make([]byte, 0, usualEntryBytes*len(m)), len(m))
	for name, conn := range sched.Range(m) {
		b = wire.AppendUint(wire.AppendStr(b, name), conn)
	}
	return b, nil
}

// Resend asks a room for the pushes that a relay is missing.
type Resend struct {
	Node  envelope.NodeID `msgpack:"node"`
	After uint64          `msgpack:"after"` // the relay has the stream up to this offset
}

// Kind implements envelope.Message.
func (*Resend) Kind() envelope.Kind { return envelope.Resend }

// AskAttach asks a room to attach a member that its RollCall has listed but the relay does not have. The reply is Attach or Detach.
type AskAttach struct {
	Member string          `msgpack:"member"`
	Node   envelope.NodeID `msgpack:"node"`
	Conn   uint64          `msgpack:"conn"`

	IsClosed bool `msgpack:"closed,omitempty"` // the socket has ended, so the member is away
}

// Kind implements envelope.Message.
func (*AskAttach) Kind() envelope.Kind { return envelope.AskAttach }

// SocketsClosed tells a room which of its members' sockets on a node have closed since the last audit.
type SocketsClosed struct {
	Node  envelope.NodeID `msgpack:"node"`
	Conns MemberConns     `msgpack:"conns"`
}

// Kind implements envelope.Message.
func (*SocketsClosed) Kind() envelope.Kind { return envelope.SocketsClosed }

// AskReceipt asks a relay which of the room's numbered messages it has received. last is the Ref of the latest one.
func (s Source) AskReceipt(last uint64) envelope.Envelope {
	return envelope.Envelope{Kind: envelope.AskReceipt, Topic: s.Topic, Term: s.Term, FromTerm: s.HistoryTerm, Ref: last}
}

// Repair asks a relay to get the topic's state from a member's entity, and to insert it into the member's stream.
func (s Source) Repair(member string, conn uint64) envelope.Envelope {
	return envelope.Envelope{Kind: envelope.Repair, Topic: s.Topic, Term: s.Term, FromTerm: s.HistoryTerm, From: member, Conn: conn}
}

// Range is a run of consecutive numbers, including both ends. The zero value is empty.
type Range struct {
	First uint64 `msgpack:"first,omitempty"`
	Last  uint64 `msgpack:"last,omitempty"`
}

// Ranges are the latest runs of numbers that a relay has received, as in TCP's selective acknowledgements. The newest comes first.
type Ranges [8]Range

// Add extends the newest range by a number, or begins a new one and drops the oldest. 0 is no number.
func (rs *Ranges) Add(number uint64) {
	if number == 0 {
		return
	}
	if number != rs[0].Last+1 {
		copy(rs[1:], rs[:])
		rs[0].First = number
	}
	rs[0].Last = number
}

// Cover reports whether all numbers from first to last have been received.
func (rs *Ranges) Cover(first, last uint64) bool {
	return slices.ContainsFunc(rs[:], func(r Range) bool { return r.First <= first && last <= r.Last })
}

// Receipt is the reply to AskReceipt.
type Receipt struct {
	Node     envelope.NodeID `msgpack:"node"`
	Asked    uint64          `msgpack:"asked"` // from the request
	Received Ranges          `msgpack:"received"`

	Unrepaired []string `msgpack:"unrepaired"` // the members whose state has not come after a Repair
	// Behind has the members who got a push with envelope.FlagPaced, and whose sockets have no room for more.
	Behind []string `msgpack:"behind,omitempty"`
}

// Kind implements envelope.Message.
func (*Receipt) Kind() envelope.Kind { return envelope.Receipt }

// Settle removes from pending the numbers that the request has asked about. If one of them is missing, it empties pending and returns
// false.
func (r *Receipt) Settle(pending *Range) (isComplete bool) {
	if pending.First == 0 || pending.First > r.Asked {
		return true
	}

	isComplete = r.Received.Cover(pending.First, min(pending.Last, r.Asked))
	if isComplete && pending.Last > r.Asked {
		pending.First = r.Asked + 1
	} else {
		*pending = Range{}
	}
	return isComplete
}
