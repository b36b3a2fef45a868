package gateway

import (
	"gamed/internal/envelope"
	"gamed/internal/wire"
)

// playerPushStream tracks how far a connection has received the player's own stream, the numbered pushes for this player alone. When the
// player's owner changes, the old and the new owner may send the same push. playerPushStream deduplicates them and detects gaps.
//
// It belongs to a socket and is guarded by the socket's mutex. The zero value lets no push through.
type playerPushStream struct {
	offset    uint64 // offset of the last push that was written to the client
	isStarted bool   // WELCOME has said where the stream begins
	ownerTerm uint64 // of the newest owner that has pushed
}

// setStartOffsetOnce sets where the stream begins for this connection. Only the first call counts: later ones come from a later owner.
func (o *playerPushStream) setStartOffsetOnce(offset uint64) {
	if !o.isStarted {
		o.offset = offset
		o.isStarted = true
	}
}

// dropDuplicateAndEarlyPushes returns the frames that go to the client: everything except pushes of the player's own stream that are
// duplicates or out of order. hasGap is true if a push was dropped because one before it is missing.
func (o *playerPushStream) dropDuplicateAndEarlyPushes(frames []byte) (out []byte, hasGap bool) {
	out = filterFrames(frames, func(body []byte) bool {
		p, isPush := wire.ParsePush(body)
		switch {
		case !isPush || len(p.Topic) > 0 || p.Offset == 0:
			return false
		case o.isStarted && p.Offset == o.offset+1:
			o.offset = p.Offset
			return false
		}
		hasGap = hasGap || p.Offset > o.offset
		return true
	})
	return out, hasGap
}

// dropOvertakenPushes returns the frames without the derived pushes of a former owner, if its successor has pushed already. Those have no
// offset, so the client would end with the older result. The successor derives them again.
func (o *playerPushStream) dropOvertakenPushes(frames []byte, ownerTerm uint64) []byte {
	if ownerTerm >= o.ownerTerm {
		o.ownerTerm = ownerTerm
		return frames
	}

	return filterFrames(frames, func(body []byte) bool {
		p, isPush := wire.ParsePush(body)
		return isPush && len(p.Topic) == 0 && p.Offset == 0
	})
}

// filterFrames returns the frames except those for which shouldDrop is true. It copies them only if there is such a frame.
func filterFrames(frames []byte, shouldDrop func(body []byte) bool) []byte {
	var out []byte // nil until a frame is left out
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		switch drop := shouldDrop(frame[wire.LengthSize:]); {
		case drop && out == nil:
			out = append(make([]byte, 0, len(frames)), frames[:len(frames)-len(rest)-len(frame)]...)
		case !drop && out != nil:
			out = append(out, frame...)
		}
	}

	if out == nil {
		return frames
	}
	return out
}
