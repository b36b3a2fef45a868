package mesh

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"gamed/internal/envelope"
	"gamed/internal/wire"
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
	frameUnknown = 6 // this type and higher ones are reserved for newer versions. They are skipped
	frameLink    = 0x10
)

const (
	headerSize = 4
	maxHello   = MaxState + paddingSize + 1024 // largest frame before the welcome, in bytes
	maxText    = 256                           // longest name or reason in such a frame, in bytes
	magic      = "gamed-mesh"
)

// paddingSize makes a hello and a welcome larger than a jumbo frame. So a route with a wrong MTU fails during the handshake, in either
// direction, and never carries traffic.
const paddingSize = 9 << 10

var errFrame = errors.New("malformed frame")

// appendFrame appends a frame of the link. Its elements are strings, unsigned numbers and bytes.
func appendFrame(dst []byte, kind byte, elements ...any) []byte {
	for i, e := range elements {
		if b, isBytes := e.([]byte); isBytes && b == nil {
			elements[i] = []byte{} // a reader rejects nil
		}
	}
	return finishFrame(append(append(dst, 0, 0, 0, 0, kind), envelope.Marshal(elements)...), len(dst))
}

// finishFrame completes the frame that begins at index start.
func finishFrame(buf []byte, start int) []byte {
	binary.BigEndian.PutUint32(buf[start:], uint32(len(buf)-start-headerSize))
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

// readFrame reads exactly one frame during the handshake. It must not read further, because the next bytes belong to the lane's reader.
func readFrame(r io.Reader) ([]byte, error) {
	var h [headerSize]byte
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

// fieldReader reads the elements of a link frame's array. isBad becomes true when an element is missing, has the wrong type or is too long.
type fieldReader struct {
	cursor    wire.Cursor
	remaining int
	isBad     bool
}

// newFieldReader starts to read a link frame. Its body must be one well-formed msgpack value.
func newFieldReader(body []byte) fieldReader {
	if wire.Check(body[1:]) != nil {
		return fieldReader{isBad: true}
	}
	f := fieldReader{cursor: wire.NewCursor(body[1:])}
	n, ok := f.cursor.Array()
	f.remaining = n
	f.isBad = !ok
	return f
}

func (f *fieldReader) decrementRemainingFields() (ok bool) {
	if f.isBad || f.remaining == 0 {
		f.isBad = true
		return false
	}
	f.remaining--
	return true
}

func (f *fieldReader) readUint(limit uint64) uint64 {
	if !f.decrementRemainingFields() {
		return 0
	}
	v, ok := f.cursor.Uint()
	if !ok || v > limit {
		f.isBad = true
		return 0
	}
	return v
}

// readBytes returns a slice of the frame, not a copy.
func (f *fieldReader) readBytes(maxLen int) []byte {
	if !f.decrementRemainingFields() {
		return nil
	}
	v, ok := f.cursor.Text()
	if !ok || len(v) > maxLen {
		f.isBad = true
		return nil
	}
	return v
}

func (f *fieldReader) readString() string { return string(f.readBytes(maxText)) }

func appendPing(dst []byte, seq uint64, state []byte) []byte {
	return appendHeartbeatFrame(dst, framePing, seq, state)
}

func appendPong(dst []byte, seq uint64, state []byte) []byte {
	return appendHeartbeatFrame(dst, framePong, seq, state)
}

// appendHeartbeatFrame writes what appendFrame would, without an allocation.
func appendHeartbeatFrame(dst []byte, kind byte, seq uint64, state []byte) []byte {
	frame := wire.AppendArray(append(dst, 0, 0, 0, 0, kind), 2)
	frame = wire.AppendUint(frame, seq)
	frame = wire.AppendBin(frame, state)
	return finishFrame(frame, len(dst))
}

// appendEnvelope appends e as a frame. If e is too large it returns false and leaves dst as it was.
func appendEnvelope(dst []byte, e *envelope.Envelope) ([]byte, bool) {
	at := len(dst)
	out := e.Append(append(dst, 0, 0, 0, 0))
	if len(out)-at-headerSize > envelope.MaxSize {
		return out[:at], false
	}
	return finishFrame(out, at), true
}
