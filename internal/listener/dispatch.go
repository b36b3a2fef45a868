package listener

import (
	"bytes"
	"time"

	"gamed/internal/wire"
	"gamed/protocol"
)

// dispatchFrameByKind handles one checked frame of any dialect. It reports whether the frame is a call for the handler.
func (c *Conn) dispatchFrameByKind(in *readState, body []byte) (isCallForHandler bool) {
	kind, ok := wire.FrameKind(body)
	switch {
	case !ok:
		in.stopWithGoaway(protocol.CodeBadFrame, "the first element is not a frame kind")
	case !c.hasHello && kind != wire.KindHello:
		in.stopWithGoaway(protocol.CodeHelloRequired, "the first frame must be HELLO")
	case !c.hasHello:
		c.handleHello(in, body)
	case kind == wire.KindCall:
		var call wire.Call
		if !call.Parse(body) {
			in.stopWithGoaway(protocol.CodeBadFrame, "CALL: a wrongly typed element")
			return false
		}
		return c.admitCall(in, call.Ref)
	case kind == wire.KindPing:
		t, ok := wire.ParsePing(body)
		if !ok {
			in.stopWithGoaway(protocol.CodeBadFrame, "PING: a broken element")
		} else if c.chargeRateLimit(in, kind, 0) {
			own := in.replyBuffer()
			own.bytes = wire.AppendServerPong(own.bytes, t, c.srv.opt.ClusterClock.Of(time.Now()).UnixMilli())
		}
	case kind == wire.KindPong:
		in.wastedFrames++
	case kind == wire.KindBye:
		in.mustStop = true
		in.gotBye = true
		in.closeInfo = closeInfo{reason: ReasonBye}
	case kind == wire.KindHello:
		in.stopWithGoaway(protocol.CodeBadFrame, "a second HELLO")
	default:
		in.stopWithGoaway(protocol.CodeBadFrame, "a kind that a client may not send")
	}
	return false
}

// admitCall reports whether a well-formed call of any dialect may go to the handler.
func (c *Conn) admitCall(in *readState, ref uint64) bool {
	if c.token != nil && !c.token.mayCall() {
		// Go clients take expired_token on an open socket as final, even with a token function. So the next login decides.
		in.mustStop = true
		in.closeInfo = closeInfo{reason: reasonOf(protocol.CodeExpiredToken), code: protocol.CodeUnavailable,
			text: "the token has expired: log in again"}
		return false
	}
	return !c.srv.rate.IsLimited() || c.chargeRateLimit(in, wire.KindCall, ref)
}

// chargeRateLimit applies the client's rate limit to a frame and reports whether it is allowed. A call over the limit gets an error reply.
// Other frames over the limit are dropped and counted.
func (c *Conn) chargeRateLimit(in *readState, kind wire.Kind, ref uint64) (isAllowed bool) {
	c.chargeInheritedRateUsage(in.now)
	ok, wait, sustained := c.limiter.tryTake(in.now, c.srv.rate)
	if ok {
		return true
	}

	in.wastedFrames++
	switch {
	case sustained:
		in.stopWithGoaway(protocol.CodeRateLimited, "rate limit exceeded for ten seconds")
	case kind != wire.KindCall:
		c.srv.metrics.dropped[dropPing].Inc()
	case ref == 0:
		c.srv.metrics.dropped[dropCast].Inc()
	default:
		c.srv.metrics.rateLimited.Inc()
		own := in.replyBuffer()
		ms := (wait + int64(time.Millisecond) - 1) / int64(time.Millisecond)
		own.bytes = wire.AppendReplyError(own.bytes, ref, protocol.CodeRateLimited, "too many frames per second", ms)
		if o := c.limiter.overrun; len(o.refusedReplies) < maxRefusedBytes {
			before := o.refusedReplies
			o.refusedReplies = wire.AppendReplyError(before, ref, protocol.CodeRateLimited, "", -1)
			if bytes.HasSuffix(before, o.refusedReplies[len(before):]) { // the client repeats one call without a pause: one entry is enough
				o.refusedReplies = before
			}
		}
	}
	return false
}

// maxRefusedBytes bounds the rate_limited replies that a connection buffers until it reports them to the handler, in bytes. That is enough
// for more than 256 calls, the number of refs that a session remembers as retryable.
const maxRefusedBytes = 16 << 10

// notifyHandlerOfRateLimitedCalls tells the handler which calls were rejected by the rate limiter. It does so only together with the next
// calls that pass, or when the connection closes. So a flood of calls costs the handler nothing.
func (c *Conn) notifyHandlerOfRateLimitedCalls() {
	if o := c.limiter.overrun; o != nil && len(o.refusedReplies) > 0 {
		batch := o.refusedReplies
		o.refusedReplies = nil
		c.srv.handler.Frames(c, batch)
	}
}
