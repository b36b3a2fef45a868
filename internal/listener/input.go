package listener

import (
	"bytes"
	"encoding/binary"
	"slices"

	"gamed/internal/wire"
	"gamed/protocol"
)

// readState collects the results of one read.
type readState struct {
	now          int64
	frames       int     // number of complete frames
	wastedFrames int     // number of frames that were dropped, rejected, or not counted by the rate limit
	replies      *buffer // replies that the listener gives itself
	pongs        []byte  // replies to the pings of a WebSocket
	mustStop     bool    // read no more; gotBye or closeInfo say why
	gotBye       bool
	closeInfo    closeInfo
}

// stopWithGoaway stops the input and closes the connection with a GOAWAY. The handler still gets the calls that came before.
func (in *readState) stopWithGoaway(code protocol.Code, text string) {
	in.mustStop = true
	in.closeInfo = newGoawayClose(code, text)
}

// replyBuffer returns the buffer for the listener's own replies.
func (in *readState) replyBuffer() *buffer {
	if in.replies == nil {
		in.replies = getBuffer()
	}
	return in.replies
}

func frameLen(b []byte) int { return int(binary.BigEndian.Uint32(b)) }

// dispatchInputByDialect handles the bytes of one read. It reports whether to read on. Only the reader calls it.
func (c *Conn) dispatchInputByDialect(plaintext []byte) (keepReading bool) {
	c.srv.metrics.bytesIn.Add(float64(len(plaintext)))
	if c.dialect == dialectNone {
		if len(c.partial) > 0 {
			plaintext = append(c.partial, plaintext...)
			c.partial = nil
		}

		if c.proxy == proxyAwaited {
			var ok bool
			if plaintext, ok = c.consumeProxyHeader(plaintext); !ok || len(plaintext) == 0 {
				return ok
			}
		}

		plaintext = c.skipByteOrderMark(c.skipEmptyLines(plaintext))
		if len(plaintext) == 0 {
			return true
		}
		if !c.detectDialect(plaintext) || !c.enforceProxyHeader() {
			return false
		}
		if c.dialect != dialectHTTP && !c.enforceTLSOnly() {
			return false
		}
	}

	if c.dialect == dialectHTTP {
		if e, ok := c.attachment.(*httpExchange); ok {
			e.bufferInput(plaintext)
			return true
		}
		var ok bool
		if plaintext, ok = c.handleHTTPHeaderBytes(plaintext); !ok || c.web == nil {
			return ok
		}
		if !c.enforceTLSOnly() { // only after the upgrade: a browser's script can read a GOAWAY, but not the response to a rejected upgrade
			return false
		}
	}

	now := c.srv.clock.now()
	if c.dialect == dialectBinary {
		in := readState{now: now} // does not escape, so it costs no allocation
		c.handleBinaryInput(&in, plaintext)
		return c.flushRepliesAfterRead(&in)
	}

	in := &readState{now: now}
	switch {
	case c.web != nil:
		c.handleWebSocketInput(in, plaintext)
	case c.dialect != dialectNone:
		c.handleTextInput(in, plaintext)
	}
	return c.flushRepliesAfterRead(in)
}

// enforceTLSOnly rejects a client that should use TLS and does not.
func (c *Conn) enforceTLSOnly() (isAllowed bool) {
	if c.dialect == dialectNone || c.allowsPlaintext() {
		return true
	}
	c.requestClose(closeInfo{reason: ReasonPlain, code: protocol.CodeForbidden, text: "TLS only: this port speaks TLS 1.2 and 1.3",
		retryMS: retryNever})
	return false
}

// flushRepliesAfterRead finishes a read: it sends the listener's replies, updates the counters, and closes the connection if necessary.
func (c *Conn) flushRepliesAfterRead(in *readState) (keepReading bool) {
	if in.wastedFrames > 0 {
		c.countFramesTowardReadThrottle(in.wastedFrames)
	}

	if in.frames > 0 {
		c.srv.metrics.framesIn.Add(float64(in.frames))
		if phase(c.phase.Load()) == phaseLive {
			c.lastFrameAt.Store(in.now)
		}
	}

	if in.replies != nil {
		c.Send(in.replies.bytes)
		putBuffer(in.replies)
	}

	if in.mustStop {
		if in.gotBye {
			c.gotBye = true
			return false
		}
		c.requestClose(in.closeInfo)
	}
	return phase(c.phase.Load()) < phaseClosing
}

// skipEmptyLines skips the input of a person who presses Enter first. It leaves a binary PROXY header intact, which begins the same way.
func (c *Conn) skipEmptyLines(b []byte) (unread []byte) {
	rest := bytes.TrimLeft(b, "\r\n\t")
	if len(rest) == len(b) || bytes.HasPrefix(b, proxySignature) {
		return b
	}
	c.countFramesTowardReadThrottle(len(b) - len(rest))
	return rest
}

var byteOrderMark = []byte("\xef\xbb\xbf")

// skipByteOrderMark skips a byte order mark; some editors and engines put one in front of every text. If b is too short to tell, it is
// buffered until more arrives.
func (c *Conn) skipByteOrderMark(b []byte) (unread []byte) {
	if rest, marked := bytes.CutPrefix(b, byteOrderMark); marked && len(rest) > 0 && rest[0] >= ' ' && rest[0] <= '~' {
		return rest
	}
	if bytes.HasPrefix(byteOrderMark, b) {
		c.partial = bytes.Clone(b)
		return nil
	}
	return b
}

// detectDialect recognises the dialect by the first bytes, or starts TLS. It returns false if reading must stop.
func (c *Conn) detectDialect(firstBytes []byte) (keepReading bool) {
	c.warnOfUnexpectedProxyOrTLS(firstBytes)
	isRequest, mayBeRequest := beginsRequest(firstBytes)
	switch {
	case firstBytes[0] == 0x00:
		c.dialect = dialectBinary
	case firstBytes[0] == 0x16 && c.tls == nil && c.srv.opt.TLS != nil:
		c.partial = bytes.Clone(firstBytes)
		c.mu.Lock()
		c.tls = &tlsLayer{}
		c.mu.Unlock()
	case firstBytes[0] == '[':
		c.dialect = dialectJSON
	case isRequest:
		c.dialect = dialectHTTP
	case mayBeRequest: // too short to tell: wait for more
		c.partial = bytes.Clone(firstBytes)
		return true
	case firstBytes[0] >= ' ' && firstBytes[0] <= '~':
		c.dialect = dialectWords
		c.mu.Lock()
		c.words = c.srv.commands.NewSession()
		c.mu.Unlock()
		return true
	default:
		c.requestClose(closeInfo{reason: ReasonGarbage})
		return false
	}

	c.endTypingTimeout()
	return true
}

// warnOfUnexpectedProxyOrTLS logs a warning if a connection begins with a PROXY protocol header or a TLS handshake that the listener is not
// configured for. With such a setting missing, no player can connect, and only this warning says why.
func (c *Conn) warnOfUnexpectedProxyOrTLS(firstBytes []byte) {
	switch {
	case bytes.HasPrefix(firstBytes, proxyText), bytes.HasPrefix(firstBytes, proxySignature):
		c.srv.rareLog.Warn("proxy header",
			"a connection with a PROXY protocol header is refused: if the address is your load balancer, add it to --proxy-networks",
			"addr", c.RemoteAddr().String())
	case c.srv.opt.TLS == nil && bytes.HasPrefix(firstBytes, []byte{0x16, 3}):
		c.srv.rareLog.Warn("no certificate", "a connection with TLS is refused: set --tls-cert and --tls-key, or connect without TLS", "addr",
			c.RemoteAddr().String())
	}
}

// maxFrameBytes returns the longest frame that the client may send now, in bytes.
func (c *Conn) maxFrameBytes() int {
	if phase(c.phase.Load()) == phaseLive {
		return protocol.MaxFrameIn
	}
	return protocol.MaxFrameHello
}

// bufferPartialFrame stores the beginning of a frame. The timer wheel closes the connection if the rest does not come in time.
func (c *Conn) bufferPartialFrame(in *readState, rest []byte) {
	if in.mustStop || len(rest) == 0 {
		return
	}
	c.partial = append(c.partial, rest...)
	c.startFrameDeadline(in)
}

// startFrameDeadline starts the deadline for the rest of a frame or message.
func (c *Conn) startFrameDeadline(in *readState) {
	if c.partialSince.Load() == 0 {
		c.partialSince.Store(in.now)
		if phase(c.phase.Load()) == phaseLive {
			c.srv.clock.scheduleCheck(c, in.now+int64(min(uploadPulseInterval, c.srv.opt.FrameTimeout)))
		}
	}
}

// takeBufferedFrame returns the stored frame, which is complete now, and stops its deadline.
func (c *Conn) takeBufferedFrame() []byte {
	f := c.partial
	c.partial = nil
	c.partialSince.Store(0)
	return f
}

// fillPartialFrame moves input to the stored frame, until that has frameSize bytes. It returns the rest of the input.
func (c *Conn) fillPartialFrame(frameSize int, input []byte) (unread []byte) {
	if len(c.partial) >= frameSize/4 { // allocate only after a quarter has arrived, so that announcing a long frame costs no memory
		c.partial = slices.Grow(c.partial, frameSize-len(c.partial))
	}
	n := min(frameSize-len(c.partial), len(input))
	c.partial = append(c.partial, input[:n]...)
	return input[n:]
}

// handleBinaryInput splits the input into frames of the binary dialect.
func (c *Conn) handleBinaryInput(in *readState, input []byte) {
	for len(c.partial) > 0 && len(input) > 0 {
		want := wire.LengthSize
		if len(c.partial) >= want {
			want += frameLen(c.partial)
			if !c.validateFrameLength(in, want-wire.LengthSize) {
				return
			}
		}
		input = c.fillPartialFrame(want, input)
		if len(c.partial) == want && want > wire.LengthSize {
			c.handleCompleteFrames(in, c.takeBufferedFrame())
		}
	}

	if len(c.partial) == wire.LengthSize && !c.validateFrameLength(in, frameLen(c.partial)) {
		return
	}
	if !in.mustStop {
		c.bufferPartialFrame(in, c.handleCompleteFrames(in, input))
	}
}

// validateFrameLength checks the length that a frame announces.
func (c *Conn) validateFrameLength(in *readState, length int) (isValid bool) {
	switch {
	case length == 0:
		in.stopWithGoaway(protocol.CodeBadFrame, "a frame of length 0")
	case length > c.maxFrameBytes():
		in.stopWithGoaway(protocol.CodeFrameTooLarge, "a frame over the limit")
	default:
		return true
	}
	return false
}

// handleCompleteFrames handles all complete frames in input and returns the incomplete rest. The calls among them go to the handler as one
// batch; for that they are moved together inside input.
func (c *Conn) handleCompleteFrames(in *readState, input []byte) (incomplete []byte) {
	calls := 0
	at := 0
	for !in.mustStop && len(input)-at >= wire.LengthSize {
		n := frameLen(input[at:])
		if !c.validateFrameLength(in, n) {
			break
		}

		end := at + wire.LengthSize + n
		if end > len(input) {
			break
		}

		in.frames++
		if c.checkAndDispatchFrame(in, input[at+wire.LengthSize:end]) {
			if calls != at {
				copy(input[calls:], input[at:end])
			}
			calls += end - at
		}
		at = end
	}

	if calls > 0 {
		c.deliverCallsToHandler(input[:calls])
	}
	return input[at:]
}

// checkAndDispatchFrame checks a msgpack frame. It reports whether the frame is a call for the handler.
func (c *Conn) checkAndDispatchFrame(in *readState, body []byte) (isCallForHandler bool) {
	var call wire.Call
	if c.hasHello && call.Check(body) {
		return c.admitCall(in, call.Ref)
	}
	if err := wire.CheckFrame(body); err != nil {
		ref, isCall := wire.CallRef(body)
		c.rejectMalformedFrame(in, err, ref, isCall)
		return false
	}
	return c.dispatchFrameByKind(in, body)
}

// payloadErrorTexts are the ways in which a well-formed payload can be unacceptable, with the text that the client gets.
var payloadErrorTexts = map[error]string{
	wire.ErrValues: "the payload has more than 4,096 values",
	wire.ErrDepth:  "the payload has more than 15 levels",
	wire.ErrExt:    "the payload has a msgpack ext value, such as a timestamp: send a number or a text instead",
	wire.ErrNumber: "the payload has a number beyond 64 bits: send it as a text, or as a float with an exponent such as 2e19",
}

// rejectMalformedFrame handles a frame that failed validation. An invalid payload is a bug in a game's client and fails this call alone.
// Anything else closes the connection: the program at the other end does not speak the protocol.
func (c *Conn) rejectMalformedFrame(in *readState, err error, ref uint64, isCall bool) {
	fault, isPayload := payloadErrorTexts[err]
	if !c.hasHello || !isCall || !isPayload {
		in.stopWithGoaway(protocol.CodeBadFrame, "not one well-formed array")
		return
	}
	in.wastedFrames++
	if c.chargeRateLimit(in, wire.KindCall, ref) && ref != 0 {
		own := in.replyBuffer()
		own.bytes = wire.AppendReplyError(own.bytes, ref, protocol.CodeInvalid, fault, -1)
	}
}

// handleTextInput splits text into lines. Each line is a frame in JSON or a command. The calls among them go to the handler as one batch.
func (c *Conn) handleTextInput(in *readState, input []byte) {
	batch := getBuffer()
	for !in.mustStop {
		line, rest, isWhole := bytes.Cut(input, []byte{'\n'})
		if len(c.partial)+len(line) > c.maxFrameBytes()+1 { // +1 for the \r at the end of the line
			in.stopWithGoaway(protocol.CodeFrameTooLarge, "a line over the limit")
			break
		}
		if !isWhole {
			c.bufferPartialFrame(in, line)
			break
		}
		if len(c.partial) > 0 {
			c.partial = append(c.partial, line...)
			line = c.takeBufferedFrame()
		}

		input = rest
		line = bytes.TrimSuffix(line, []byte{'\r'})
		switch {
		case len(bytes.TrimSpace(line)) == 0:
			in.wastedFrames++
		case len(line) > c.maxFrameBytes():
			in.stopWithGoaway(protocol.CodeFrameTooLarge, "a line over the limit")
		case c.dialect == dialectJSON:
			in.frames++
			batch.bytes = c.handleJSONFrame(in, batch.bytes, line)
		default:
			in.frames++
			batch.bytes = c.handleCommandLine(in, batch.bytes, line)
		}
	}

	if len(batch.bytes) > 0 {
		c.deliverCallsToHandler(batch.bytes)
	}
	putBuffer(batch)
}

// handleJSONFrame appends the frame in a line of JSON to calls, if it is a call for the handler.
func (c *Conn) handleJSONFrame(in *readState, calls, line []byte) (updatedCalls []byte) {
	next, err := wire.FrameFromJSON(calls, line)
	if err != nil {
		ref, isCall := wire.CallRefFromJSON(line)
		c.rejectMalformedFrame(in, err, ref, isCall)
		return calls
	}
	if !c.dispatchFrameByKind(in, next[len(calls)+wire.LengthSize:]) {
		return next[:len(calls)]
	}
	return next
}
