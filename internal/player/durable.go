package player

import (
	"encoding/binary"
	"slices"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/protocol"
)

// waitsForStore reports whether the client's call is a repeat of one whose change is on its way to the store. The answer follows when the
// store has the change. After replica.StoreWait the client is told to ask again.
func (p *Entity) waitsForStore(w *shard.Worker, ref uint64) bool {
	since, waits := p.Outbox.Unstored(func(e *envelope.Envelope) bool {
		return e.Kind == envelope.Out && slices.Contains(replyRefs(e.Payload), ref)
	})
	if waits && w.Now().Sub(since) >= replica.StoreWait {
		p.local.out = appendUnstored(p.local.out, ref)
	}
	return waits
}

func appendUnstored(dst []byte, ref uint64) []byte {
	return protocol.AppendReplyError(dst, ref, protocol.CodeUnavailable, "the store does not answer; the change is not known to be in it yet", time.Second.Milliseconds())
}

// tellUnstored tells the client which of its calls take long because the store does not answer. The client may send them again under their
// refs: no change is made twice.
func (p *Entity) tellUnstored(now time.Time) {
	p.Outbox.Overdue(now, func(e *envelope.Envelope) {
		if e.Kind == envelope.Out && p.session != nil && p.session.conn == e.Conn {
			for _, ref := range replyRefs(e.Payload) {
				p.local.out = appendUnstored(p.local.out, ref)
			}
		}
	})
}

// replyRefs returns the refs that the REPLY frames among frames answer.
func replyRefs(frames []byte) (refs []uint64) {
	for len(frames) >= protocol.LengthSize {
		n := int(binary.BigEndian.Uint32(frames))
		if n < 1 || n > len(frames)-protocol.LengthSize {
			break
		}
		if r, ok := protocol.ParseReply(frames[protocol.LengthSize : protocol.LengthSize+n]); ok {
			refs = append(refs, r.Ref)
		}
		frames = frames[protocol.LengthSize+n:]
	}
	return refs
}
