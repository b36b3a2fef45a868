package gateway

import (
	"time"

	"gamed/internal/replica"
	"gamed/internal/wire"
	"gamed/protocol"
)

// doubtfulCalls tracks which calls of a socket the majority of the cluster may have seen. A node that is cut off cannot know their outcome.
// Example: Ann pays, loses the reply with her connection, and retries at such a node. Its copy of her account has no coins yet.
type doubtfulCalls struct {
	highestRef uint64 // that the client has used so far
	upTo       uint64 // the highestRef of HELLO, or of when the calls were last routed by an agreed table
}

// trackDoubts is called before a socket's calls are sent. read may be nil. The caller holds the socket's mutex.
func (g *Gateway) trackDoubts(sock *socket, read *clientRead) {
	if g.HasMajority == nil {
		return
	}

	d := &sock.doubts
	for i := 0; read != nil && i < len(read.frames); i++ {
		d.highestRef = max(d.highestRef, read.frames[i].ref)
	}
	if !g.router.Table().IsCutOff { // even without a lease, because this node may still reach the owner
		d.upTo = d.highestRef
	}
}

// withoutDoubtfulErrors replaces the errors of doubtful calls with unavailable while this node has no majority, so that the client retries.
// The caller holds the socket's mutex.
func (g *Gateway) withoutDoubtfulErrors(sock *socket, frames []byte) []byte {
	if g.HasMajority == nil || g.HasMajority(time.Now()) {
		return frames
	}
	return replica.ReplaceWithInDoubt(frames, func(r wire.Reply) bool {
		isKept := r.Status == protocol.CodeOK || r.Status == protocol.CodeUnavailable || r.Status == protocol.CodeSessionLost
		return !isKept && r.Ref <= sock.doubts.upTo
	})
}
