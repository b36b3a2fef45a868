package wire

import (
	"encoding/binary"
	"math"
)

// ExtJSON is the msgpack ext type of tagged JSON ('J').
const ExtJSON = 74

// AppendTaggedJSON appends JSON text as a payload that stays text: a msgpack ext value of type ExtJSON. So a message between two JSON
// clients is never converted. Such values do not leave the cluster in a binary frame. Clients cannot forge them, because Check rejects ext
// types. The text must have passed AppendFromJSON.
func AppendTaggedJSON(dst, json []byte) []byte {
	switch n := len(json); {
	case n <= math.MaxUint8:
		dst = append(dst, 0xc7, byte(n))
	case n <= math.MaxUint16:
		dst = append(dst, 0xc8, byte(n>>8), byte(n))
	default:
		dst = binary.BigEndian.AppendUint32(append(dst, 0xc9), uint32(n))
	}
	dst = append(dst, ExtJSON)
	return append(dst, json...)
}

// TaggedJSON returns the text of a payload that is tagged JSON. The text aliases the payload.
func TaggedJSON(payload []byte) (json []byte, ok bool) {
	if len(payload) < 3 || payload[0] < 0xc7 || payload[0] > 0xc9 {
		return nil, false
	}
	size := typeHeaders[payload[0]-0xc0].size
	start := 1 + int(size) + 1
	if len(payload) < start || payload[start-1] != ExtJSON || readLength(payload[1:], size) != uint64(len(payload)-start) {
		return nil, false
	}
	return payload[start:], true
}

// Normalize returns a payload as plain msgpack. Tagged JSON is converted into a new slice; any other payload is returned as it is. It fails
// for text that AppendFromJSON rejects.
func Normalize(payload []byte) ([]byte, error) {
	json, ok := TaggedJSON(payload)
	if !ok {
		return payload, nil
	}
	return AppendFromJSON(nil, json)
}
