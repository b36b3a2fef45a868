package part

import (
	"gamed/internal/part/codec"
	"gamed/internal/wire"
	"gamed/protocol/payload"
)

// Payload is one encoded value. The cluster checked it with wire.Check when it came in.
type Payload = payload.Payload

// Fields reads the values of a map by key.
type Fields = payload.Fields

// Map builds a payload that is a map. The keys have the order of the calls:
//
//	c.Reply(NewMap().Text("by", "ann").Int("times", 3))
type Map struct {
	isSent  bool // a payload refers to encoded
	keys    int
	encoded []byte
}

// NewMap starts an empty map.
func NewMap() *Map { return &Map{encoded: make([]byte, 3, 64)} }

func (m *Map) appendKey(k string) {
	if m.isSent { // the number of keys is in the first bytes, and must not change in the payload
		m.encoded = Payload(m.encoded).Clone()
		m.isSent = false
	}
	m.keys++
	m.encoded = wire.AppendStr(m.encoded, k)
}

// Int adds an integer.
func (m *Map) Int(k string, v int64) *Map {
	m.appendKey(k)
	m.encoded = wire.AppendInt(m.encoded, v)
	return m
}

// Text adds a str.
func (m *Map) Text(k, v string) *Map {
	m.appendKey(k)
	m.encoded = wire.AppendStr(m.encoded, v)
	return m
}

// Bool adds true or false.
func (m *Map) Bool(k string, v bool) *Map {
	m.appendKey(k)
	m.encoded = wire.AppendBool(m.encoded, v)
	return m
}

// Raw adds a value that is encoded already. An empty or malformed value is added as nil.
func (m *Map) Raw(k string, p Payload) *Map {
	m.appendKey(k)
	m.encoded = codec.AppendRaw(m.encoded, p)
	return m
}

// Payload returns the map as it is now. Keys that are added later do not change the result.
func (m *Map) Payload() Payload {
	m.isSent = true
	if m.keys < 16 {
		m.encoded[2] = 0x80 | byte(m.keys)
		return m.encoded[2:]
	}
	m.encoded[0] = 0xde
	m.encoded[1] = byte(m.keys >> 8)
	m.encoded[2] = byte(m.keys)
	return m.encoded
}

// Build implements codec.Builder.
func (m *Map) Build() codec.Encoded { return codec.Encoded(m.Payload()) }

// WithOffset adds the key offset to a map that lacks it. From the offset in the reply to join, a client knows where to resume.
func WithOffset(p Payload, offset uint64) Payload {
	return p.With("offset", wire.AppendUint(make([]byte, 0, 9), offset))
}

// EmptyMap is the payload {}.
var EmptyMap = Payload{0x80}

// PayloadOf encodes a payload for a client. It uses a Payload or *Map as it is, and turns nil into an empty map. A struct becomes a map
// with the names of its fields in snake case. PayloadOf panics on values that cannot be encoded, such as a channel or a function. That is a
// bug in the game, and the message that is being handled fails.
func PayloadOf(v any) Payload { return payloadOf(v, codec.Message) }

// OwnPayloadOf is PayloadOf for another part, which also gets the fields that are hidden from clients.
func OwnPayloadOf(v any) Payload { return payloadOf(v, codec.Own) }

func payloadOf(v any, use codec.Use) Payload {
	if p, ok := v.(Payload); ok { // the reply of each typed handler comes here, so avoid reflection
		return p
	}
	return codec.Encode(v, use)
}
