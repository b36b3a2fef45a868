package shard

import (
	"errors"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/internal/wire"
	"gamed/protocol"
)

// refusalFor returns the reply to a call that the router could not deliver because of err.
func refusalFor(err error) part.Reply {
	switch {
	case errors.Is(err, actor.ErrFull) || errors.Is(err, ErrBusy):
		return part.Failed(protocol.CodeBusy, 200*time.Millisecond, "too many messages are queued there")
	case errors.Is(err, ErrQuarantined):
		return part.Failed(protocol.CodeUnavailable, time.Second, ErrQuarantined.Error())
	case errors.Is(err, ErrStore):
		return part.Failed(protocol.CodeUnavailable, 500*time.Millisecond, ErrStore.Error())
	case errors.Is(err, ErrPanic):
		return part.Failed(protocol.CodeInternal, 100*time.Millisecond, "the handler failed; nothing was changed")
	}
	return part.Failed(protocol.CodeUnavailable, 500*time.Millisecond, "its owner cannot be reached")
}

// Refuse builds the envelope that tells the sender that e could not be delivered. It is to be sent with ToNode if toNode is set, otherwise
// with Route. ok is false when nobody waits for a reply.
func Refuse(e *envelope.Envelope, reason error) (refusal envelope.Envelope, toNode, ok bool) {
	a := refusalFor(reason)
	isUnreached := errors.Is(reason, ErrNoOwner) || errors.Is(reason, ErrNoLink)
	switch {
	case e.Kind == envelope.Frames:
		frames := RefuseFrames(nil, e.Payload, reason)
		return envelope.NewOut(e.Conn, envelope.FlagRefused, frames), true, len(frames) > 0
	case e.Kind == envelope.Hello:
		f := wire.AppendGoaway(nil, wire.Goaway{Code: a.Code, Reason: a.Text, RetryMS: envelope.RetryMS(a)})
		return envelope.NewOut(e.Conn, envelope.FlagClose, f), true, true
	case e.Kind == envelope.NodeCall:
		return envelope.NewNodeReply(e.Ref, a), true, true
	case e.Kind.IsCall() && isUnreached:
		return *envelope.Pack(e.From, &Returned{Attempt: e.Attempt}), false, true
	case e.Kind.IsCall():
		return e.Reply(a), false, true
	}
	return envelope.Envelope{}, false, false
}

// RefuseFrames appends a REPLY frame for each call in frames, which rejects it.
func RefuseFrames(dst, frames []byte, reason error) []byte {
	a := refusalFor(reason)
	for frame, rest := envelope.CutFrame(frames); len(frame) > wire.LengthSize; frame, rest = envelope.CutFrame(rest) {
		if c, ok := wire.ParseCall(frame[wire.LengthSize:]); ok && c.Ref != 0 {
			dst = wire.AppendReplyError(dst, c.Ref, a.Code, a.Text, envelope.RetryMS(a))
		}
	}
	return dst
}

// Refusals returns the REPLY frames among the frames of a read. The gateway puts them there for calls that it rejected itself.
func Refusals(frames []byte) (replies []byte) {
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		if kind, _ := wire.FrameKind(frame[wire.LengthSize:]); kind == wire.KindReply {
			replies = append(replies, frame...)
		}
	}
	return replies
}
