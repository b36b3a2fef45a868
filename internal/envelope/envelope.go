// Package envelope carries the messages that entities, gateways and nodes send to each other.
//
// Each [Kind] of message is declared once, in the file messages.go of the package that owns the conversation. Nobody else fills an
// [Envelope] from scratch. There are two sorts:
//   - A control message is a struct with msgpack tags. [Pack] puts it into an envelope, and [Open] takes it out.
//   - A message that each login, command or push needs has a constructor, such as [NewOut]. It uses the envelope's own fields, which are
//     encoded by hand and without allocation.
//
// A receiver skips and counts kinds and fields that it does not know. So a new version may add both, and still run beside the old one.
package envelope

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"gamed/internal/part"
	"gamed/internal/wire"
)

// NodeID identifies one run of a node. A node that restarts under the same name is another node.
type NodeID struct {
	Name string
	Boot uint64 // random, new at each start; 0 only in the zero NodeID
}

// IsZero reports whether n names no node.
func (n NodeID) IsZero() bool { return n.Boot == 0 && n.Name == "" }

func (n NodeID) String() string { return fmt.Sprintf("%s/%08x", n.Name, n.Boot>>32) }

// Flags are the boolean fields of an envelope. Each has a bit of its own. The bits are on the wire, and none is ever reused.
//
// A node ignores the flags that it does not know.
type Flags uint64

// The flags, and the kinds that have them.
const (
	FlagText       Flags = 1 << 0  // Hello: the client speaks JSON or plain words
	FlagConfirm    Flags = 1 << 1  // Hello: it replies to the AskOpen with this Ref. Gone: it wants an Out with this flag
	FlagBye        Flags = 1 << 2  // Gone: the client sent BYE
	FlagUnsaved    Flags = 1 << 3  // Deliver: the sender's store is failing, and may be missing the change that sent the messages
	FlagWelcome    Flags = 1 << 4  // Out: the payload is the WELCOME frame. The player's own stream continues after Offset
	FlagClose      Flags = 1 << 5  // Out: close the connection after the payload, which is GOAWAY or empty
	FlagOwnPushes  Flags = 1 << 6  // Out: the payload has pushes of the player's own stream
	FlagRefused    Flags = 1 << 7  // Out: the frames reject calls that did not reach the player's entity
	FlagState      Flags = 1 << 8  // Out: the payload is the push with the state of Topic. Reply: it answers a request for that
	FlagClient     Flags = 1 << 9  // Call, Cast, Reply: the call comes from the player's client, not from a game part
	FlagManyTopics Flags = 1 << 10 // Call, Cast: the session is in many rooms, and must not fill the histories of all of them
	FlagJoined     Flags = 1 << 11 // Reply: the player is a member
	FlagLeft       Flags = 1 << 12 // Reply: the membership ended
	FlagNoted      Flags = 1 << 13 // Reply: the receiver has cached this reply, and repeats it until it is acknowledged
	FlagAttached   Flags = 1 << 14 // Reply: the call attached the socket to the room's stream, whose pushes wait for this reply
	FlagMissed     Flags = 1 << 15 // Reply to Resume, Attach: the client missed more than the room's history has, and gets the state
	FlagHold       Flags = 1 << 16 // Attach: hold the stream back until an Out opens the topic
	FlagInterleave Flags = 1 << 17 // Out: the session is in several rooms, which must not delay each other on a slow socket
	FlagInPlay     Flags = 1 << 18 // Out: the player is in active play, see game.InPlay
	FlagNotInPlay  Flags = 1 << 19 // Out: the player is not in active play. An Out with neither flag changes nothing
	FlagUrgent     Flags = 1 << 20 // Frames, Call, Cast, Reply: it is never shed
	FlagHeavy      Flags = 1 << 21 // Call, Cast: it is shed first, because the client sends at a high rate
	FlagGuests     Flags = 1 << 22 // Hello, Call, Cast: the sender is a guest, or a room that only guests have changed
	FlagSpectator  Flags = 1 << 23 // Reply with FlagJoined: the member has no seat
	FlagStanding   Flags = 1 << 24 // Reply: the payload is a membership.JoinReply
	FlagRedirect   Flags = 1 << 25 // Out: the login's name is an alias of another player, whose name is the payload
	FlagBundle     Flags = 1 << 26 // Push: the payload has several pushes, see Envelope.Bundle
	FlagAsk        Flags = 1 << 27 // NodeCall: a backend's request for an OnAsk
	FlagDisplaced  Flags = 1 << 28 // Gone: a drain or an outage of the gateway has closed the socket
	FlagChecked    Flags = 1 << 29 // Out: the socket belongs to its session, as of the table whose term is Ref
	FlagAudit      Flags = 1 << 30 // Seen, AskSeen: only the socket is checked. A Seen may have the socket's audit.SocketHash in Ref
	FlagPaced      Flags = 1 << 31 // Push: a part of a large view. From now on, a stream.Receipt says when the receiver is behind
	FlagExpired    Flags = 1 << 32 // Frames: the client's token has expired, so it may only finish the games in progress
	FlagCutOff     Flags = 1 << 33 // any kind that CarriesStreams, between two nodes: the sender is cut off from the majority
)

// Has reports whether any of these flags is set.
func (f Flags) Has(flags Flags) bool { return f&flags != 0 }

// Envelope is one message. A zero field is absent.
type Envelope struct {
	Kind      Kind
	Hops      uint8      // how often the message was rerouted after it had missed its owner
	Class     part.Class // whether the gateway may drop or replace a push that has no offset, or cork one that has
	Flags     Flags
	Partition uint16 // the partition of Key
	Link      uint32 // not encoded. If not 0, the envelope may leave only over the link of this number
	Term      uint64 // fencing token from the sender's table: the term of the receiver's partition, or of the sending room's
	Key       string // the entity that the message is for or about. It aliases the decoded bytes
	Payload   []byte // aliases the decoded bytes

	Ref      uint64           // the id of a call or request. Its reply echoes it
	Attempt  uint64           // distinguishes the retries of one request. The Reply echoes it
	FromTerm uint64           // the sender's partition's Term in a request or Ack, OwnerTerm in own pushes, HistoryTerm to a relay; 0: none
	TTL      time.Duration    // AskOpen: how long the socket must stay open. NodeCall: how long it may wait. In ms, rounded up
	Age      time.Duration    // of a client's call, or of the socket in Hello and Seen. Encoded in milliseconds, rounded down
	Received uint64           // when the gateway read Frames, Hello or a client's call, in milliseconds of the cluster's clock
	Offset   uint64           // a position in the stream of Topic; for Topic "" in the player's own stream. Call: see membership.Digest
	Room     part.Incarnation // of a room, in its Reply

	Topic     string // the topic that is called, or whose stream is meant
	Event     string // of a call. Reply and Push keep other texts here, which only their methods read
	From      string // the key of the sender; see also Member
	FromTopic string // the topic of the part that sent the message; see also Receivers
	Role      string // of the client
	Claims    string // of the client's token, only in its join; see part.Identity

	Node    NodeID // the gateway of the client's socket
	Conn    uint64 // the number of the socket on Node
	Session string // the client's session
}

// Clone returns a copy that may be kept: its Key and Payload do not alias the decoded bytes.
func (e *Envelope) Clone() Envelope {
	c := *e
	c.Key = strings.Clone(e.Key)
	c.Payload = slices.Clone(e.Payload)
	return c
}

// NewestTerm returns the term (version) of the cluster's table that a node must have to validate the message.
func (e *Envelope) NewestTerm() uint64 { return max(e.Term, e.FromTerm) }

// An encoded envelope is an array: the elements that each envelope has, then numbers, then strings, each in the order of their use on the
// hot path. Trailing zero values are omitted. A new field goes after all others.
const (
	headFields   = 6
	numberFields = 12
	textFields   = 8
	fields       = headFields + numberFields + textFields
)

// MaxSize is the longest encoded envelope that is accepted from another node, in bytes.
const MaxSize = 4 << 20

// Append appends the encoded envelope to dst. Decode accepts every result of up to MaxSize bytes.
func (e *Envelope) Append(dst []byte) []byte {
	numbers := [numberFields]uint64{uint64(e.Flags), e.Received, e.Offset, uint64(e.Hops), e.Ref, wireTTL(e.TTL),
		min(uint64(max(e.Age.Milliseconds(), 0)), maxTTL), e.Attempt, uint64(e.Room), uint64(e.Class), e.Node.Boot, e.FromTerm}
	texts := [textFields]string{e.Topic, e.Event, e.From, e.FromTopic, e.Session, e.Node.Name, e.Role, e.Claims}
	usedNumbers := numbers[:]
	usedTexts := trimZeros(texts[:])
	if len(usedTexts) == 0 {
		usedNumbers = trimZeros(usedNumbers)
	}

	dst = wire.AppendArray(dst, headFields+len(usedNumbers)+len(usedTexts))
	dst = wire.AppendUint(dst, uint64(e.Kind))
	dst = wire.AppendUint(dst, uint64(e.Partition))
	dst = wire.AppendUint(dst, e.Term)
	dst = wire.AppendUint(dst, e.Conn)
	dst = wire.AppendStr(dst, e.Key)
	dst = wire.AppendBin(dst, e.Payload)
	for _, n := range usedNumbers {
		dst = wire.AppendUint(dst, n)
	}
	for _, s := range usedTexts {
		dst = wire.AppendStr(dst, s)
	}
	return dst
}

// trimZeros returns a list without its trailing zero values.
func trimZeros[T comparable](list []T) []T {
	var zero T
	for len(list) > 0 && list[len(list)-1] == zero {
		list = list[:len(list)-1]
	}
	return list
}

// maxTTL is the longest encoded TTL, in milliseconds: 34 years.
const maxTTL = 1 << 40

// wireTTL returns a TTL in milliseconds, rounded up. Rounded down, less than 1 ms would become 0, which means none.
func wireTTL(ttl time.Duration) uint64 {
	if ttl <= 0 {
		return 0
	}
	return min(uint64(ttl-1)/uint64(time.Millisecond)+1, maxTTL)
}

// Errors of Decode.
var (
	ErrFormat = errors.New("envelope: malformed")
	ErrKind   = errors.New("envelope: unknown kind")
)

// Counts of messages from a newer version, for the whole process. During a rolling upgrade they rise on the nodes that are still old.
var (
	UnknownKinds    atomic.Uint64 // messages that were skipped
	UnknownFields   atomic.Uint64 // messages that were handled without some of their fields
	UnknownPayloads atomic.Uint64 // control messages that were skipped because they could not be decoded
)

// Decode reads the envelope that fills b. b may be untrusted input. Key and Payload alias b. If Decode returns an error, e must not be
// used. The error is ErrFormat, ErrKind, or one of wire.Check. ErrKind does not indicate corruption: the caller skips the message.
func (e *Envelope) Decode(b []byte) error {
	if len(b) > MaxSize {
		return ErrFormat
	}
	if err := wire.Check(b); err != nil {
		return fmt.Errorf("envelope: %w", err)
	}

	d := decoder{Cursor: wire.NewCursor(b)}
	n, _ := d.Array() // 0 for anything else
	d.remaining = n

	kind := d.readUint(math.MaxUint64)
	switch {
	case kind == 0 || d.isMalformed:
		return ErrFormat
	case kind >= uint64(kindCount): // its other elements may have any shape
		UnknownKinds.Add(1)
		return ErrKind
	case n < headFields:
		return ErrFormat
	case n > fields:
		UnknownFields.Add(1)
	}

	*e = Envelope{Kind: Kind(kind), Partition: uint16(d.readUint(math.MaxUint16)), Term: d.readUint(math.MaxUint64),
		Conn: d.readUint(math.MaxUint64)}
	if key := d.readBytes(); len(key) > 0 {
		e.Key = unsafe.String(&key[0], len(key))
	}

	e.Payload = d.readBytes()
	e.Flags = Flags(d.readUint(math.MaxUint64))
	e.Received = d.readUint(math.MaxUint64)
	if d.remaining > 0 { // Frames and Out usually end here
		e.Offset = d.readUint(math.MaxUint64)
		e.Hops = uint8(d.readUint(math.MaxUint8))
		e.Ref = d.readUint(math.MaxUint64)
		e.TTL = time.Duration(d.readUint(maxTTL)) * time.Millisecond
		e.Age = time.Duration(d.readUint(maxTTL)) * time.Millisecond
		e.Attempt = d.readUint(math.MaxUint64)
		e.Room = part.Incarnation(d.readUint(math.MaxUint64))
		e.Class = part.Class(d.readUint(math.MaxUint8))
		e.Node.Boot = d.readUint(math.MaxUint64)
		e.FromTerm = d.readUint(math.MaxUint64)
		e.Topic = d.readString()
		e.Event = d.readString()
		e.From = d.readString()
		e.FromTopic = d.readString()
		e.Session = d.readString()
		e.Node.Name = d.readString()
		e.Role = d.readString()
		e.Claims = d.readString()
	}

	if d.isMalformed {
		return ErrFormat
	}
	return nil
}

// decoder reads the elements of an array. Past its end it returns zero values.
type decoder struct {
	wire.Cursor
	remaining   int
	isMalformed bool
}

func (d *decoder) readUint(maxValue uint64) uint64 {
	d.remaining--
	if d.remaining < 0 {
		return 0
	}
	v, ok := d.Uint()
	d.isMalformed = d.isMalformed || !ok || v > maxValue
	return v
}

func (d *decoder) readBytes() []byte {
	d.remaining--
	if d.remaining < 0 {
		return nil
	}
	v, ok := d.Text()
	d.isMalformed = d.isMalformed || !ok
	return v
}

func (d *decoder) readString() string { return string(d.readBytes()) }
