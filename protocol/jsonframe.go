package protocol

import (
	"bytes"
	"math"
)

// FrameFromJSON appends one JSON line (with or without its newline) as a binary frame, length included. The payload of a CALL becomes
// tagged JSON: the same bytes as in the line. Everything else becomes plain msgpack. Further elements after the payload are dropped.
//
// The result needs no CheckFrame, and would not pass it if the payload is tagged. An error means bad_frame, and dst is returned
// unchanged.
func FrameFromJSON(dst, line []byte) ([]byte, error) {
	if n := len(line); n > 0 && line[n-1] == '\n' {
		line = line[:n-1]
	}
	if bytes.IndexByte(line, '\n') >= 0 {
		return dst, ErrJSON // a newline counts as white space in JSON, but the echo of such a payload would be two lines
	}
	r := jsonReader{data: line}
	if t, err := r.next(); err != nil || t.kind != tokenArray {
		return dst, orFrame(err)
	}
	kind, err := r.next()
	if err != nil || kind.kind != tokenInt && (kind.kind != tokenFloat || kind.float != math.Trunc(kind.float)) {
		return dst, orFrame(err)
	}
	out, at := begin(dst)
	if kind.uint == uint64(KindCall) || kind.float == float64(KindCall) {
		out, err = appendCallFromJSON(out, &r)
	} else {
		out, err = AppendFromJSON(out, line)
	}
	if err != nil {
		return dst, err
	}
	return end(out, at), nil
}

// CallRefFromJSON is CallRef for a JSON line.
func CallRefFromJSON(line []byte) (ref uint64, ok bool) {
	r := jsonReader{data: line}
	head := AppendArray(nil, 5)
	if t, err := r.next(); err != nil || t.kind != tokenArray {
		return 0, false
	}
	for range 4 {
		t, err := r.next()
		if err != nil || t.kind == tokenArray || t.kind == tokenMap || t.kind == tokenClose {
			return 0, false
		}
		if head, err = appendToken(head, &r, t); err != nil {
			return 0, false
		}
	}
	return CallRef(head)
}

func orFrame(err error) error {
	if err == nil {
		err = ErrFrame
	}
	return err
}

// appendCallFromJSON appends a CALL. r has already read the kind.
func appendCallFromJSON(dst []byte, r *jsonReader) ([]byte, error) {
	at := len(dst)
	dst = append(dst, 0, byte(KindCall))
	n := 1
	for ; ; n++ {
		t, err := r.next()
		if err != nil {
			return dst, err
		}
		if t.kind == tokenClose {
			break
		}
		if n < 4 {
			if dst, err = appendToken(dst, r, t); err != nil {
				return dst, err
			}
			continue
		}
		end, err := endOf(r, t)
		if err != nil {
			return dst, err
		}
		if n == 4 {
			dst = AppendTaggedJSON(dst, r.data[t.start:end])
		}
	}
	dst[at] = 0x90 | byte(min(n, 5))
	_, err := r.next()
	return dst, err
}

// endOf returns the end of the value that begins with t.
func endOf(r *jsonReader, t token) (int, error) {
	if t.kind != tokenArray && t.kind != tokenMap {
		return t.end, nil
	}
	for depth := r.depth - 1; r.depth > depth; {
		var err error
		if t, err = r.next(); err != nil {
			return 0, err
		}
	}
	return t.end, nil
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
		frame := AppendReplyError(nil, reply.Ref, CodeInternal, "the answer has no JSON form", -1)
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
