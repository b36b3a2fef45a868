package listener

import (
	"bytes"
	"time"

	"gamed/protocol"
)

// judge handles one checked frame of any dialect. It reports whether the frame is a call for the handler.
func (c *Conn) judge(in *intake, body []byte) bool {
	kind, ok := protocol.FrameKind(body)
	switch {
	case !ok:
		in.refuse(protocol.CodeBadFrame, "the first element is no kind")
	case !c.handed && kind != protocol.KindHello:
		in.refuse(protocol.CodeHelloRequired, "the first frame must be HELLO")
	case !c.handed:
		c.hello(in, body)

	case kind == protocol.KindCall:
		var call protocol.Call
		if !call.Parse(body) {
			in.refuse(protocol.CodeBadFrame, "CALL: a wrongly typed element")
			return false
		}
		return c.charge(in, kind, call.Ref)

	case kind == protocol.KindPing:
		t, ok := protocol.ParsePing(body)
		if !ok {
			in.refuse(protocol.CodeBadFrame, "PING: a broken element")
		} else if c.charge(in, kind, 0) {
			own := in.answers()
			own.bytes = protocol.AppendServerPong(own.bytes, t, time.Now().UnixMilli())
		}

	case kind == protocol.KindPong:
		in.strain++
	case kind == protocol.KindBye:
		in.stop = true
		in.bye = true
		in.end = ending{reason: ReasonBye}
	case kind == protocol.KindHello:
		in.refuse(protocol.CodeBadFrame, "a second HELLO")
	default:
		in.refuse(protocol.CodeBadFrame, "a kind that a client may not send")
	}
	return false
}

// charge counts a frame against the client's rate and reports whether it may pass. A call over the rate gets an answer. Other frames over
// the rate are dropped and counted.
func (c *Conn) charge(in *intake, kind protocol.Kind, ref uint64) bool {
	c.settleDebt(in.now)
	ok, wait, sustained := c.bucket.take(in.now, c.srv.rate)
	if ok {
		return true
	}

	in.strain++
	switch {
	case sustained:
		in.refuse(protocol.CodeRateLimited, "over the rate for ten seconds")
	case kind != protocol.KindCall:
		c.srv.metrics.dropped[dropPing].Inc()
	case ref == 0:
		c.srv.metrics.dropped[dropCast].Inc()

	default:
		c.srv.metrics.limited.Inc()
		own := in.answers()
		ms := (wait + int64(time.Millisecond) - 1) / int64(time.Millisecond)
		own.bytes = protocol.AppendReplyError(own.bytes, ref, protocol.CodeRateLimited, "too many frames a second", ms)
		if o := c.bucket.over; len(o.refused) < maxRefused {
			before := o.refused
			o.refused = protocol.AppendReplyError(before, ref, protocol.CodeRateLimited, "", -1)
			if bytes.HasSuffix(before, o.refused[len(before):]) { // the client repeats one call without a pause: one entry is enough
				o.refused = before
			}
		}
	}
	return false
}

// maxRefused bounds the refusals that are kept, in bytes. That is enough for more than the 256 refs that a session remembers as open.
const maxRefused = 16 << 10

// tellRefused tells the handler which calls were refused because of the rate. It does so only together with the next calls that pass, or
// at the end. So a flood of calls costs the handler nothing.
func (c *Conn) tellRefused() {
	if o := c.bucket.over; o != nil && len(o.refused) > 0 {
		batch := o.refused
		o.refused = nil
		c.srv.handler.Frames(c, batch)
	}
}
