package game

import "gamed/protocol/payload"

// Payload is an encoded value: msgpack, or JSON as it came from a client. Use it as a handler's argument or as a field for a value that the
// game only forwards, or whose type depends on another field. [Encode] creates one, and [payload.Payload.Decode] reads it.
type Payload = payload.Payload

// Encode encodes a value as a client would receive it. nil becomes an empty map, and a Payload is returned unchanged. Encode panics if the
// value cannot be sent to clients, such as a channel.
func Encode(v any) Payload { return payload.Encode(v) }

// convertEach converts a list between a type of the runtime and that of this package. nil stays nil.
func convertEach[From, To any](list []From, convert func(From) To) []To {
	if list == nil {
		return nil
	}

	converted := make([]To, len(list))
	for i, item := range list {
		converted[i] = convert(item)
	}
	return converted
}
