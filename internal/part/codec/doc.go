// Package codec encodes and decodes Go values as msgpack. Package game uses it for the state and the messages of typed
// games.
//
//	c, err := codec.For(reflect.TypeFor[account](), codec.State)  // once, when the server starts
//	b := codec.Append(c, nil, &acc)                               // for each message
//	_, err = codec.Read(c, b, &acc, codec.Unchecked)
//
// A codec is compiled once for each type. After that it reads and writes fields by their offset in memory, without reflection.
// Reflection per message would take longer than most handlers. Maps are the exception: Go can access them only by reflection.
//
// A struct is a map whose keys are the fields' names in snake case: RetryMS becomes retry_ms. Package game describes the
// tags. [Use] selects the fields, and [Mode] which of their keys are required.
//
// Outside messages for clients, a type with a binary or text marshaler is encoded with it; see [IsMarshaled].
//
// The encoding is deterministic, because map keys are sorted. The server relies on that to detect whether a handler
// changed the state.
package codec
