package codec

import (
	"fmt"
	"reflect"
)

// Encoded is one msgpack value. The type is internal, so no type of a game implements [Builder] by accident.
type Encoded []byte

// A Builder encodes itself.
type Builder interface{ Build() Encoded }

var emptyMap = []byte{0x80}

// Encode returns the payload for v. nil becomes an empty map, and a payload.Payload is returned as it is. Encode panics if v cannot be
// encoded, such as a channel.
func Encode(v any, use Use) []byte {
	switch v := v.(type) {
	case nil:
		return emptyMap
	case Builder:
		return v.Build()
	}

	if isPayload(reflect.TypeOf(v)) {
		return reflect.ValueOf(v).Bytes()
	}

	c, err := For(reflect.TypeOf(v), use)
	if err != nil {
		panic(fmt.Sprintf("game: encode %T: %v", v, err))
	}
	return AppendAny(c, make([]byte, 0, 64), reflect.ValueOf(v))
}
