package gateway

import (
	"encoding/binary"

	"gamed/protocol"
)

// ownStream is how far a connection has received the player's own stream, the numbered pushes for this player alone. When the player's
// owner changes, the old and the new owner may send the same push. ownStream lets it through once, and notices when one is missing.
//
// It belongs to a socket and is guarded by the socket's mutex. The zero value lets no push through.
type ownStream struct {
	at    uint64 // offset of the last push that was written to the client
	known bool   // WELCOME has said where the stream begins
}

// begin sets where the stream begins for this connection. Only the first call counts: later ones come from a later owner.
func (o *ownStream) begin(at uint64) {
	if !o.known {
		o.at, o.known = at, true
	}
}

// take returns the frames that go to the client: everything except pushes of the own stream that are repeated or out of order. gap is
// true if a push was left out because one before it is missing.
func (o *ownStream) take(frames []byte) (out []byte, gap bool) {
	whole := true // no frame has been left out so far
	for at := 0; at+protocol.LengthSize <= len(frames); {
		n := protocol.LengthSize + int(binary.BigEndian.Uint32(frames[at:]))
		if n < protocol.LengthSize || at+n > len(frames) {
			break
		}
		drop := false
		if offset, own := ownPush(frames[at+protocol.LengthSize : at+n]); own {
			switch {
			case o.known && offset == o.at+1:
				o.at = offset
			default:
				drop = true
				gap = gap || offset > o.at
			}
		}
		switch {
		case drop && whole:
			whole, out = false, append(make([]byte, 0, len(frames)), frames[:at]...)
		case !drop && !whole:
			out = append(out, frames[at:at+n]...)
		}
		at += n
	}
	if whole {
		return frames, gap
	}
	return out, gap
}

// ownPush reports whether a frame is a numbered push of the player's own stream, and returns its offset.
func ownPush(body []byte) (offset uint64, own bool) {
	if kind, ok := protocol.FrameKind(body); !ok || kind != protocol.KindPush {
		return 0, false
	}
	p, ok := protocol.ParsePush(body)
	return p.Offset, ok && len(p.Topic) == 0 && p.Offset > 0
}
