package listener

import (
	"bytes"
	"encoding/binary"
	"slices"

	"gamed/protocol"
)

// intake collects the results of one read.
type intake struct {
	now    int64
	frames int     // number of complete frames
	strain int     // number of useless frames: dropped, refused, or free of charge
	own    *buffer // answers that the listener gives itself
	pongs  []byte  // answers to the pings of a WebSocket
	stop   bool    // read no more; bye or end say why
	bye    bool
	end    ending
}

// refuse stops the input and ends the connection with a GOAWAY. The handler still gets the calls that came before.
func (in *intake) refuse(code protocol.Code, text string) {
	in.stop, in.end = true, refusing(code, text)
}

// answers returns the buffer for the listener's own answers.
func (in *intake) answers() *buffer {
	if in.own == nil {
		in.own = lend()
	}
	return in.own
}

func frameLen(b []byte) int { return int(binary.BigEndian.Uint32(b)) }

// input handles the bytes of one read. It reports whether to read on. Only the owner calls it.
func (c *Conn) input(b []byte) bool {
	c.srv.metrics.bytesIn.Add(float64(len(b)))
	if c.talk == dialectNone {
		if len(c.begun) > 0 {
			b = append(c.begun, b...)
			c.begun = nil
		}

		if c.proxy == proxyAwaited {
			var ok bool
			if b, ok = c.unwrap(b); !ok || len(b) == 0 {
				return ok
			}
		}

		b = c.skipMark(b)
		if len(b) == 0 {
			return true
		}
		if !c.sniff(b) || !c.proxyAllowed() {
			return false
		}
		if c.talk != dialectHTTP && !c.plainAllowed() {
			return false
		}
	}

	if c.talk == dialectHTTP {
		if e, ok := c.attached.(*exchange); ok {
			e.receive(b)
			return true
		}
		var ok bool
		if b, ok = c.request(b); !ok || c.web == nil {
			return ok
		}
		if !c.plainAllowed() { // only here, because a browser's script can read a GOAWAY, but not the answer to a refused HTTP request
			return false
		}
	}

	now := c.srv.clock.now()
	if c.talk == dialectBinary {
		in := intake{now: now} // does not escape, so it costs no allocation
		c.binary(&in, b)
		return c.settle(&in)
	}

	in := &intake{now: now}
	switch {
	case c.web != nil:
		c.websocket(in, b)
	case c.talk != dialectNone:
		c.lines(in, b)
	}
	return c.settle(in)
}

// plainAllowed refuses a client that should use TLS and does not.
func (c *Conn) plainAllowed() bool {
	if c.talk == dialectNone || c.mayBePlain() {
		return true
	}
	c.finishWith(ending{reason: ReasonPlain, code: protocol.CodeForbidden, text: "TLS only: this port speaks TLS 1.2 and 1.3",
		retryMS: retryNever})
	return false
}

// settle finishes a read: it sends the listener's answers, updates the counters, and ends the connection if necessary.
func (c *Conn) settle(in *intake) bool {
	if in.strain > 0 {
		c.strained(in.strain)
	}

	if in.frames > 0 {
		c.srv.metrics.framesIn.Add(float64(in.frames))
		if phase(c.phase.Load()) == phaseLive {
			c.heard.Store(in.now)
		}
	}

	if in.own != nil {
		c.Send(in.own.bytes)
		giveBack(in.own)
	}

	if in.stop {
		if in.bye {
			c.leaving = true
			return false
		}
		c.finishWith(in.end)
	}
	return phase(c.phase.Load()) < phaseEnding
}

var byteOrderMark = []byte("\xef\xbb\xbf")

// skipMark skips a byte order mark; some editors and engines put one in front of every text. If b is too short to tell, it is kept until
// more comes.
func (c *Conn) skipMark(b []byte) []byte {
	if rest, marked := bytes.CutPrefix(b, byteOrderMark); marked && len(rest) > 0 && rest[0] >= ' ' && rest[0] <= '~' {
		return rest
	}
	if bytes.HasPrefix(byteOrderMark, b) {
		c.begun = bytes.Clone(b)
		return nil
	}
	return b
}

// sniff recognises the dialect by the first bytes, or starts TLS. False: read no more.
func (c *Conn) sniff(b []byte) bool {
	c.explainMismatch(b)
	isRequest, mayBeRequest := beginsRequest(b)
	switch {
	case b[0] == 0x00:
		c.talk = dialectBinary
	case b[0] == 0x16 && c.tls == nil && c.srv.opt.TLS != nil:
		c.begun = bytes.Clone(b)
		c.mu.Lock()
		c.tls = &tlsLayer{}
		c.mu.Unlock()

	case b[0] == '[':
		c.talk = dialectJSON
	case isRequest:
		c.talk = dialectHTTP
	case mayBeRequest: // too short to tell: wait for more
		c.begun = bytes.Clone(b)

	case b[0] >= ' ' && b[0] <= '~':
		c.talk = dialectWords
		c.mu.Lock()
		c.words = &wordState{}
		c.mu.Unlock()

	default:
		c.finishWith(ending{reason: ReasonGarbage})
		return false
	}
	return true
}

// explainMismatch logs first bytes that point to a missing setting. Otherwise no player could connect, and nothing would say why.
func (c *Conn) explainMismatch(b []byte) {
	switch {
	case bytes.HasPrefix(b, proxyText), bytes.HasPrefix(b, proxySignature):
		c.srv.rare.Warn("proxy header",
			"a connection with a PROXY protocol header is refused: if the address is your load balancer, add it to --proxy-networks",
			"addr", c.RemoteAddr().String())
	case c.srv.opt.TLS == nil && bytes.HasPrefix(b, []byte{0x16, 3}):
		c.srv.rare.Warn("no certificate", "a connection with TLS is refused: set --tls-cert and --tls-key, or connect without TLS", "addr",
			c.RemoteAddr().String())
	}
}

// limit returns the longest frame that the client may send now, in bytes.
func (c *Conn) limit() int {
	if phase(c.phase.Load()) == phaseLive {
		return protocol.MaxFrameIn
	}
	return protocol.MaxFrameHello
}

// keep stores the beginning of a frame. The clock closes the connection if the rest does not come in time.
func (c *Conn) keep(in *intake, rest []byte) {
	if in.stop || len(rest) == 0 {
		return
	}
	c.begun = append(c.begun, rest...)
	c.partBegins(in)
}

// partBegins starts the deadline for the rest of a frame or message.
func (c *Conn) partBegins(in *intake) {
	if c.partSince.Load() == 0 {
		c.partSince.Store(in.now)
		if phase(c.phase.Load()) == phaseLive {
			c.srv.clock.put(c, in.now+int64(c.srv.opt.FrameTimeout))
		}
	}
}

// unkeep returns the stored frame, which is complete now, and stops its deadline.
func (c *Conn) unkeep() []byte {
	f := c.begun
	c.begun = nil
	c.partSince.Store(0)
	return f
}

// complete moves input to the stored frame, until that has size bytes. It returns the rest of the input.
func (c *Conn) complete(size int, b []byte) []byte {
	if len(c.begun) >= size/4 { // not before a quarter has come: a client that only announces a long frame gets no memory for it
		c.begun = slices.Grow(c.begun, size-len(c.begun))
	}
	n := min(size-len(c.begun), len(b))
	c.begun = append(c.begun, b[:n]...)
	return b[n:]
}

// binary splits the input into frames of the binary dialect.
func (c *Conn) binary(in *intake, b []byte) {
	for len(c.begun) > 0 && len(b) > 0 {
		want := protocol.LengthSize
		if len(c.begun) >= want {
			want += frameLen(c.begun)
			if !c.fits(in, want-protocol.LengthSize) {
				return
			}
		}
		b = c.complete(want, b)
		if len(c.begun) == want && want > protocol.LengthSize {
			c.walk(in, c.unkeep())
		}
	}

	if len(c.begun) == protocol.LengthSize && !c.fits(in, frameLen(c.begun)) {
		return
	}
	if !in.stop {
		c.keep(in, c.walk(in, b))
	}
}

// fits checks the length that a frame announces.
func (c *Conn) fits(in *intake, n int) bool {
	switch {
	case n == 0:
		in.refuse(protocol.CodeBadFrame, "a frame of length 0")
	case n > c.limit():
		in.refuse(protocol.CodeFrameTooLarge, "a frame over the limit")
	default:
		return true
	}
	return false
}

// walk handles all complete frames in b and returns the incomplete rest. The calls among them go to the handler as one batch; for that
// they are moved together inside b.
func (c *Conn) walk(in *intake, b []byte) []byte {
	calls := 0
	at := 0
	for !in.stop && len(b)-at >= protocol.LengthSize {
		n := frameLen(b[at:])
		if !c.fits(in, n) {
			break
		}

		end := at + protocol.LengthSize + n
		if end > len(b) {
			break
		}

		in.frames++
		if c.passes(in, b[at+protocol.LengthSize:end]) {
			if calls != at {
				copy(b[calls:], b[at:end])
			}
			calls += end - at
		}
		at = end
	}

	if calls > 0 {
		c.deliver(b[:calls])
	}
	return b[at:]
}

// passes checks a msgpack frame. It reports whether the frame is a call for the handler.
func (c *Conn) passes(in *intake, body []byte) bool {
	var call protocol.Call
	if c.handed && call.Check(body) {
		return c.srv.rate.interval == 0 || c.charge(in, protocol.KindCall, call.Ref)
	}
	if err := protocol.CheckFrame(body); err != nil {
		ref, isCall := protocol.CallRef(body)
		c.malformed(in, err, ref, isCall)
		return false
	}
	return c.judge(in, body)
}

// payloadFaults are the ways in which a well-formed payload can be unacceptable, with the text that the client gets.
var payloadFaults = map[error]string{
	protocol.ErrValues: "the payload has more than 4,096 values",
	protocol.ErrDepth:  "the payload has more than 15 levels",
	protocol.ErrExt:    "the payload has a msgpack ext value, such as a timestamp: send a number or a text instead",
	protocol.ErrNumber: "the payload has a number beyond 64 bits: send it as a text, or as a float with an exponent such as 2e19",
}

// malformed answers a frame that failed the check. A payload that a call may not have is a mistake in a game's client and fails this call
// alone. Anything else ends the connection: the program at the other end does not speak the protocol.
func (c *Conn) malformed(in *intake, err error, ref uint64, isCall bool) {
	fault, isPayload := payloadFaults[err]
	if !c.handed || !isCall || !isPayload {
		in.refuse(protocol.CodeBadFrame, "not one well-formed array")
		return
	}
	in.strain++
	if c.charge(in, protocol.KindCall, ref) && ref != 0 {
		own := in.answers()
		own.bytes = protocol.AppendReplyError(own.bytes, ref, protocol.CodeInvalid, fault, -1)
	}
}

// lines splits text into lines. Each line is a frame in JSON or a command. The calls among them go to the handler as one batch.
func (c *Conn) lines(in *intake, b []byte) {
	batch := lend()
	for !in.stop {
		line, rest, isWhole := bytes.Cut(b, []byte{'\n'})
		if len(c.begun)+len(line) > c.limit()+1 { // +1 for the \r at the end of the line
			in.refuse(protocol.CodeFrameTooLarge, "a line over the limit")
			break
		}
		if !isWhole {
			c.keep(in, line)
			break
		}
		if len(c.begun) > 0 {
			c.begun = append(c.begun, line...)
			line = c.unkeep()
		}

		b = rest
		line = bytes.TrimSuffix(line, []byte{'\r'})
		switch {
		case len(bytes.TrimSpace(line)) == 0:
			in.strain++
		case len(line) > c.limit():
			in.refuse(protocol.CodeFrameTooLarge, "a line over the limit")
		case c.talk == dialectJSON:
			in.frames++
			batch.bytes = c.jsonLine(in, batch.bytes, line)
		default:
			in.frames++
			batch.bytes = c.wordLine(in, batch.bytes, line)
		}
	}

	if len(batch.bytes) > 0 {
		c.deliver(batch.bytes)
	}
	giveBack(batch)
}

// jsonLine appends the frame in a line of JSON to dst, if it is a call for the handler.
func (c *Conn) jsonLine(in *intake, dst, line []byte) []byte {
	next, err := protocol.FrameFromJSON(dst, line)
	if err != nil {
		ref, isCall := protocol.CallRefFromJSON(line)
		c.malformed(in, err, ref, isCall)
		return dst
	}
	if !c.judge(in, next[len(dst)+protocol.LengthSize:]) {
		return next[:len(dst)]
	}
	return next
}
