package wire

import (
	"bytes"
	"encoding/binary"

	"gamed/protocol"
)

// beginFrame reserves the bytes for a frame's length.
func beginFrame(dst []byte) (b []byte, frameStart int) {
	return append(dst, 0, 0, 0, 0), len(dst)
}

// finishFrame writes the length of the frame that begins at frameStart.
func finishFrame(dst []byte, frameStart int) []byte {
	binary.BigEndian.PutUint32(dst[frameStart:], uint32(len(dst)-frameStart-LengthSize))
	return dst
}

// AppendCall appends a CALL frame. payload is one encoded value; an empty payload becomes nil.
func AppendCall[T, E ~string | ~[]byte](dst []byte, ref uint64, topic T, event E, payload []byte) []byte {
	dst, at := beginFrame(dst)
	dst = append(dst, 0x95, byte(KindCall))
	dst = AppendUint(dst, ref)
	dst = AppendStr(dst, topic)
	dst = AppendStr(dst, event)
	return finishFrame(appendPayload(dst, payload), at)
}

// AppendReply appends a REPLY frame with status ok. payload is one encoded value; an empty payload becomes nil.
func AppendReply(dst []byte, ref uint64, payload []byte) []byte {
	dst, at := beginFrame(dst)
	dst = append(dst, 0x94, byte(KindReply))
	dst = AppendUint(dst, ref)
	dst = append(dst, 0xa2, 'o', 'k')
	return finishFrame(appendPayload(dst, payload), at)
}

// defaultRetryMS is the retry_ms when the caller does not specify one, in milliseconds.
const defaultRetryMS = 250

// AppendReplyError appends a REPLY frame that says why a call failed. The frame contains retry_ms only when the code is of class retry.
// So clients can retry correctly without a table of codes. retryMS below 0 means the default.
func AppendReplyError(dst []byte, ref uint64, code protocol.Code, message string, retryMS int64) []byte {
	switch {
	case code.Class() != protocol.ClassRetry:
		retryMS = -1
	case retryMS < 0:
		retryMS = defaultRetryMS
	}

	dst, at := beginFrame(dst)
	dst = append(dst, 0x94, byte(KindReply))
	dst = AppendUint(dst, ref)
	dst = AppendStr(dst, code)
	return finishFrame(AppendFailure(dst, message, retryMS), at)
}

// AppendFailure appends the payload of a REPLY to a call that failed. With retryMS below 0 it contains no retry_ms.
func AppendFailure(dst []byte, message string, retryMS int64) []byte {
	if retryMS < 0 {
		return appendTextField(AppendMap(dst, 1), "message", message)
	}
	dst = appendTextField(AppendMap(dst, 2), "message", message)
	return appendIntField(dst, "retry_ms", retryMS)
}

// AppendPush appends a PUSH frame. payload is one encoded value; an empty payload becomes nil.
func AppendPush[T, E ~string | ~[]byte](dst []byte, topic T, offset uint64, event E, payload []byte) []byte {
	dst, at := beginFrame(dst)
	dst = append(dst, 0x95, byte(KindPush))
	dst = AppendStr(dst, topic)
	dst = AppendUint(dst, offset)
	dst = AppendStr(dst, event)
	return finishFrame(appendPayload(dst, payload), at)
}

// AppendPing appends a PING frame. t is one encoded value that the other side returns in its PONG; an empty t becomes nil.
func AppendPing(dst, t []byte) []byte { return appendHeartbeat(dst, KindPing, t) }

// AppendPong appends a PONG frame. t is the value from the PING; an empty t becomes nil.
func AppendPong(dst, t []byte) []byte { return appendHeartbeat(dst, KindPong, t) }

// AppendServerPong appends the PONG frame of a server. It also contains the server's time, in milliseconds since 1970.
func AppendServerPong(dst, t []byte, nowMS int64) []byte {
	dst, at := beginFrame(dst)
	dst = appendPayload(append(dst, 0x93, byte(KindPong)), t)
	return finishFrame(AppendInt(dst, nowMS), at)
}

func appendHeartbeat(dst []byte, kind Kind, t []byte) []byte {
	dst, at := beginFrame(dst)
	dst = append(dst, 0x92, byte(kind))
	return finishFrame(appendPayload(dst, t), at)
}

// AppendPulse appends a PULSE frame. It announces a heartbeat: from now on, at most withinMS milliseconds pass between two frames. 0 turns
// the heartbeat off.
func AppendPulse(dst []byte, withinMS int64) []byte {
	dst, at := beginFrame(dst)
	return finishFrame(AppendInt(append(dst, 0x92, byte(KindPulse)), withinMS), at)
}

// AppendBye appends a BYE frame.
func AppendBye(dst []byte) []byte {
	return append(dst, 0, 0, 0, 2, 0x91, byte(KindBye))
}

// AppendHello appends a HELLO frame. It contains name and token if HasName and HasToken are set, and the other fields if they are not
// zero.
func AppendHello(dst []byte, h Hello) []byte {
	dst, at := beginFrame(dst)
	dst = append(dst, 0x92, byte(KindHello))
	n := 1
	for _, has := range [...]bool{h.HasName, h.HasToken, h.Session != "", len(h.Seen) > 0, h.Ref > 0, h.Attempt > 0, h.WantsPulse} {
		if has {
			n++
		}
	}

	dst = AppendMap(dst, n)
	dst = AppendStr(dst, "v")
	dst = AppendInt(dst, h.V)
	if h.HasName {
		dst = appendTextField(dst, "name", h.Name)
	}
	if h.HasToken {
		dst = appendTextField(dst, "token", h.Token)
	}
	if h.Session != "" {
		dst = appendTextField(dst, "session", h.Session)
	}
	if len(h.Seen) > 0 {
		dst = AppendStr(dst, "seen")
		dst = AppendSeen(dst, h.Seen)
	}
	if h.Ref > 0 {
		dst = AppendUint(AppendStr(dst, "ref"), h.Ref)
	}
	if h.Attempt > 0 {
		dst = AppendUint(AppendStr(dst, "attempt"), h.Attempt)
	}
	if h.WantsPulse {
		dst = AppendBool(AppendStr(dst, "pulse"), true)
	}
	return finishFrame(dst, at)
}

// AppendSeen appends the map {topic: offset} for the key "seen" of HELLO.
func AppendSeen(dst []byte, seen []Seen) []byte {
	dst = AppendMap(dst, len(seen))
	for _, s := range seen {
		dst = AppendStr(dst, s.Topic)
		dst = AppendUint(dst, s.Offset)
	}
	return dst
}

// AppendWelcome appends a WELCOME frame with all its keys.
func AppendWelcome(dst []byte, w Welcome) []byte {
	dst, at := beginFrame(dst)
	dst = append(dst, 0x92, byte(KindWelcome))
	dst = AppendMap(dst, 11+min(len(w.Ended), 1))
	dst = appendTextField(dst, "player", w.Player)
	dst = appendTextField(dst, "session", w.Session)
	dst = appendTextField(dst, "node", w.Node)
	dst = AppendStr(dst, "resumed")
	dst = AppendBool(dst, w.Resumed)
	dst = AppendStr(dst, "missed")
	dst = AppendMap(dst, len(w.Missed))
	for _, m := range w.Missed {
		dst = AppendStr(dst, m.Topic)
		dst = AppendBool(dst, m.Missed)
	}
	if len(w.Ended) > 0 {
		dst = appendTextsField(dst, "ended", w.Ended)
	}

	dst = AppendStr(dst, "degraded")
	dst = AppendBool(dst, w.Degraded)
	dst = appendIntField(dst, "heartbeat_ms", w.HeartbeatMS)
	dst = AppendStr(dst, "limits")
	dst = AppendMap(dst, 4)
	dst = appendIntField(dst, "frame", w.Limits.Frame)
	dst = appendIntField(dst, "rate", w.Limits.Rate)
	dst = appendIntField(dst, "burst", w.Limits.Burst)
	dst = appendIntField(dst, "outstanding", w.Limits.Outstanding)
	dst = AppendUint(AppendStr(dst, "ref"), w.Ref)
	dst = appendIntField(dst, "session_ms", w.SessionMS)
	return finishFrame(appendAddrsAndOwner(dst, at, w.Addrs, w.Owner), at) // must be last: AppendWelcomeAddrs replaces them
}

// AppendWelcomeAddrs copies a WELCOME frame that AppendWelcome wrote without addresses, and adds addresses. The node that runs the player
// writes the WELCOME, but only the node that the client is connected to knows how that client can reach the other nodes.
func AppendWelcomeAddrs(dst, frame []byte, addrs []string, owner string) []byte {
	none := appendAddrs(nil, nil)
	if len(addrs) == 0 || !bytes.HasSuffix(frame, none) {
		return append(dst, frame...)
	}
	at := len(dst)
	dst = append(dst, frame[:len(frame)-len(none)]...)
	return finishFrame(appendAddrsAndOwner(dst, at, addrs, owner), at)
}

// appendAddrsAndOwner appends the last keys of the WELCOME frame that begins at dst[at].
func appendAddrsAndOwner(dst []byte, at int, addrs []string, owner string) []byte {
	dst = appendAddrs(dst, addrs)
	if owner != "" {
		dst[at+LengthSize+2]++ // the number of keys, behind the array's header and the kind. It fits: a short map has up to 15
		dst = appendTextField(dst, "owner", owner)
	}
	return dst
}

func appendAddrs(dst []byte, addrs []string) []byte { return appendTextsField(dst, "addrs", addrs) }

func appendTextsField(dst []byte, key string, texts []string) []byte {
	dst = AppendArray(AppendStr(dst, key), len(texts))
	for _, text := range texts {
		dst = AppendStr(dst, text)
	}
	return dst
}

// AppendGoaway appends a GOAWAY frame with all its keys. If the code is not of class retry, retry_ms is −1: do not reconnect.
func AppendGoaway(dst []byte, g Goaway) []byte {
	g.RetryMS = max(g.RetryMS, 0)
	if g.Code.Class() != protocol.ClassRetry {
		g.RetryMS = -1
	}

	dst, at := beginFrame(dst)
	dst = append(dst, 0x92, byte(KindGoaway))
	dst = AppendMap(dst, 4)
	dst = appendTextField(dst, "code", string(g.Code))
	dst = appendTextField(dst, "reason", g.Reason)
	dst = appendIntField(dst, "retry_ms", g.RetryMS)
	return finishFrame(appendAddrs(dst, g.Addrs), at)
}

func appendTextField(dst []byte, key, v string) []byte {
	return AppendStr(AppendStr(dst, key), v)
}

func appendIntField(dst []byte, key string, v int64) []byte {
	return AppendInt(AppendStr(dst, key), v)
}
