package mesh

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"gamed/internal/envelope"
	"gamed/protocol"
)

// A frame is a 4-byte big-endian length and a body of 1 to envelope.MaxSize bytes (before the welcome: at most maxHello).
//
// A body whose first byte is below 0x10 belongs to the link itself. That byte is the type, and one msgpack array follows. Newer versions
// may add elements at its end. Any other body is an envelope. An envelope is a msgpack array, so it never starts with such a byte.
const (
	frameHello   = 1 // dialer → acceptor, first: see hello
	frameWelcome = 2 // acceptor → dialer: see welcome
	frameRefuse  = 3 // acceptor → dialer: [reason, text], then it closes
	framePing    = 4 // either way: [seq, state]
	framePong    = 5 // either way: [seq of the ping, state]
	frameUnknown = 6 // this type and higher ones are left to newer versions. They are skipped
	frameLink    = 0x10
)

const (
	header   = 4
	maxHello = MaxState + 1024 // largest frame before the welcome, in bytes
	maxText  = 256             // longest name or reason in such a frame, in bytes
	magic    = "gamed-mesh"
)

var errFrame = errors.New("malformed frame")

// appendFrame appends a frame of the link. Its elements are texts, unsigned numbers and bytes.
func appendFrame(dst []byte, kind byte, elements ...any) []byte {
	for i, e := range elements {
		if b, isBytes := e.([]byte); isBytes && b == nil {
			elements[i] = []byte{} // a reader refuses nil
		}
	}
	return end(append(append(dst, 0, 0, 0, 0, kind), envelope.Marshal(elements)...), len(dst))
}

// end completes the frame that starts at at.
func end(buf []byte, at int) []byte {
	binary.BigEndian.PutUint32(buf[at:], uint32(len(buf)-at-header))
	return buf
}

// frameLen returns the length in a frame's header, or an error if it is 0 or above limit.
func frameLen(h []byte, limit int) (int, error) {
	n := binary.BigEndian.Uint32(h)
	if n == 0 || n > uint32(limit) {
		return 0, fmt.Errorf("%w: length %d, limit %d", errFrame, n, limit)
	}
	return int(n), nil
}

// readFrame reads exactly one frame during the hello. It must not read further, because the next bytes belong to the lane's reader.
func readFrame(r io.Reader) ([]byte, error) {
	var h [header]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return nil, err
	}

	n, err := frameLen(h[:], maxHello)
	if err != nil {
		return nil, err
	}

	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, err
	}
	return body, nil
}

// fields reads the elements of a link frame's array. bad becomes true when an element is missing, has the wrong type or is too long.
type fields struct {
	cursor protocol.Cursor
	left   int
	bad    bool
}

// openFrame starts to read a link frame. Its body must be one well-formed msgpack value.
func openFrame(body []byte) fields {
	if protocol.Check(body[1:]) != nil {
		return fields{bad: true}
	}
	f := fields{cursor: protocol.NewCursor(body[1:])}
	n, ok := f.cursor.Array()
	f.left = n
	f.bad = !ok
	return f
}

func (f *fields) next() bool {
	if f.bad || f.left == 0 {
		f.bad = true
		return false
	}
	f.left--
	return true
}

func (f *fields) uint(limit uint64) uint64 {
	if !f.next() {
		return 0
	}
	v, ok := f.cursor.Uint()
	if !ok || v > limit {
		f.bad = true
		return 0
	}
	return v
}

// bytes returns a part of the frame, not a copy.
func (f *fields) bytes(limit int) []byte {
	if !f.next() {
		return nil
	}
	v, ok := f.cursor.Text()
	if !ok || len(v) > limit {
		f.bad = true
		return nil
	}
	return v
}

func (f *fields) text() string { return string(f.bytes(maxText)) }

func appendPing(dst []byte, seq uint64, state []byte) []byte {
	return appendFrame(dst, framePing, seq, state)
}

func appendPong(dst []byte, seq uint64, state []byte) []byte {
	return appendFrame(dst, framePong, seq, state)
}

// appendEnvelope appends e as a frame. If e is too large it returns false and leaves dst as it was.
func appendEnvelope(dst []byte, e *envelope.Envelope) ([]byte, bool) {
	at := len(dst)
	out := e.Append(append(dst, 0, 0, 0, 0))
	if len(out)-at-header > envelope.MaxSize {
		return out[:at], false
	}
	return end(out, at), true
}
