package game

import "gamed/protocol/payload"

// Payload is an encoded value: msgpack, or JSON as it came from a client. Use it as a handler's argument or as a field for a value that the
// game only forwards, or whose type depends on another field. [Encode] creates one, and [payload.Payload.Decode] reads it.
type Payload = payload.Payload

// Encode encodes a value as a client would receive it. nil becomes an empty map, and a Payload is returned unchanged. Encode panics if the
// value cannot be sent to clients, such as a channel.
func Encode(v any) Payload { return payload.Encode(v) }
