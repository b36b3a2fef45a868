package listener

import (
	"bytes"
	"encoding/binary"

	"github.com/gobwas/ws"

	"gamed/protocol"
)

// readHead reads the header of a WebSocket frame. size is the header's length. If size is more than len(b), the header is not complete.
// The library's function needs an io.Reader, which would cost an allocation per frame.
func readHead(b []byte) (h ws.Header, size int) {
	size = ws.MinHeaderSize
	if len(b) < size {
		return h, size
	}

	h.Fin = b[0]&0x80 != 0
	h.Rsv = b[0] >> 4 & 0x7
	h.OpCode = ws.OpCode(b[0] & 0xf)
	h.Masked = b[1]&0x80 != 0
	h.Length = int64(b[1] & 0x7f)

	if h.Masked {
		size += len(h.Mask)
	}

	switch h.Length {
	case 126:
		size += 2
		if len(b) >= size {
			h.Length = int64(binary.BigEndian.Uint16(b[ws.MinHeaderSize:]))
		}
	case 127:
		size += 8
		if len(b) >= size {
			h.Length = int64(min(binary.BigEndian.Uint64(b[ws.MinHeaderSize:]), 1<<62))
		}
	}

	if h.Masked && len(b) >= size {
		copy(h.Mask[:], b[size-len(h.Mask):])
	}
	return h, size
}

// judgeHead reads the header at the beginning of b. It refuses a frame that is wrong or too long before any of its payload is kept. size
// is the length of the whole frame, or the length of the header if that is not complete.
func (c *Conn) judgeHead(in *intake, b []byte) (h ws.Header, head, size int) {
	h, head = readHead(b)
	if len(b) < head {
		return h, head, head
	}

	w := c.web
	state := ws.StateServerSide
	if w.fragmented {
		state = state.Set(ws.StateFragmented)
	}

	plain := h
	if w.deflate() && (h.OpCode == ws.OpText || h.OpCode == ws.OpBinary) {
		plain.Rsv &^= ws.Rsv(true, false, false)
	}
	if err := ws.CheckHeader(plain, state); err != nil {
		in.refuseWeb(err.Error())
		return h, head, 0
	}
	if h.OpCode.IsData() && h.Length+int64(len(w.parts)) > int64(c.limit()) {
		in.refuse(protocol.CodeFrameTooLarge, "a message over the limit")
		return h, head, 0
	}
	return h, head, head + int(h.Length)
}

// refuseWeb ends the connection because the client broke a rule of the WebSocket protocol.
func (in *intake) refuseWeb(text string) {
	in.refuse(protocol.CodeBadFrame, "WebSocket: "+text)
	in.end.status = ws.StatusProtocolError
}

// websocket splits the input into WebSocket frames. The calls in them go to the handler as one batch.
func (c *Conn) websocket(in *intake, b []byte) {
	batch := lend()
walk:
	for !in.stop {
		f := b
		if len(c.begun) > 0 {
			f = c.begun
		}
		if len(f) == 0 {
			break
		}

		h, head, size := c.judgeHead(in, f)
		switch {
		case in.stop:
		case len(f) >= size:
			if len(c.begun) > 0 {
				c.begun = nil // begun never contains more than this one frame
			} else {
				b = b[size:]
			}
			batch.bytes = c.webFrame(in, batch.bytes, h, f[head:size])
		case len(c.begun) == 0:
			c.keep(in, b)
			break walk
		case len(b) == 0:
			break walk
		default:
			b = c.complete(size, b)
		}
	}

	if len(batch.bytes) > 0 {
		c.deliver(batch.bytes)
	}

	giveBack(batch)
	if len(in.pongs) > 0 {
		c.mu.Lock()
		if !c.ending() {
			c.write(in.pongs, false)
		}
		c.mu.Unlock()
	}
}

// webFrame handles one frame. If it completes a call, the call is appended to dst.
func (c *Conn) webFrame(in *intake, dst []byte, h ws.Header, payload []byte) []byte {
	ws.Cipher(payload, h.Mask, 0)
	if h.OpCode.IsControl() {
		c.webControl(in, h.OpCode, payload)
		return dst
	}

	w := c.web
	if !w.fragmented {
		w.op, w.packed = h.OpCode, h.Rsv1()
	}

	if !h.Fin {
		w.parts = append(w.parts, payload...)
		w.fragmented = true
		in.strain++
		c.partBegins(in)
		return dst
	}

	if w.fragmented {
		payload = append(w.parts, payload...)
		w.parts = nil
		w.fragmented = false
	}

	if c.partSince.Load() != 0 {
		c.partSince.Store(0)
	}
	if !w.packed {
		return c.message(in, dst, payload)
	}

	s := lend()
	defer giveBack(s)

	var err error
	if s.bytes, err = inflate(s.bytes, payload, c.limit()); err != nil {
		in.refuseWeb("a compressed message is broken")
		return dst
	}

	in.strain += len(s.bytes) / inflateStrain
	return c.message(in, dst, s.bytes)
}

// message handles a complete WebSocket message. It contains one frame of the protocol: JSON in a text message, msgpack without its length
// in a binary one. The first message, HELLO, decides for both directions, because payloads are passed on as they came and would not fit
// the other form.
func (c *Conn) message(in *intake, dst, b []byte) []byte {
	talk := dialectWebJSON
	if c.web.op == ws.OpBinary {
		talk = dialectWebBinary
	}
	if !c.handed {
		c.talk = talk
		b = bytes.TrimPrefix(b, byteOrderMark)
	}

	if c.talk != talk {
		in.refuse(protocol.CodeBadFrame, "text and binary messages in one connection")
		in.end.status = ws.StatusUnsupportedData
		return dst
	}

	if !c.fits(in, len(b)) {
		return dst
	}

	in.frames++
	if c.web.op == ws.OpText {
		joinLines(b)
		return c.jsonLine(in, dst, b)
	}
	if !c.passes(in, b) {
		return dst
	}

	dst = binary.BigEndian.AppendUint32(dst, uint32(len(b)))
	return append(dst, b...)
}

// joinLines replaces the line breaks between the values of a JSON text by blanks, because clients that read lines would see two frames.
// A line break inside a string is no JSON. It stays, so that the frame is refused.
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

// webControl handles a ping, pong or close.
func (c *Conn) webControl(in *intake, op ws.OpCode, payload []byte) {
	in.frames++
	switch op {
	case ws.OpPing:
		if c.charge(in, protocol.KindPing, 0) {
			in.pongs = appendMessage(in.pongs, ws.OpPong, false, payload)
		}
	case ws.OpPong:
		in.strain++
	case ws.OpClose:
		status := ws.StatusNormalClosure
		if len(payload) > 0 {
			code, reason := ws.ParseCloseFrameData(payload)
			if len(payload) < 2 || ws.CheckCloseFrameData(code, reason) != nil {
				in.refuseWeb("a Close with a wrong status")
				return
			}
			status = code
		}
		in.stop = true
		in.end = ending{reason: ReasonPeer, status: status}
	case ws.OpContinuation, ws.OpText, ws.OpBinary:
	}
}

// webMessage appends a frame of the protocol as a WebSocket message. c.mu is held.
func (c *Conn) webMessage(dst, body []byte) ([]byte, error) {
	if c.talk == dialectWebBinary {
		return c.pack(dst, ws.OpBinary, body), nil
	}
	s := lend()
	defer giveBack(s)
	var err error
	if s.bytes, err = protocol.FrameToJSON(s.bytes, body); err != nil {
		return dst, err
	}
	return c.pack(dst, ws.OpText, s.bytes[:len(s.bytes)-1]), nil
}

// pack appends a message. It is compressed if both sides agreed to that and it becomes shorter.
func (c *Conn) pack(dst []byte, op ws.OpCode, b []byte) []byte {
	if c.web.deflate() && len(b) >= deflateMin {
		if small := c.srv.packed.deflate(b, c.web.window); len(small) > 0 {
			return appendMessage(dst, op, true, small)
		}
	}
	return appendMessage(dst, op, false, b)
}

// appendMessage appends a message as one frame. Servers send frames without a mask.
func appendMessage(dst []byte, op ws.OpCode, packed bool, b []byte) []byte {
	first := 0x80 | byte(op)
	if packed {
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

// appendClose appends the Close frame for an ending. Its reason is the code of GOAWAY, for clients that can read only the Close frame.
func appendClose(dst []byte, e *ending) []byte {
	status := e.closeStatus()
	if status == 0 {
		return dst
	}
	return appendMessage(dst, ws.OpClose, false, ws.NewCloseFrameBody(status, string(e.code)))
}
