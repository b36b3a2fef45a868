package wire

import (
	"encoding/binary"
	"errors"
	"math"

	"gamed/protocol"
)

// Errors of Check. In a call's payload, the server rejects ErrDepth, ErrValues and ErrExt as invalid. Everything else is bad_frame.
var (
	ErrTruncated = errors.New("protocol: a value is longer than the remaining bytes")
	ErrTrailing  = errors.New("protocol: unexpected bytes after the value")
	ErrDepth     = errors.New("protocol: more than 16 nested arrays and maps")
	ErrValues    = errors.New("protocol: more than 4096 values")
	ErrLength    = errors.New("protocol: the encoded value is longer than a frame of 128 KiB")
	ErrExt       = errors.New("protocol: ext type")
	ErrCode      = errors.New("protocol: 0xc1 is not a msgpack value")
	ErrFrame     = errors.New("protocol: invalid frame: a frame is an array that begins with an integer")
)

// Check validates the structure of untrusted bytes, before any other code reads them. The bytes must be exactly one msgpack value, with
//
//   - at most MaxDepth levels of nested arrays and maps,
//   - at most MaxValues values,
//   - no length that is longer than the remaining bytes,
//   - no ext type.
//
// Check does not check whether text is UTF-8. It neither recurses nor allocates. Its time depends on the values that are really there,
// never on the lengths that they claim. So a short frame that claims a billion values costs nothing.
func Check(b []byte) error { return checkValue(b, 0, protocol.MaxValues-1, protocol.MaxDepth) }

// CheckStructure is Check without the limit on values. The caller must limit the length of b, to less than 4 GiB.
func CheckStructure(b []byte) error { return checkValue(b, 0, math.MaxInt, protocol.MaxDepth) }

// CheckPayload checks that a client can read a REPLY or PUSH with this payload. names is the length of the push's topic and event, in
// bytes. The error is ErrLength or one of Check.
func CheckPayload(p []byte, names int) error {
	const headBytes, headValues = 20, 6 // upper bounds for a frame's header
	p, err := Normalize(p)
	switch {
	case err != nil:
		return err
	case len(p)+names+headBytes > protocol.MaxFrameOut:
		return ErrLength
	case len(p) == 0:
		return nil
	}
	return checkValue(p, 0, protocol.MaxValues-headValues, protocol.MaxDepth-1)
}

// checkValue is Check for the value that begins at i and must fill the rest of b. It may be at most maxDepth levels deep, and
// contain at most maxValues others.
func checkValue(b []byte, i, maxValues, maxDepth int) error {
	var open [protocol.MaxDepth]uint32 // values still to come in each array and map that is open
	depth := 0
	left := 1
	for {
		for left == 0 {
			if depth == 0 {
				if i != len(b) {
					return ErrTrailing
				}
				return nil
			}
			depth--
			left = int(open[depth&(protocol.MaxDepth-1)])
		}

		left--
		if i >= len(b) {
			return ErrTruncated
		}

		c := b[i]
		i++
		if c < 0x80 || c >= 0xe0 {
			continue
		}

		var n int
		if c >= 0xa0 && c < 0xc0 {
			n = int(c & 0x1f)
			if n > len(b)-i {
				return ErrTruncated
			}
			i += n
			continue
		}

		if c < 0xa0 {
			n = int(c & 0x0f)
			if c < 0x90 {
				n *= 2
			}
		} else {
			h := &typeHeaders[c-0xc0]
			if h.shape >= shapeBad {
				if h.shape == shapeExt {
					return ErrExt
				}
				return ErrCode
			}

			if int(h.size) > len(b)-i {
				return ErrTruncated
			}
			if h.shape == shapeFixed {
				i += int(h.size)
				continue
			}

			length := readLength(b[i:], h.size)
			i += int(h.size)
			if length > uint64(len(b)-i) {
				return ErrTruncated
			}

			n = int(length)
			if h.shape == shapeText {
				i += n
				continue
			}
			if h.shape == shapeMap {
				n *= 2
			}
		}

		if depth == maxDepth {
			return ErrDepth
		}

		maxValues -= n
		if maxValues < 0 {
			return ErrValues
		}
		if n > len(b)-i {
			return ErrTruncated
		}

		open[depth&(protocol.MaxDepth-1)] = uint32(left)
		depth++
		left = n
	}
}

// CheckFrame is Check for the body of a frame. The value must also be an array that begins with an integer.
func CheckFrame(b []byte) error {
	if err := Check(b); err != nil {
		return err
	}
	if _, ok := FrameKind(b); !ok {
		return ErrFrame
	}
	return nil
}

// Check is CheckFrame and Parse in one pass, for untrusted bytes. When it returns false, call CheckFrame to get the reason. If that finds
// nothing, the frame is well-formed but not a valid CALL.
func (f *Call) Check(body []byte) bool {
	if len(body) < 2 || body[0] != 0x94 && body[0] != 0x95 || body[1] != byte(KindCall) {
		return false
	}

	i := f.readHeadFast(body)
	if i == 0 {
		c := Cursor{data: body, pos: 2}
		if !f.readRefTopicEvent(&c) {
			return false
		}
		i = c.pos
	}

	if body[0] == 0x94 {
		f.Payload = nilValue
		return i == len(body)
	}

	f.Payload = body[i:len(body):len(body)]
	return checkValue(body, i, protocol.MaxValues-(1+5), protocol.MaxDepth-1) == nil
}

// What follows the first byte of a value, for first bytes from 0xc0 to 0xdf.
const (
	shapeFixed = iota // size bytes
	shapeText         // a length of size bytes, then that many bytes
	shapeArray        // a count of size bytes, then that many values
	shapeMap          // a count of size bytes, then that many pairs
	shapeBad          // not msgpack
	shapeExt          // a length of size bytes (0: the length is fixed), a type, the data
)

type typeHeader struct{ shape, size uint8 }

var typeHeaders = [32]typeHeader{
	0xc0 - 0xc0: {shapeFixed, 0}, // nil
	0xc1 - 0xc0: {shapeBad, 0},
	0xc2 - 0xc0: {shapeFixed, 0}, // false
	0xc3 - 0xc0: {shapeFixed, 0}, // true
	0xc4 - 0xc0: {shapeText, 1},  // bin
	0xc5 - 0xc0: {shapeText, 2},
	0xc6 - 0xc0: {shapeText, 4},
	0xc7 - 0xc0: {shapeExt, 1},
	0xc8 - 0xc0: {shapeExt, 2},
	0xc9 - 0xc0: {shapeExt, 4},
	0xca - 0xc0: {shapeFixed, 4}, // float
	0xcb - 0xc0: {shapeFixed, 8},
	0xcc - 0xc0: {shapeFixed, 1}, // uint
	0xcd - 0xc0: {shapeFixed, 2},
	0xce - 0xc0: {shapeFixed, 4},
	0xcf - 0xc0: {shapeFixed, 8},
	0xd0 - 0xc0: {shapeFixed, 1}, // int
	0xd1 - 0xc0: {shapeFixed, 2},
	0xd2 - 0xc0: {shapeFixed, 4},
	0xd3 - 0xc0: {shapeFixed, 8},
	0xd4 - 0xc0: {shapeExt, 0},
	0xd5 - 0xc0: {shapeExt, 0},
	0xd6 - 0xc0: {shapeExt, 0},
	0xd7 - 0xc0: {shapeExt, 0},
	0xd8 - 0xc0: {shapeExt, 0},
	0xd9 - 0xc0: {shapeText, 1}, // str
	0xda - 0xc0: {shapeText, 2},
	0xdb - 0xc0: {shapeText, 4},
	0xdc - 0xc0: {shapeArray, 2},
	0xdd - 0xc0: {shapeArray, 4},
	0xde - 0xc0: {shapeMap, 2},
	0xdf - 0xc0: {shapeMap, 4},
}

// readLength reads a big-endian number of 1, 2 or 4 bytes. The caller has checked that the bytes are there.
func readLength(b []byte, size uint8) uint64 {
	switch size {
	case 1:
		return uint64(b[0])
	case 2:
		return uint64(binary.BigEndian.Uint16(b))
	default:
		return uint64(binary.BigEndian.Uint32(b))
	}
}
