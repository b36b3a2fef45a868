// Package wire reads and writes the frames that clients and nodes exchange: the player protocol, version 1. docs/reference/protocol.md
// describes the same protocol for authors of clients in other languages. Package protocol has its codes, names and limits.
//
// A frame is a 4-byte big-endian length and a body. The body is one msgpack array whose first element is the [Kind]. A client writes a
// call, and the server reads it:
//
//	frame := wire.AppendCall(nil, 1, "button:red", "press", nil)
//
//	body := frame[wire.LengthSize:]
//	if err := wire.CheckFrame(body); err != nil {
//		return err // untrusted bytes may be anything
//	}
//	call, ok := wire.ParseCall(body) // its fields alias body
//
// Always read in this order, because the bytes may come from an attacker:
//
//  1. Compare the length with the limit (MaxFrameIn, MaxFrameHello) before you read the body.
//  2. [CheckFrame] checks the structure of the body: depth, number of values, lengths.
//  3. A Parse function returns the fields. They alias the body.
//
// The codecs are written by hand, without reflection, and enter at most MaxDepth levels. So no input can make them panic, recurse deeply
// or allocate much more than its own size.
//
// A payload stays encoded until its receiver reads it, with a [Cursor] or by decoding it.
//
// JSON clients send the same arrays as lines of text. [FrameFromJSON] and [FrameToJSON] convert whole frames. The payload of a JSON
// client's CALL stays JSON inside the cluster (see [AppendTaggedJSON]). Before it goes to a client of the binary protocol,
// [Normalize] must convert it.
//
// All functions are safe for concurrent use. A Cursor is not. Append functions grow dst like the built-in append and do
// not retain it.
package wire
