package entity

import (
	"gamed/internal/envelope"
	"gamed/internal/part"
)

// ReplyToNode replies to the envelope.NodeCall ref. Such a reply is not cached, so a node's calls must be idempotent.
func (r *Runtime) ReplyToNode(ref uint64, a part.Answer) {
	r.Outbox.ToNode(r.deps.Replica.Router.Self(), new(envelope.NewNodeReply(ref, a)))
}
