package game

import "gamed/protocol/payload"

// Payload is one value that is still encoded: msgpack, or JSON as it came from a client. Use it as a handler's argument or as a field
// for a value that the game only passes on, or whose type depends on another field. [Encode] makes one.
// Read it with [payload.Payload.Decode] or [payload.Payload.Fields].
type Payload = payload.Payload

// Encode makes a payload of a value, as a client would get it. nil becomes an empty map, and a Payload stays as it is. Encode panics if
// clients cannot get the value, such as a channel.
func Encode(v any) Payload { return payload.Encode(v) }

// Fields reads the values of a map by key. [payload.Fields] has its methods and an example.
type Fields = payload.Fields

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
