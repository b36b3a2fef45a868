package stoppage

import (
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
	"gamed/internal/part"
)

// ClockProbe asks a node to reply with ClockReply once it has no pending work for a room: the node has read its sockets, its workers have
// handled what was waiting, and it has written the room's pushes up to Offset. The room retries a ClockProbe until it has the reply.
type ClockProbe struct {
	Topic        string           `msgpack:"topic"`
	Number       uint64           `msgpack:"number"`
	Offset       uint64           `msgpack:"offset"`
	WantsCalls   bool             `msgpack:"wants_calls"` // the reply must say when the topic's oldest open call was received
	EndedAfter   uint64           `msgpack:"ended_after"` // the room knows the node's closed sockets up to this number
	ClosingTimes []ClosingTime    `msgpack:"cut_offs"`
	Room         part.Incarnation `msgpack:"room"`
}

// ClosingTime tells a node the deadline of a round: calls that were received later do not count for it. Every probe repeats it, so a lost
// one needs no repair.
type ClosingTime struct {
	Round string `msgpack:"round"`
	At    uint64 `msgpack:"at"` // in the unit of envelope.Envelope.Received; 0 if an outage has canceled it
}

// Kind implements envelope.Message.
func (*ClockProbe) Kind() envelope.Kind { return envelope.ClockProbe }

// Gate enforces the closing times of rounds on a node; tally.Gate implements it.
type Gate interface {
	SetClosingTime(now time.Time, topic, round string, number, closingTime uint64)
}

// ApplyClosingTimes passes the deadlines in p.ClosingTimes to the gate of the node that has received it.
func (p *ClockProbe) ApplyClosingTimes(now time.Time, gate Gate) {
	for _, closingTime := range p.ClosingTimes {
		gate.SetClosingTime(now, p.Topic, p.Room.Qualify(closingTime.Round), p.Number, closingTime.At)
	}
}

// ClockReply is the reply to ClockProbe. Times are Unix nanoseconds of the cluster's clock.
type ClockReply struct {
	Node           envelope.NodeID `msgpack:"node"`
	Number         uint64          `msgpack:"number"`
	ReadUntil      int64           `msgpack:"read_until"`       // the node has read all that its sockets had then
	OldestOpenCall int64           `msgpack:"oldest_open_call"` // when the topic's oldest call without a reply came; 0: there is none
	HasStalled     bool            `msgpack:"stalled"`          // the node had a long stall or no lease, and its clients may still retry

	Ended     []EndedSocket `msgpack:"ended"`       // members' sockets that have ended
	EndedUpTo uint64        `msgpack:"ended_up_to"` // the number of the last of them
	HasMore   bool          `msgpack:"more"`        // more closed sockets follow, so the reply is not complete yet
}

// Kind implements envelope.Message.
func (*ClockReply) Kind() envelope.Kind { return envelope.ClockReply }

// EndedSocket is a member's socket that has closed while its node is still running.
type EndedSocket struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // the library reads the tag

	Member      string
	Conn        uint64
	WasSentAway bool // it was closed by a drain or an outage of the node
}

// MaxEndedSockets is the number of EndedSockets in one ClockReply.
var MaxEndedSockets = knob.New("relay: page of ended sockets", 2000, 1)

// CallBarrier finds out whether a socket's open calls have reached their handlers. A client can keep a call open, for example one that the
// game defers, but it cannot hold up a barrier. The barrier follows the calls through the same queues: to the player, on to the room if
// calls were forwarded, and back to the gateway as CallBarrierPassed.
type CallBarrier struct {
	Gateway envelope.NodeID `msgpack:"gateway"`
	Conn    uint64          `msgpack:"conn"`
	Topic   string          `msgpack:"topic"`
	Before  uint64          `msgpack:"before"` // it covers the calls with a lower envelope.Envelope.Received
}

// Kind implements envelope.Message.
func (*CallBarrier) Kind() envelope.Kind { return envelope.CallBarrier }

// CallBarrierPassed is the reply to CallBarrier. It tells the gateway that no room has to delay a deadline for the calls that the
// CallBarrier covers.
type CallBarrierPassed CallBarrier

// Kind implements envelope.Message.
func (*CallBarrierPassed) Kind() envelope.Kind { return envelope.CallBarrierPassed }
