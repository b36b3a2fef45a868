package wire

import (
	"bytes"
	"encoding/json"

	"gamed/protocol"
)

// FrameFromJSON appends one JSON line (with or without its newline) as a binary frame, length included. The payload of a CALL becomes
// a msgpack extension value that wraps its JSON text unchanged (see TaggedJSON). Everything else becomes plain msgpack. Further elements
// after the payload are dropped.
//
// The result needs no CheckFrame, which would reject that extension value. An error means bad_frame, and dst is returned
// unchanged.
func FrameFromJSON(dst, line []byte) ([]byte, error) {
	line = bytes.TrimSuffix(line, []byte("\n"))
	if bytes.IndexByte(line, '\n') >= 0 {
		return dst, ErrJSON // a newline counts as white space in JSON, but the echo of such a payload would be two lines
	}

	var r jsonReader
	out, at := beginFrame(dst)
	out, err := r.appendAsMsgpack(out, line)
	if err != nil {
		return dst, err
	}

	body := out[at+LengthSize:]
	if _, ok := FrameKind(body); !ok {
		return dst, ErrFrame
	}

	if c, n, isCall := openFrame(body, KindCall, 4); isCall {
		from := c.pos
		for range 3 { // ref, topic and event
			c.Skip()
		}
		out = append(append(out[:at+LengthSize], 0x90|byte(min(n, 5)), byte(KindCall)), body[from:c.pos]...)
		if n > 4 {
			out = AppendTaggedJSON(out, r.payload)
		}
	}
	return finishFrame(out, at), nil
}

// CallRefFromJSON is CallRef for a JSON line.
func CallRefFromJSON(line []byte) (ref uint64, ok bool) {
	tokens := json.NewDecoder(bytes.NewReader(line))
	if first, _ := tokens.Token(); first != json.Delim('[') {
		return 0, false
	}

	head := AppendArray(nil, 5)
	for range 4 {
		var element json.RawMessage
		_ = tokens.Decode(&element)             // after an error it is empty, which is not valid JSON
		head, _ = AppendFromJSON(head, element) // after an error an element is missing, which CallRef notices
	}
	return CallRef(head)
}

// FrameToJSON appends a frame's body as one JSON line, newline included. Some msgpack payloads have no JSON form. A REPLY with such a
// payload becomes a REPLY with status internal, so that no call stays unanswered. A PUSH keeps its offset and gets the payload null, so
// that the stream has no gap. On an error dst is returned unchanged.
func FrameToJSON(dst, body []byte) ([]byte, error) {
	out, err := AppendJSON(dst, body)
	if err == nil {
		return append(out, '\n'), nil
	}

	if reply, ok := ParseReply(body); ok {
		frame := AppendReplyError(nil, reply.Ref, protocol.CodeInternal, "the answer has no JSON form", -1)
		out, err = AppendJSON(dst, frame[LengthSize:])
	} else if push, ok := ParsePush(body); ok {
		frame := AppendPush(nil, push.Topic, push.Offset, push.Event, nil)
		out, err = AppendJSON(dst, frame[LengthSize:])
	}

	if err != nil {
		return dst, err
	}
	return append(out, '\n'), nil
}
