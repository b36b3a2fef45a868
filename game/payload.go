package game

import (
	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
	"gamed/protocol/payload"
)

// Payload is an encoded value: msgpack, or JSON as it came from a client. Use it as a handler's argument or as a field for a value that the
// game only forwards, or whose type depends on another field. [Encode] creates one.
type Payload []byte

// Encode encodes a value as a client would receive it. nil becomes an empty map, and a Payload is returned unchanged. Encode panics if the
// value cannot be sent to clients, such as a channel.
func Encode(v any) Payload { return Payload(payload.Encode(v)) }

// Decode reads the payload into the value that v points to. The keys of a map are the names of a struct's fields in snake case, as the
// package comment describes. A field without a key keeps its value. Decode fails if the payload is malformed, or a value has the wrong
// type.
func (p Payload) Decode(v any) error { return payload.Payload(p).Decode(v) }

// Fields reads the payload as a map, key by key; see [payload.Fields].
func (p Payload) Fields() payload.Fields { return payload.Payload(p).Fields() }

// Clone returns a copy. Use it to retain the payload of [OnOther] after the handler has returned.
func (p Payload) Clone() Payload { return Payload(payload.Payload(p).Clone()) }

// With returns a copy of a map with one more key. It returns p itself if p has the key already, or is not a map. Both p and value must be
// msgpack, as produced by [Encode].
func (p Payload) With(key string, value Payload) Payload {
	return Payload(payload.Payload(p).With(key, payload.Payload(value)))
}

func encodePayload[T any](c *codec.Codec, v *T) Payload { return Payload(typed.EncodePayload(c, v)) }

func decodePayload[T any](c *codec.Codec, p Payload, v *T, mode codec.Mode) (unknownKeys int, err error) {
	return typed.DecodePayload(c, part.Payload(p), v, mode)
}

func mustDecoder[T any](event string) func(Payload) T {
	decode := typed.MustDecoder[T](event)
	return func(p Payload) T { return decode(part.Payload(p)) }
}
