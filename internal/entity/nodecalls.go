package entity

import (
	"cmp"
	"slices"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// ReplyToNode replies to the envelope.NodeCall ref. Such a reply is not cached, so a node's calls must be idempotent.
func (r *Runtime) ReplyToNode(ref uint64, a part.Reply) {
	r.Outbox.ToNode(r.deps.Replica.Router.Self(), new(envelope.NewNodeReply(ref, a)))
}

var (
	noState = part.Failed(protocol.CodeNotFound, -1, "the part was not found: it has no state yet, or has closed")
	noReply = part.Failed(protocol.CodeInternal, -1, "an OnAsk for a backend must reply at once")
)

// AnswerBackendAsk runs an OnAsk of p, which may be nil, and replies to the node. It discards the handler's changes and effects.
func (r *Runtime) AnswerBackendAsk(w *shard.Worker, p *Part, call *envelope.Envelope) {
	r.DependOn(call.Topic)
	r.ReplyToNode(call.Ref, r.runBackendAsk(w, p, call))
}

func (r *Runtime) runBackendAsk(w *shard.Worker, p *Part, call *envelope.Envelope) part.Reply {
	if p == nil || !p.HasSnapshot || r.isClosing(p) {
		return noState
	}
	if refusal := cmp.Or(r.QuarantineRefusal(w), r.Refusal()); refusal != nil {
		return *refusal
	}

	m := &part.Message{Event: call.Event, Payload: call.Payload, IsBackendAsk: true}
	f := r.Begin(w, p)
	f.Message = m
	f.Wants = true
	if failure := r.Run(w, p, handlerOf(m), func(c *part.Context) { p.Impl().OnCall(c, m) }); failure != nil {
		return *failure
	}

	defer r.rollBackPart(p) // the handler gets a copy of the state, but that shares its maps and slices
	out := r.local.Context.Outcome()
	if out.Deferred || !out.Reply.Set {
		return noReply
	}
	reply := out.Reply
	reply.Payload = slices.Clone(ToMsgpack(reply.Payload))
	return reply
}
