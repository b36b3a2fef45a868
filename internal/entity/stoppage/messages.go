package stoppage

import (
	"time"

	"gamed/internal/envelope"
)

// Probe asks a node to answer Probed when it has nothing left for a room: it has read its sockets, its workers have handled what was
// waiting, and it has written the room's pushes up to Offset. The room repeats a Probe until it has the answer.
type Probe struct {
	Topic      string `msgpack:"topic"`
	Number     uint64 `msgpack:"number"`
	Offset     uint64 `msgpack:"offset"`
	WantsCalls bool   `msgpack:"wants_calls"` // see Probed.OldestOpenCall
	EndedAfter uint64 `msgpack:"ended_after"` // the room has the node's ended sockets up to this number
}

// Kind implements envelope.Message.
func (*Probe) Kind() envelope.Kind { return envelope.Probe }

// Probed answers Probe. Times are Unix nanoseconds of the cluster's clock.
type Probed struct {
	Node           envelope.NodeID `msgpack:"node"`
	Number         uint64          `msgpack:"number"`
	ReadUntil      int64           `msgpack:"read_until"`       // the node has read all that its sockets had then
	OldestOpenCall int64           `msgpack:"oldest_open_call"` // when the topic's oldest call without an answer came; 0: there is none
	IsRefusing     bool            `msgpack:"refusing"`         // it has turned calls of the topic away, and expects them again

	Ended     []byte `msgpack:"ended"`       // members' sockets that have ended, see envelope.Items and EndedSocket
	EndedUpTo uint64 `msgpack:"ended_up_to"` // the number of the last of them
	HasMore   bool   `msgpack:"more"`        // further ones follow, so the probe is not answered yet
}

// Kind implements envelope.Message.
func (*Probed) Kind() envelope.Kind { return envelope.Probed }

// EndedSocket is a member's socket that has ended while its node lives on.
type EndedSocket struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // the library reads the tag

	Member      string
	Conn        uint64
	Age         time.Duration // since the end
	WasSentAway bool          // the node has ended it for a reason of its own, such as a drain. No client can cause that
}

// MaxEndedSockets is the number of EndedSockets in one Probed.
const MaxEndedSockets = 2000
