package actor

import (
	"math"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/wire"
	"gamed/protocol"
)

// Fingerprint returns a hash of a client's call. It compares values: the order of keys, the width of numbers, and JSON or msgpack do not
// matter. It is the same on every node, and never 0.
//
// Calls are deduplicated by ref: a retry gets the cached reply. But a restarted client may reuse a ref for a different call. The cached
// reply would then be wrong, and only the fingerprint detects that.
func Fingerprint[T, E ~string | ~[]byte](topic T, event E, payload []byte) uint64 {
	if json, tagged := wire.TaggedJSON(payload); tagged {
		payload, _ = wire.AppendFromJSON(make([]byte, 0, len(json)), json) // the JSON was checked when the frame came
	}
	c := wire.NewCursor(payload)
	h := mix(xxhash.Sum64String(string(topic)), xxhash.Sum64String(string(event)))
	if c.Nil() || len(c.Rest()) == 0 { // games treat no payload like an empty map
		c = wire.NewCursor([]byte{0x80})
	}
	return max(mix(h, hashValue(&c, protocol.MaxDepth)), 1)
}

// The kinds of values. They are part of the hash, because values of different kinds can have the same bits.
const (
	kindNil = iota
	kindText
	kindNegative
	kindNumber
	kindFloat
	kindBool
	kindArray
	kindMap
)

// hashValue hashes the next value. depthLeft limits the recursion. Frames were checked for their depth when they came; other bytes were
// not.
func hashValue(c *wire.Cursor, depthLeft int) uint64 {
	if depthLeft == 0 {
		return 0
	}
	if b, ok := c.Text(); ok {
		return mix(kindText, xxhash.Sum64(b))
	}
	if v, ok := c.Uint(); ok {
		return mix(kindNumber, v)
	}
	if v, ok := c.Int(); ok {
		return mix(kindNegative, uint64(v))
	}
	if v, ok := c.Float(); ok {
		return mix(kindFloat, math.Float64bits(v))
	}

	if v, ok := c.Bool(); ok {
		if v {
			return mix(kindBool, 1)
		}
		return mix(kindBool, 0)
	}

	if c.Nil() {
		return mix(kindNil, 0)
	}

	if n, ok := c.Array(); ok {
		h := mix(kindArray, uint64(n))
		for range n {
			h = mix(h, hashValue(c, depthLeft-1))
		}
		return h
	}

	n, ok := c.Map()
	if !ok {
		return 0 // malformed
	}

	h := mix(kindMap, uint64(n))
	for range n { // the entries are added up, so their order does not matter
		key := hashValue(c, depthLeft-1)
		h += mix(key, hashValue(c, depthLeft-1))
	}
	return h
}

// mix combines two hashes. The order matters: mix(a, b) differs from mix(b, a).
func mix(a, b uint64) uint64 {
	h := (a ^ 0x9e3779b97f4a7c15) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>32 ^ b) * 0x94d049bb133111eb
	return h ^ h>>29
}
