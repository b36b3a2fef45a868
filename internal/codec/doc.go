// Package codec turns Go values into msgpack and back. Package game uses it for the state and the messages of typed games.
//
//	c, err := codec.For(reflect.TypeFor[account](), codec.State)  // once, when the server starts
//	b := codec.Append(c, nil, &acc)                               // for each message
//	_, err = codec.Read(c, b, &acc, codec.Unchecked)
//
// A codec is compiled once for each type. After that it reads and writes fields by their offset in memory, without reflection.
// Reflection per message would take longer than most handlers. Maps are the exception: Go can access them only by reflection.
//
// A struct is a map whose keys are the fields' names in snake case: RetryMS becomes retry_ms. Package game describes the tags. [Use] says
// which fields there are, and [Mode] which of their keys a value must have.
//
// Outside messages for clients, a type with a binary or text marshaler is encoded with it; see [IsMarshaled].
//
// Equal values always have the same bytes, because the keys of maps are sorted. By that the server notices whether a handler changed
// something.
package codec
