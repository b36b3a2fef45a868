package gateway

import "gamed/protocol"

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
		o.at = at
		o.known = true
	}
}

// take returns the frames that go to the client: everything except pushes of the own stream that are repeated or out of order. gap is
// true if a push was left out because one before it is missing.
func (o *ownStream) take(frames []byte) (out []byte, gap bool) {
	out = without(frames, func(body []byte) bool {
		p, isPush := protocol.ParsePush(body)
		switch {
		case !isPush || len(p.Topic) > 0 || p.Offset == 0:
			return false
		case o.known && p.Offset == o.at+1:
			o.at = p.Offset
			return false
		}
		gap = gap || p.Offset > o.at
		return true
	})
	return out, gap
}
