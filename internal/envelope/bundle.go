package envelope

import (
	"encoding/binary"

	"gamed/internal/wire"
)

// Bundle adds another Push of the same room to e, which becomes a Push with FlagBundle. Its Offset is the highest of its pushes.
func (e *Envelope) Bundle(push *Envelope) {
	if !e.Flags.Has(FlagBundle) {
		*e = Envelope{Kind: Push, Flags: FlagBundle, Topic: e.Topic, Term: e.Term, Offset: e.Offset, Payload: e.appendWithLength(nil)}
	}
	e.Offset = max(e.Offset, push.Offset)
	e.Payload = push.appendWithLength(e.Payload)
}

func (e *Envelope) appendWithLength(dst []byte) []byte {
	start := len(dst)
	dst = e.Append(binary.BigEndian.AppendUint32(dst, 0))
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-wire.LengthSize))
	return dst
}

// Pushes yields the pushes of a bundle, or e itself if it is none. Each is valid until the next. It stops at a malformed one.
func (e *Envelope) Pushes(yield func(*Envelope) bool) {
	if !e.Flags.Has(FlagBundle) {
		yield(e)
		return
	}

	var push Envelope
	for frame, rest := CutFrame(e.Payload); frame != nil; frame, rest = CutFrame(rest) {
		if push.Decode(frame[wire.LengthSize:]) != nil || !yield(&push) {
			return
		}
	}
}
