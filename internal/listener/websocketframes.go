package listener

import (
	"bytes"
	"encoding/binary"

	"github.com/gobwas/ws"

	"gamed/internal/wire"
	"gamed/protocol"
)

// parseWebSocketHeader reads the header of a WebSocket frame. If headerLen is more than len(b), the header is not complete.
// The library's function needs an io.Reader, which would cost an allocation per frame.
func parseWebSocketHeader(b []byte) (h ws.Header, headerLen int) {
	headerLen = ws.MinHeaderSize
	if len(b) < headerLen {
		return h, headerLen
	}

	h.Fin = b[0]&0x80 != 0
	h.Rsv = b[0] >> 4 & 0x7
	h.OpCode = ws.OpCode(b[0] & 0xf)
	h.Masked = b[1]&0x80 != 0
	h.Length = int64(b[1] & 0x7f)

	if h.Masked {
		headerLen += len(h.Mask)
	}

	switch h.Length {
	case 126:
		headerLen += 2
		if len(b) >= headerLen {
			h.Length = int64(binary.BigEndian.Uint16(b[ws.MinHeaderSize:]))
		}
	case 127:
		headerLen += 8
		if len(b) >= headerLen {
			h.Length = int64(min(binary.BigEndian.Uint64(b[ws.MinHeaderSize:]), 1<<62))
		}
	}

	if h.Masked && len(b) >= headerLen {
		copy(h.Mask[:], b[headerLen-len(h.Mask):])
	}
	return h, headerLen
}

// validateWebSocketHeader reads the header at the beginning of b. It rejects a frame that is invalid or too long before any of its payload
// is buffered. frameLen is the length of the whole frame, or the length of the header if that is not complete.
func (c *Conn) validateWebSocketHeader(in *readState, b []byte) (h ws.Header, headerLen, frameLen int) {
	h, headerLen = parseWebSocketHeader(b)
	if len(b) < headerLen {
		return h, headerLen, headerLen
	}

	w := c.web
	state := ws.StateServerSide
	if w.isFragmented {
		state = state.Set(ws.StateFragmented)
	}

	plain := h
	if w.allowsCompression() && (h.OpCode == ws.OpText || h.OpCode == ws.OpBinary) {
		plain.Rsv &^= ws.Rsv(true, false, false)
	}
	if err := ws.CheckHeader(plain, state); err != nil {
		in.stopWithWebSocketError(err.Error())
		return h, headerLen, 0
	}
	if h.OpCode.IsData() && h.Length+int64(len(w.fragments)) > int64(c.maxFrameBytes()) {
		in.stopWithGoaway(protocol.CodeFrameTooLarge, "a message over the limit")
		return h, headerLen, 0
	}
	return h, headerLen, headerLen + int(h.Length)
}

// stopWithWebSocketError closes the connection because the client broke a rule of the WebSocket protocol.
func (in *readState) stopWithWebSocketError(text string) {
	in.stopWithGoaway(protocol.CodeBadFrame, "WebSocket: "+text)
	in.closeInfo.status = ws.StatusProtocolError
}

// handleWebSocketInput splits the input into WebSocket frames. The calls in them go to the handler as one batch.
func (c *Conn) handleWebSocketInput(in *readState, input []byte) {
	batch := getBuffer()
walk:
	for !in.mustStop {
		f := input
		if len(c.partial) > 0 {
			f = c.partial
		}
		if len(f) == 0 {
			break
		}
		if c.web.inflation.bytesInTurn >= inflatedBytesPerTurn {
			c.postponeInput(in, input)
			break
		}

		h, headerLen, frameLen := c.validateWebSocketHeader(in, f)
		switch {
		case in.mustStop:
		case len(f) >= frameLen:
			if len(c.partial) > 0 {
				c.partial = nil // partial never contains more than this one frame
			} else {
				input = input[frameLen:]
			}
			batch.bytes = c.handleWebSocketFrame(in, batch.bytes, h, f[headerLen:frameLen])
		case len(c.partial) == 0:
			c.bufferPartialFrame(in, input)
			break walk
		case len(input) == 0:
			break walk
		default:
			input = c.fillPartialFrame(frameLen, input)
		}
	}

	if len(batch.bytes) > 0 {
		c.deliverCallsToHandler(batch.bytes)
	}

	putBuffer(batch)
	if len(in.pongs) > 0 {
		c.mu.Lock()
		if !c.isClosing() {
			c.writeOrEnqueue(in.pongs, false)
		}
		c.mu.Unlock()
	}
}

// handleWebSocketFrame handles one frame. If it completes a call, the call is appended to calls.
func (c *Conn) handleWebSocketFrame(in *readState, calls []byte, h ws.Header, payload []byte) (updatedCalls []byte) {
	ws.Cipher(payload, h.Mask, 0)
	if h.OpCode.IsControl() {
		c.handleWebSocketControl(in, h.OpCode, payload)
		return calls
	}

	w := c.web
	if !w.isFragmented {
		w.op = h.OpCode
		w.isCompressed = h.Rsv1()
	}

	if !h.Fin {
		w.fragments = append(w.fragments, payload...)
		w.isFragmented = true
		in.wastedFrames++
		c.startFrameDeadline(in)
		return calls
	}

	if w.isFragmented {
		payload = append(w.fragments, payload...)
		w.fragments = nil
		w.isFragmented = false
	}

	if c.partialSince.Load() != 0 {
		c.partialSince.Store(0)
	}
	if !w.isCompressed {
		return c.handleWebSocketMessage(in, calls, payload)
	}

	s := getBuffer()
	defer putBuffer(s)

	var err error
	if s.bytes, err = inflate(s.bytes, payload, c.maxFrameBytes()); err != nil {
		in.stopWithWebSocketError("a compressed message is corrupt")
		return calls
	}

	w.inflation.bytesInTurn += max(len(s.bytes), len(payload), minInflatedBytes)
	return c.handleWebSocketMessage(in, calls, s.bytes)
}

// handleWebSocketMessage handles a complete WebSocket message. It contains one frame of the protocol: JSON in a text message, msgpack
// without its length in a binary one. The first message, HELLO, decides for both directions, because payloads are passed on as they came
// and would not fit the other form.
func (c *Conn) handleWebSocketMessage(in *readState, calls, message []byte) (updatedCalls []byte) {
	messageDialect := dialectWebJSON
	if c.web.op == ws.OpBinary {
		messageDialect = dialectWebBinary
	}
	if !c.hasHello {
		c.dialect = messageDialect
		message = bytes.TrimPrefix(message, byteOrderMark)
	}

	if c.dialect != messageDialect {
		in.stopWithGoaway(protocol.CodeBadFrame, "text and binary messages in one connection")
		in.closeInfo.status = ws.StatusUnsupportedData
		return calls
	}

	if !c.validateFrameLength(in, len(message)) {
		return calls
	}

	in.frames++
	if c.web.op == ws.OpText {
		joinLines(message)
		return c.handleJSONFrame(in, calls, message)
	}
	if !c.checkAndDispatchFrame(in, message) {
		return calls
	}

	calls = binary.BigEndian.AppendUint32(calls, uint32(len(message)))
	return append(calls, message...)
}

// joinLines replaces the line breaks between the values of a JSON text with spaces, because clients that read lines would see two frames. A
// line break inside a string is invalid JSON. It stays, so that the frame is rejected.
func joinLines(json []byte) {
	if bytes.IndexByte(json, '\n') < 0 {
		return
	}

	inString := false
	for i := 0; i < len(json); i++ {
		switch {
		case json[i] == '\\':
			i++
		case json[i] == '"':
			inString = !inString
		case json[i] == '\n' && !inString:
			json[i] = ' '
		}
	}
}

// handleWebSocketControl handles a ping, pong or close.
func (c *Conn) handleWebSocketControl(in *readState, op ws.OpCode, payload []byte) {
	in.frames++
	switch op {
	case ws.OpPing:
		if c.chargeRateLimit(in, wire.KindPing, 0) {
			in.pongs = appendWebSocketFrame(in.pongs, ws.OpPong, false, payload)
		}
	case ws.OpPong:
		in.wastedFrames++
	case ws.OpClose:
		status := ws.StatusNormalClosure
		if len(payload) > 0 {
			code, reason := ws.ParseCloseFrameData(payload)
			if len(payload) < 2 || ws.CheckCloseFrameData(code, reason) != nil {
				in.stopWithWebSocketError("a Close with an invalid status")
				return
			}
			status = code
		}
		in.mustStop = true
		in.closeInfo = closeInfo{reason: ReasonPeer, status: status}
	case ws.OpContinuation, ws.OpText, ws.OpBinary:
	}
}

// appendWebSocketFrame appends a message as one frame. Servers send frames without a mask.
func appendWebSocketFrame(dst []byte, op ws.OpCode, isCompressed bool, b []byte) []byte {
	first := 0x80 | byte(op)
	if isCompressed {
		first |= 0x40
	}

	switch n := len(b); {
	case n < 126:
		dst = append(dst, first, byte(n))
	case n < 1<<16:
		dst = append(dst, first, 126, byte(n>>8), byte(n))
	default:
		dst = binary.BigEndian.AppendUint64(append(dst, first, 127), uint64(n))
	}
	return append(dst, b...)
}

// appendCloseFrame appends the Close frame for e. Its reason is the code of GOAWAY, for clients that can read only the Close frame.
func appendCloseFrame(dst []byte, e *closeInfo) []byte {
	status := e.webSocketStatus()
	if status == 0 {
		return dst
	}
	return appendWebSocketFrame(dst, ws.OpClose, false, ws.NewCloseFrameBody(status, string(e.code)))
}
