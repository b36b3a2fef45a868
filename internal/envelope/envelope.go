// Package envelope defines the message that entities, gateways and nodes send to each other, and its msgpack encoding.
//
//	e := envelope.Envelope{Kind: envelope.Cast, Key: "chat/lobby", Topic: "chat:lobby", Event: "say", Payload: p}
//	b := e.Append(nil)         // on the sender's node
//	err := received.Decode(b)  // on the receiver's node; Key and Payload alias b
//
// An encoded envelope is an array. Its elements stand in the order of their use on the hot path. Zero values at the end are left out. A
// receiver ignores elements that it does not know, so new fields can be added at the end (wire version: see package cluster). Decoding
// allocates only for the rare text fields.
package envelope

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"
	"unsafe"

	"gamed/protocol"
)

// NodeID identifies one run of a node. A node that restarts under the same name is another node.
type NodeID struct {
	Name string
	Boot uint64 // random, new at each start; 0 only in the zero NodeID
}

// IsZero reports whether n names no node.
func (n NodeID) IsZero() bool { return n.Boot == 0 && n.Name == "" }

func (n NodeID) String() string { return fmt.Sprintf("%s/%08x", n.Name, n.Boot>>32) }

// Kind says what an envelope is, and thereby where it goes: to an entity (by Key), to a connection (by Conn), or to a part of the node
// that it is sent to.
type Kind uint8

// To an entity, by Key. Each kind lists the fields that it uses. The first three come from the gateway that has the connection Conn on
// Node.
const (
	Frames  Kind = iota + 1 // the client sent calls. Conn, Payload: CALL frames of one read, Ref: when a node received them, in milliseconds of the cluster's clock
	Hello                   // a client said HELLO. Conn, Node, Flags (FlagText), Role, Session, Offset: the age of its socket in ms, Payload: see HelloPayload
	Gone                    // the socket ended, or the client said BYE (FlagBye). Conn. To a room: a member's socket ended. From, Conn, Node, Session
	Call                    // a call. Ref, TTL, Topic, Event, From, FromTopic, Role, Flags, Payload; for a join also the caller's client: Conn, Node, Session
	Cast                    // a call without an answer: as Call, without Ref
	Reply                   // the answer to a Call. Ref, Event: the status, Payload, Flags (FlagJoined|FlagLeft), Offset: the room's last notice
	Tallied                 // the answer to Collect. Ref, Topic, Event: the round, Offset: the term of the node's table, Payload: the node's partitions and their sum
	Seen                    // the connection has the player's own stream up to Offset, and wants the rest. Conn, Node, Ref: its age in ms. To a room: refs up to Offset are stale, except those in Payload. From, Session

	// To a connection, on the node it is sent to. Conn names it. An Out has one or more of:
	//   - Payload: binary frames for the client, Flags (FlagWelcome|FlagClose). Offset: the number of the last push of the player's own
	//     stream in them. With FlagWelcome: the offset after which this stream continues.
	//   - Topic and Ref: the relay may continue this topic's stream after offset Ref, see FlagHold.
	//   - Key: the player. The player's entity is told if the connection has ended. If nothing else is set, it asks what the connection has
	//     of the player's own stream; the answer is Seen.
	//   - Key with FlagConfirm: the question whether the connection will still be open, see there.
	Out // frames for the client, or a question about the connection

	// To the relay of Topic on the node it is sent to.
	Attach  // give the topic's stream to a connection, from Offset on. Conn, From: the player, Payload: frames to replay before
	Detach  // end the topic's stream to a connection. Conn, From: the player
	Push    // one push. Payload: the PUSH frame, Offset: its number; 0: it is outside the stream. Then From: the player who does not get it, Ref, Event: see SetClass
	Collect // the room wants a round's sum. Ref: the attempt, Key: the room, Event: the round, Flags (FlagResume|FlagConfirm), Offset: the notice that all members must have heard
	Notify  // a notice to the player parts of the members. Event, Payload, Offset: its number
	Moved   // an envelope that came to a node that does not own its key. Payload: the envelope, Term: the table of that node
	Query   // a question of the admin API to a node. Ref, Event: what is asked, Payload
	Answer  // the answer to a Query. Ref, Payload
	Table   // a message of the agreement on the table, between the nodes' cluster packages. Payload: an agreement.Message

	// To an entity, by Key, as those above.
	Watch // an entity watches this one, see package monitor. From: the watcher, Ref: the monitor, Offset: the watched life, 0 at first, Flags (FlagLeft: the watch has ended)
	Down  // the answer to Watch. Ref, Offset: the life, Event: why the watched entity is down; empty: it is there

	// To the tasks of the node it is sent to.
	Task // a task to run, see package tasks. Key, Ref: the call that gets the answer, Topic, Event: the task's name; empty: the task must end, Payload

	// To the node whose worker is watched; it answers with Down.
	WatchWorker // as Watch, without Key. Conn: the worker's number

	// To an entity, by Key; see package deliver.
	Deliver   // messages to execute once. From, Payload: the messages, Offset: the sender has the outcomes of all messages that are numbered below
	Delivered // the answer to Deliver. From, Payload: the outcomes; or Offset: the messages must get new numbers above it

	// Between the owner of partition Part and the nodes that have a copy of it or are being filled; Payload: see package replica.
	Replicate // an update of the entity Key
	Sync      // a step of a round
	Confirm   // how far a follower is

	sentinel // one past the last kind
)

var kindNames = [sentinel]string{Frames: "frames", Hello: "hello", Gone: "gone", Call: "call", Cast: "cast", Reply: "reply", Tallied: "tallied", Seen: "seen",
	Out: "out", Attach: "attach", Detach: "detach", Push: "push", Collect: "collect", Notify: "notify", Moved: "moved", Query: "query", Answer: "answer", Replicate: "replicate", Table: "table", Watch: "watch", Down: "down", Task: "task", WatchWorker: "watch-worker", Deliver: "deliver", Delivered: "delivered", Sync: "sync", Confirm: "confirm"}

func (k Kind) String() string {
	if k > 0 && k < sentinel {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// ToEntity reports whether envelopes of this kind are routed by Key.
func (k Kind) ToEntity() bool {
	return k >= Frames && k <= Seen || k == Watch || k == Down || k == Deliver || k == Delivered
}

// Flags of an envelope. Two of them depend on the kind.
//
// FlagConfirm:
//   - Out: will the connection still be open after TTL? Ref: the question's number.
//   - Hello: the gateway's answer: it is open.
//   - Collect, Tallied: the question whether calls are open, and its answer. Nothing is added up yet, see room.settling.
//   - Cast to a player: a room asks whether the player is a member.
//
// FlagResume:
//   - Call: the session's client has another connection. Offset: what it has seen.
//   - Cast to a room: a relay has the stream up to Offset, and asks for the rest.
//   - Push: the pushes up to Offset are lost; the stream continues after it.
//   - Collect: a new attempt begins. Notices follow before it closes the round.
//   - Reply: nobody got the call. Offset: the partition's term by which it was sent.
const (
	FlagText     = 1 << iota // Hello: the client speaks JSON or plain words
	FlagBye                  // Gone: the client said BYE
	FlagClient               // Call, Cast: the message comes from the player's client, not from a game part
	FlagWelcome              // Out: the payload is the WELCOME frame
	FlagClose                // Out: close the connection after the payload, which ends in GOAWAY
	FlagJoined               // Reply: the call made the player a member
	FlagLeft                 // Call, Cast, Reply: the membership ended. Watch, WatchWorker: the watch ended
	FlagChanged              // Reply: the call changed something, so its answer has to be kept
	FlagRefused              // Out: the frames refuse calls that did not reach the player's entity
	FlagAttached             // Reply: the call attached the client's socket to the room's stream, which the relay holds back until the answer has passed
	FlagConfirm              // a question or its answer, see above
	FlagResync               // Push: not a push, but the position of the home's stream in Offset. Attach, Call, Cast: see room.callRoll
	FlagResume               // something continues or begins again, see above

	// These share a bit with flags of other kinds.
	FlagAgain = FlagResume  // Frames: the gateway may have sent these calls before
	FlagState = FlagChanged // Out: the payload is the push with the state of Topic
	FlagHold  = FlagJoined  // Attach: hold the stream back until an Out opens the topic. With FlagResume: until the topic's state was sent
)

// AttemptBits are the bits of Flags that tell apart the attempts to send a client's Call to a room. The Reply repeats them; 0: not known.
const AttemptBits = 3 << 14

// Attempt returns the AttemptBits of the nth attempt.
func Attempt(n uint16) uint16 { return (n%3 + 1) << 14 }

// Envelope is one message. A zero field is absent.
type Envelope struct {
	Kind      Kind
	Part      uint16 // the partition of Key
	Term      uint64 // to an entity: the sender's term of that partition; otherwise the term of the table
	Conn      uint64
	Key       string // aliases the bytes decoded
	Payload   []byte // aliases the bytes decoded
	Flags     uint16
	Hops      uint8
	Link      uint32 // not encoded. If not 0, the envelope may leave only over the link of this number
	Ref       uint64
	TTL       time.Duration // the time left for the call. It is relative, so clocks need not agree. Encoded in whole milliseconds, rounded up
	Offset    uint64
	Topic     string
	Event     string
	From      string // the key of a player or room, see Kind
	FromTopic string
	Role      string
	Node      NodeID
	Session   string
}

const fields = 19

// MaxSize is the longest encoded envelope that is accepted from another node, in bytes.
const MaxSize = 4 << 20

// Append appends the encoded envelope to dst. Decode accepts every result of up to MaxSize bytes.
func (e *Envelope) Append(dst []byte) []byte {
	n := e.used()
	dst = protocol.AppendArray(dst, n)
	dst = protocol.AppendUint(dst, uint64(e.Kind))
	dst = protocol.AppendUint(dst, uint64(e.Part))
	dst = protocol.AppendUint(dst, e.Term)
	dst = protocol.AppendUint(dst, e.Conn)
	dst = protocol.AppendStr(dst, e.Key)
	dst = protocol.AppendBin(dst, e.Payload)
	for i := 6; i < n; i++ {
		switch i {
		case 6:
			dst = protocol.AppendUint(dst, uint64(e.Flags))
		case 7:
			dst = protocol.AppendUint(dst, uint64(e.Hops))
		case 8:
			dst = protocol.AppendUint(dst, e.Ref)
		case 9:
			dst = protocol.AppendUint(dst, wireTTL(e.TTL))
		case 10:
			dst = protocol.AppendUint(dst, e.Offset)
		case 11:
			dst = protocol.AppendStr(dst, e.Topic)
		case 12:
			dst = protocol.AppendStr(dst, e.Event)
		case 13:
			dst = protocol.AppendStr(dst, e.From)
		case 14:
			dst = protocol.AppendStr(dst, e.FromTopic)
		case 15:
			dst = protocol.AppendStr(dst, e.Role)
		case 16:
			dst = protocol.AppendStr(dst, e.Node.Name)
		case 17:
			dst = protocol.AppendUint(dst, e.Node.Boot)
		case 18:
			dst = protocol.AppendStr(dst, e.Session)
		}
	}
	return dst
}

// maxTTL is the longest encoded TTL, in milliseconds: 34 years.
const maxTTL = 1 << 40

// wireTTL returns a TTL in milliseconds, rounded up. Rounded down, a call with less than 1 ms left would get 0, which means no limit.
func wireTTL(ttl time.Duration) uint64 {
	if ttl <= 0 {
		return 0
	}
	return min(uint64(ttl-1)/uint64(time.Millisecond)+1, maxTTL)
}

// used returns the number of array elements up to the last one that is not zero, at least 6.
func (e *Envelope) used() int {
	switch {
	case e.Session != "":
		return fields
	case e.Node.Boot != 0:
		return 18
	case e.Node.Name != "":
		return 17
	case e.Role != "":
		return 16
	case e.FromTopic != "":
		return 15
	case e.From != "":
		return 14
	case e.Event != "":
		return 13
	case e.Topic != "":
		return 12
	case e.Offset != 0:
		return 11
	case e.TTL > 0:
		return 10
	case e.Ref != 0:
		return 9
	case e.Hops != 0:
		return 8
	case e.Flags != 0:
		return 7
	}
	return 6
}

// Errors of Decode.
var (
	ErrFormat = errors.New("envelope: malformed")
	ErrKind   = errors.New("envelope: unknown kind")
)

// Counts of messages from a newer version, for the whole process. During a rolling upgrade they rise on the nodes that are still old.
var (
	UnknownKinds  atomic.Uint64 // messages that were skipped
	UnknownFields atomic.Uint64 // messages that were handled without some of their fields
)

// Decode reads the envelope that fills b. b may be any bytes. Key and Payload alias b. If Decode returns an error, e must not be used. The
// error is ErrFormat, ErrKind, or one of protocol.Check. ErrKind is no damage: the caller skips the message.
func (e *Envelope) Decode(b []byte) error {
	if len(b) > MaxSize {
		return ErrFormat
	}
	if err := protocol.Check(b); err != nil {
		return fmt.Errorf("envelope: %w", err)
	}
	*e = Envelope{}
	d := decoder{Cursor: protocol.NewCursor(b)}
	n, ok := d.Array()
	kind := d.uint(1<<64 - 1)
	switch {
	case !ok || d.bad || kind == 0:
		return ErrFormat
	case kind >= uint64(sentinel): // its other elements may have any shape
		UnknownKinds.Add(1)
		return ErrKind
	case n < 6:
		return ErrFormat
	case n > fields:
		UnknownFields.Add(1)
	}
	e.Part = uint16(d.uint(1<<16 - 1))
	e.Term = d.uint(1<<64 - 1)
	e.Conn = d.uint(1<<64 - 1)
	if key := d.bytes(); len(key) > 0 {
		e.Key = unsafe.String(&key[0], len(key))
	}
	e.Payload = d.bytes()
	for i := 6; i < min(n, fields); i++ {
		switch i {
		case 6:
			e.Flags = uint16(d.uint(1<<16 - 1))
		case 7:
			e.Hops = uint8(d.uint(255))
		case 8:
			e.Ref = d.uint(1<<64 - 1)
		case 9:
			e.TTL = time.Duration(d.uint(maxTTL)) * time.Millisecond
		case 10:
			e.Offset = d.uint(1<<64 - 1)
		case 11:
			e.Topic = d.text()
		case 12:
			e.Event = d.text()
		case 13:
			e.From = d.text()
		case 14:
			e.FromTopic = d.text()
		case 15:
			e.Role = d.text()
		case 16:
			e.Node.Name = d.text()
		case 17:
			e.Node.Boot = d.uint(1<<64 - 1)
		case 18:
			e.Session = d.text()
		}
	}
	if d.bad {
		return ErrFormat
	}
	e.Kind = Kind(kind)
	return nil
}

type decoder struct {
	protocol.Cursor
	bad bool
}

func (d *decoder) uint(limit uint64) uint64 {
	v, ok := d.Uint()
	if !ok || v > limit {
		d.bad = true
		return 0
	}
	return v
}

func (d *decoder) bytes() []byte {
	v, ok := d.Text()
	if !ok {
		d.bad = true
	}
	return v
}

func (d *decoder) text() string { return string(d.bytes()) }

// HelloPayload encodes those fields of the client's HELLO that have no field of their own in a Hello envelope.
func HelloPayload(h protocol.Hello) []byte {
	return protocol.AppendHello(nil, protocol.Hello{Seen: h.Seen, Ref: h.Ref, Attempt: h.Attempt})[protocol.LengthSize:]
}
