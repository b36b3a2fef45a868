package typed

import (
	"fmt"
	"reflect"

	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/wire"
)

// EncodePayload encodes a value with a codec for T.
func EncodePayload[T any](c *codec.Codec, v *T) part.Payload {
	return codec.Append(c, make([]byte, 0, 64), v)
}

// DecodePayload decodes a payload, which may be JSON.
func DecodePayload[T any](c *codec.Codec, p part.Payload, v *T, mode codec.Mode) (unknownKeys int, err error) {
	b, err := wire.Normalize(p)
	if err != nil {
		return 0, fmt.Errorf("payload: %w", err)
	}
	return codec.Read(c, b, v, mode)
}

// MustDecoder returns a function that decodes what the game itself has encoded. That fails only if the type has changed since, and panics
// then.
func MustDecoder[T any](event string) func(part.Payload) T {
	c := MustCodec[T](event, codec.Own)
	return func(p part.Payload) (v T) {
		if _, err := DecodePayload(c, p, &v, codec.Unchecked); err != nil {
			panic(fmt.Sprintf("game: %s was sent with a different type than %T: %v", event, v, err))
		}
		return v
	}
}

// MustEncoder panics when a type cannot be encoded, so that the mistake surfaces at startup and not on the first message.
func MustEncoder[T any](event string, use codec.Use) *codec.Codec {
	c, err := codec.For(reflect.TypeFor[T](), use)
	if err != nil {
		panic("game: " + event + ": " + err.Error())
	}
	return c
}

// MustCodec is MustEncoder for a type that is also decoded.
func MustCodec[T any](event string, use codec.Use) *codec.Codec {
	c := MustEncoder[T](event, use)
	if !c.CanRead() {
		panic(fmt.Sprintf("game: %s: %s has a field of type any, and the server cannot decode it: use a struct or game.Payload",
			event, reflect.TypeFor[T]()))
	}
	return c
}

// DecodeShared decodes a value once for all parts of a node.
func DecodeShared[T any](s *part.SharedValue) *T {
	if cached := s.Decoded.Load(); cached != nil {
		if v, ok := (*cached).(*T); ok {
			return v
		}
	}

	v := new(MustDecoder[T]("the room's value")(s.Payload))
	s.Decoded.Store(new(any(v)))
	return v
}
