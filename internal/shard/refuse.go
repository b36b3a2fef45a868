package shard

import (
	"encoding/binary"
	"errors"
	"time"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// answerTo returns the answer to a call that the router could not deliver because of err.
func answerTo(err error) part.Answer {
	failed := func(code protocol.Code, retry time.Duration, text string) part.Answer {
		return part.Answer{Set: true, Code: code, Text: text, Retry: retry}
	}
	switch {
	case errors.Is(err, actor.ErrFull) || errors.Is(err, ErrBusy):
		return failed(protocol.CodeBusy, 200*time.Millisecond, "too much waits there")
	case errors.Is(err, ErrQuarantined):
		return failed(protocol.CodeUnavailable, time.Second, ErrQuarantined.Error())
	case errors.Is(err, ErrStore):
		return failed(protocol.CodeUnavailable, 500*time.Millisecond, ErrStore.Error())
	case errors.Is(err, ErrLate):
		return failed(protocol.CodeUnavailable, -1, ErrLate.Error())
	case errors.Is(err, ErrPanic):
		return failed(protocol.CodeInternal, 100*time.Millisecond, "the handler failed; nothing was changed")
	}
	return failed(protocol.CodeUnavailable, 500*time.Millisecond, "its owner cannot be reached")
}

// Refuse makes the envelope that tells the sender that e could not be delivered. It is to be sent with ToNode if toNode is set, otherwise
// with Route. ok is false when nobody waits for an answer.
func Refuse(e *envelope.Envelope, why error) (back envelope.Envelope, toNode, ok bool) {
	a := answerTo(why)
	isUnreached := errors.Is(why, ErrNoOwner) || errors.Is(why, ErrNoLink)
	switch {
	case e.Kind == envelope.Frames:
		frames := RefuseFrames(nil, e.Payload, why)
		return envelope.NewOut(e.Conn, envelope.FlagRefused, frames), true, len(frames) > 0
	case e.Kind == envelope.Hello:
		f := protocol.AppendGoaway(nil, protocol.Goaway{Code: a.Code, Reason: a.Text, RetryMS: envelope.RetryMS(a)})
		return envelope.NewOut(e.Conn, envelope.FlagClose, f), true, true
	case e.Kind == envelope.Call && e.Flags.Has(envelope.FlagClient) && isUnreached:
		return *envelope.Pack(e.From, &Returned{Session: e.Session, Ref: e.Ref, Term: e.Term}), false, true
	case e.Kind.IsCall():
		return e.Reply(a), false, true
	}
	return envelope.Envelope{}, false, false
}

// RefuseFrames appends a REPLY frame for each call in frames, which refuses it.
func RefuseFrames(dst, frames []byte, why error) []byte {
	a := answerTo(why)
	for _, ref := range callRefs(frames) {
		dst = protocol.AppendReplyError(dst, ref, a.Code, a.Text, envelope.RetryMS(a))
	}
	return dst
}

// Refusals returns the REPLY frames among the frames of a read. The gateway puts them there for calls that it refused itself.
func Refusals(frames []byte) (replies []byte) {
	for len(frames) >= protocol.LengthSize {
		n := protocol.LengthSize + int(binary.BigEndian.Uint32(frames))
		if n > len(frames) {
			break
		}
		if kind, _ := protocol.FrameKind(frames[protocol.LengthSize:n]); kind == protocol.KindReply {
			replies = append(replies, frames[:n]...)
		}
		frames = frames[n:]
	}
	return replies
}

// callRefs returns the refs of the calls in the frames of a read.
func callRefs(frames []byte) (refs []uint64) {
	for len(frames) >= protocol.LengthSize {
		n := int(binary.BigEndian.Uint32(frames))
		if n < 1 || n > len(frames)-protocol.LengthSize {
			break
		}
		if c, ok := protocol.ParseCall(frames[protocol.LengthSize : protocol.LengthSize+n]); ok && c.Ref != 0 {
			refs = append(refs, c.Ref)
		}
		frames = frames[protocol.LengthSize+n:]
	}
	return refs
}
