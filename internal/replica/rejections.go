package replica

import (
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// InDoubt replaces the rejections of an entity that makes durable changes, while its node is cut off. The majority of nodes may not have
// such a rejection, and would then execute the call's retry.
var InDoubt = part.Failed(protocol.CodeUnavailable, time.Second, "this node is cut off, and cannot know whether the call was executed")

// withdrawRejections replaces the rejections among a record's held messages with InDoubt. An owner that is cut off sends these messages
// although no copy has confirmed them.
func (r *Record) withdrawRejections() {
	for i := range r.held {
		switch e := &r.held[i].env; {
		case !r.held[i].usesStore:
		case e.Kind == envelope.Out:
			e.Payload = ReplaceWithInDoubt(e.Payload, func(r wire.Reply) bool { return isRejection(r.Status) })
		case e.Kind == envelope.Reply && e.Flags.Has(envelope.FlagNoted) && isRejection(e.Answer().Code):
			e.Flags &^= envelope.FlagNoted
			e.Event = string(InDoubt.Code)
			e.Payload = envelope.AnswerPayload(InDoubt)
		}
	}
}

// ReplaceWithInDoubt returns a client's frames with InDoubt in place of the chosen replies. Anything that is not a frame stays as it is.
func ReplaceWithInDoubt(frames []byte, isChosen func(wire.Reply) bool) (out []byte) {
	for {
		frame, rest := envelope.CutFrame(frames)
		if frame == nil {
			return append(out, frames...)
		}

		if reply, ok := wire.ParseReply(frame[wire.LengthSize:]); ok && isChosen(reply) {
			out = wire.AppendReplyError(out, reply.Ref, InDoubt.Code, InDoubt.Text, envelope.RetryMS(InDoubt))
		} else {
			out = append(out, frame...)
		}
		frames = rest
	}
}

func isRejection(code protocol.Code) bool {
	return code != protocol.CodeOK && code.Class() != protocol.ClassRetry
}
