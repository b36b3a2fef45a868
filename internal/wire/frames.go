package wire

import "gamed/protocol"

// Hello is the first frame of a connection: the client logs in. Its strings are copies.
type Hello struct {
	V       int64 // 0: absent
	Name    string
	Token   string
	Session string // "": a new session
	// HasName and HasToken report whether the key was present, which an empty string cannot express.
	HasName, HasToken bool
	Seen              []Seen // in the order of the frame; a topic may come twice
	Ref               uint64 // the highest ref that the client has used; 0: none, or the client does not report it
	Attempt           uint64 // number of this attempt to connect; 0: the client does not count
	WantsPulse        bool   // the client understands PULSE
}

// LastSession as Hello.Session resumes the player's last session, whatever its id is.
const LastSession = "last"

// Seen is the offset of the last push that a client got in a topic.
type Seen struct {
	Topic  string
	Offset uint64
}

// Welcome is the server's response to Hello: the login succeeded.
type Welcome struct {
	Player, Session, Node string
	Resumed               bool
	Missed                []Missed
	Ended                 []string // topics whose membership has ended; their EventEnded pushes are replayed after WELCOME
	Degraded              bool
	HeartbeatMS           int64
	Limits                Limits
	Ref                   uint64   // the highest ref that the server has received in this session
	SessionMS             int64    // how long the session lives without a connection, in milliseconds
	Addrs                 []string // the player port addresses of some other nodes
	Owner                 string   // the address of the node that runs the player; "": it is this node, or not known
}

// Missed reports whether a client lost pushes of a topic while it was disconnected. It did if the server's history does not reach back to
// the client's last offset.
type Missed struct {
	Topic  string
	Missed bool
}

// Limits are the limits that a client must obey.
type Limits struct {
	Frame       int64 // bytes of one frame
	Rate        int64 // frames per second; 0: no limit
	Burst       int64 // frames that may come at once; 0: no limit
	Outstanding int64 // pending calls
}

// Call is a request from a client. Its fields alias the frame.
type Call struct {
	Ref     uint64 // request id, echoed by the reply; 0: a cast, which gets no reply
	Topic   []byte
	Event   []byte
	Payload []byte // one encoded value; nil (0xc0) when the frame has none. May be tagged JSON, see AppendTaggedJSON
}

// Reply is the response to a Call. Payload aliases the frame.
type Reply struct {
	Ref     uint64
	Status  protocol.Code
	Payload []byte // when Status is not CodeOK, read it with ParseFailure
}

// Push is an event from the server that is not a reply to a call. It belongs to a topic. Its fields alias the frame.
type Push struct {
	Topic   []byte
	Offset  uint64 // position in the topic's stream; 0: not part of the stream
	Event   []byte
	Payload []byte
}

// Failure is the payload of a Reply whose status is not ok.
type Failure struct {
	Message  string // human-readable explanation
	RetryMS  int64  // milliseconds to wait before retrying the call
	HasRetry bool
}

// Goaway is the last frame that the server sends before it closes the connection.
type Goaway struct {
	Code    protocol.Code
	Reason  string   // human-readable explanation
	RetryMS int64    // milliseconds to wait before reconnecting; −1: do not reconnect
	Addrs   []string // the player port addresses of some other nodes
}
