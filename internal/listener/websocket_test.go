package listener

import (
	"bytes"
	"compress/flate"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsflate"

	"gamed/internal/wire"
	"gamed/protocol"
)

// webRequest returns the request with which a browser starts a WebSocket. more are additional header lines.
func webRequest(more ...string) []byte {
	lines := append([]string{"GET /anything HTTP/1.1", "Host: play.example.com:7300", "Upgrade: websocket", "Connection: keep-alive, Upgrade",
		"Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="}, more...)
	return []byte(strings.Join(lines, "\r\n") + "\r\n\r\n")
}

const deflateOffer = "Sec-WebSocket-Extensions: permessage-deflate; client_max_window_bits"

// webFrame returns a masked frame, as clients send it.
func webFrame(first byte, payload string) []byte {
	mask := [4]byte{1, 2, 0xfe, 0x80}
	b := []byte(payload)
	ws.Cipher(b, mask, 0)
	head := appendWebSocketFrame(nil, 0, false, b)
	head = head[:len(head)-len(b)]
	head[0], head[1] = first, head[1]|0x80
	return append(append(head, mask[:]...), b...)
}

const (
	webText, webBinary, webClose, webPing, webPong = 0x81, 0x82, 0x88, 0x89, 0x8a // first bytes of frames that are the last of their message
	webMore, webFin, webRsv1                       = 0x00, 0x80, 0x40
)

// browse connects by WebSocket.
func browse(t testing.TB, s *Server, more ...string) *peer {
	t.Helper()
	p := dial(t, s)
	p.send(webRequest(more...))
	r, err := http.ReadResponse(p.r, nil)
	if err != nil || r.StatusCode != http.StatusSwitchingProtocols || r.Header.Get("Sec-WebSocket-Accept") != "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" {
		t.Fatalf("upgrade response = %+v, %v, want 101 with the accept key", r, err)
	}
	if got, want := r.Header.Get("Sec-WebSocket-Extensions") != "", len(more) > 0 && strings.HasPrefix(more[0], deflateOffer); got != want {
		t.Fatalf("compression negotiated = %v, want %v", got, want)
	}
	return p
}

func readWebSocketFrame(r io.Reader) (f ws.Frame, err error) {
	if f.Header, err = ws.ReadHeader(r); err != nil {
		return f, err
	}
	f.Payload = make([]byte, f.Header.Length)
	_, err = io.ReadFull(r, f.Payload)
	return f, err
}

// message reads the next message, which must be a single frame.
func (p *peer) message(first byte) string {
	p.t.Helper()
	f, err := readWebSocketFrame(p.r)
	if err != nil {
		p.t.Fatalf("read WebSocket frame: %v", err)
	}
	if got := 0x80 | f.Header.Rsv<<4 | byte(f.Header.OpCode); !f.Header.Fin || f.Header.Masked || got != first {
		p.t.Fatalf("got a frame %+v %.100q, want %#x", f.Header, f.Payload, first)
	}
	return string(f.Payload)
}

func (p *peer) expectMessage(first byte, want string) {
	p.t.Helper()
	if got := p.message(first); got != want {
		p.t.Fatalf("message\n got %q\nwant %q", got, want)
	}
}

// expectClose fails the test unless a Close frame arrives, followed by EOF.
func (p *peer) expectClose(status ws.StatusCode, reason string) {
	p.t.Helper()
	b := p.message(webClose)
	if got, why := ws.ParseCloseFrameData([]byte(b)); got != status || why != reason {
		p.t.Fatalf("closed with %d %q, want %d %q", got, why, status, reason)
	}
	p.expectEnd()
}

const (
	webHello   = `[1,{"v":1,"name":"ann"}]`
	webWelcome = `[2,{"player":"ann",`
)

func (p *peer) webHello() {
	p.t.Helper()
	p.send(webFrame(webText, webHello))
	if w := p.message(webText); !strings.HasPrefix(w, webWelcome) {
		p.t.Fatalf("message = %s, want WELCOME for ann", w)
	}
}

// small compresses a message as browsers do.
func small(text string) string {
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, 9)
	_, _ = io.WriteString(w, text)
	_ = w.Flush()
	return strings.TrimSuffix(b.String(), "\x00\x00\xff\xff")
}

func body(frame []byte) string { return string(frame[wire.LengthSize:]) }

func TestWebSocket(t *testing.T) {
	t.Run("JSON", func(t *testing.T) {
		s := start(t, newEcho(), nil)
		p := browse(t, s)
		p.webHello()
		p.send(webFrame(webText, "[3,1,\"echo:\",\"e\",{\"a\":\n1}]"), webFrame(webText, `[3,2,"echo:","e",2.0]`),
			webFrame(webPing, "are you there"))
		p.send(append(webFrame(webPing, "1"), webFrame(webPing, "2")...))
		p.expectMessage(webText, `[4,1,"ok",{"a": 1}]`)
		p.expectMessage(webText, `[4,2,"ok",2.0]`)
		for _, ping := range []string{"are you there", "1", "2"} {
			p.expectMessage(webPong, ping)
		}
		p.send(webFrame(webPong, ""), webFrame(webText, `[9]`))
		p.expectClose(ws.StatusNormalClosure, "")
	})

	t.Run("msgpack", func(t *testing.T) {
		h := newEcho()
		p := browse(t, start(t, h, nil))
		p.send(webFrame(webBinary, body(helloFrame("ann"))))
		if w, ok := wire.ParseWelcome([]byte(p.message(webBinary))); !ok || w.Player != "ann" {
			t.Fatalf("ParseWelcome = %+v, %v, want player ann", w, ok)
		}

		long := strings.Repeat("x", 60_000)
		for i, text := range []string{"", "short", strings.Repeat("y", 200), long} {
			p.send(webFrame(webBinary, body(call(uint64(i+1), text))))
			p.expectMessage(webBinary, body(wire.AppendReply(nil, uint64(i+1), wire.AppendStr(nil, text))))
		}

		p.send(webFrame(webClose, "\x03\xe9bye"))
		p.expectClose(ws.StatusGoingAway, "")
		if r := h.reason(t); r != ReasonPeer {
			t.Fatalf("close reason = %v, want ReasonPeer", r)
		}
	})

	t.Run("compressed", func(t *testing.T) {
		p := browse(t, start(t, newEcho(), nil), deflateOffer)
		p.send(webFrame(webText|webRsv1, small(webHello)))
		p.message(webText)
		long := strings.Repeat("round and ", 5000)
		for range 2 {
			packed := small(`[3,1,"echo:","e","` + long + `"]`)
			p.send(webFrame(webRsv1|1, packed[:50]), webFrame(webFin, packed[50:]))
			got, err := io.ReadAll(flate.NewReader(strings.NewReader(p.message(webText|webRsv1) + "\x00\x00\xff\xff\x01\x00\x00\xff\xff")))
			if want := `[4,1,"ok","` + long + `"]`; err != nil || string(got) != want {
				t.Fatalf("inflated reply = %d bytes, want %d; error: %v", len(got), len(want), err)
			}
		}
		p.send(webFrame(webText|webRsv1, small(`[3,1,"echo:","e","`+strings.Repeat(" ", 10<<20)+`"]`)))
		p.message(webText)
		p.expectClose(ws.StatusMessageTooBig, "frame_too_large")
	})
}

// Input that waits for a later turn keeps its order, wherever the reads end, and the end of the stream does not overtake it.
func TestPostponedInput_IsComplete(t *testing.T) {
	h := newEcho()
	p := browse(t, start(t, h, nil), deflateOffer)
	p.webHello()

	const calls = 100
	var input []byte
	for ref := 1; ref <= calls; ref++ {
		padding := strings.Repeat(" ", ref*97)
		input = append(input, webFrame(webText|webRsv1, small(fmt.Sprintf(`[3,%d,"echo:","e",%s%d]`, ref, padding, ref)))...)
	}
	p.send(append(input, webFrame(webText, `[9]`)...))

	for ref := 1; ref <= calls; ref++ {
		p.expectMessage(webText, fmt.Sprintf(`[4,%d,"ok",%d]`, ref, ref))
	}
	p.expectClose(ws.StatusNormalClosure, "")
}

func TestInflater_IsReused(t *testing.T) {
	var r any = reusableInflater{flate.NewReader(strings.NewReader("no deflate stream"))}
	inflater, ok := r.(wsflate.ReadResetter)
	if !ok {
		t.Fatal("reusableInflater is not a wsflate.ReadResetter, so each message would allocate an inflater")
	}

	for _, want := range []string{"first", "second"} {
		inflater.Reset(strings.NewReader(small(want) + "\x00\x00\xff\xff\x01\x00\x00\xff\xff"))
		if got, err := io.ReadAll(r.(io.Reader)); err != nil || string(got) != want {
			t.Fatalf("inflated message = %q, %v, want %q", got, err, want)
		}
	}
}

func TestSlowClient_IsDisconnected(t *testing.T) {
	c := &Conn{web: &webSocket{}}
	for now, mustStop := range []bool{false, false, true} {
		in := &readState{now: 1 + int64(now)*rateSustained/2}
		c.postponeInput(in, []byte("more"))
		if in.mustStop != mustStop {
			t.Fatalf("after %v: mustStop = %v, want %v", time.Duration(in.now), in.mustStop, mustStop)
		}
	}
}

// A client with little memory limits how far a compressed message may refer back.
func TestDeflate_SmallWindow(t *testing.T) {
	p := browse(t, start(t, newEcho(), nil), deflateOffer+"; server_max_window_bits=9")
	p.webHello()
	var far strings.Builder // repeats itself only after more than 512 bytes
	for i := range 600 {
		fmt.Fprint(&far, i*i)
	}

	text := strings.Repeat(far.String(), 4)
	p.send(webFrame(webText, `[3,1,"echo:","e","`+text+`"]`))
	packed := p.message(webText | webRsv1)
	got, err := io.ReadAll(flate.NewReader(strings.NewReader(packed + "\x00\x00\xff\xff\x01\x00\x00\xff\xff")))
	if err != nil || string(got) != `[4,1,"ok","`+text+`"]` {
		t.Fatalf("inflated reply = %d bytes, %v, want the echoed text", len(got), err)
	}
	if len(packed) < far.Len() {
		t.Errorf("compressed size = %d bytes, which implies back-references beyond the window", len(packed))
	}
}

// TestWebSocketInPieces sends everything one byte at a time. One message has several frames, with a ping between them.
func TestWebSocketInPieces(t *testing.T) {
	p := browse(t, start(t, newEcho(), nil))
	all := webFrame(webText&^webFin, "")
	for _, b := range []byte(webHello) {
		all = append(all, webFrame(webMore, string(b))...)
	}

	all = append(append(all, webFrame(webPing, "x")...), webFrame(webFin, "")...)
	all = append(append(all, webFrame(webText&^webFin, `[3,1,"ec`)...), webFrame(webFin, `ho:","e","x"]`)...)
	for i := range all {
		p.send(all[i : i+1])
	}

	var texts, pongs []string
	for range 3 {
		f, err := readWebSocketFrame(p.r)
		if err != nil {
			t.Fatal(err)
		}
		if f.Header.OpCode == ws.OpPong { // its position among the other frames is not fixed
			pongs = append(pongs, string(f.Payload))
		} else {
			texts = append(texts, string(f.Payload))
		}
	}

	if len(pongs) != 1 || pongs[0] != "x" || !strings.HasPrefix(texts[0], webWelcome) || texts[1] != `[4,1,"ok","x"]` {
		t.Fatalf("messages = %q, pongs = %q, want WELCOME, the reply and one pong", texts, pongs)
	}
}

func TestWebSocketHostileFrames(t *testing.T) {
	unmasked := appendWebSocketFrame(nil, ws.OpText, false, []byte("[6]"))
	huge := append([]byte{webText, 0xff}, bytes.Repeat([]byte{0xff}, 8+4)...)
	for name, c := range map[string]struct {
		sent   []byte
		status ws.StatusCode
		code   protocol.Code
	}{
		"not masked":               {unmasked, ws.StatusProtocolError, protocol.CodeBadFrame},
		"reserved kind":            {webFrame(0x83, "x"), ws.StatusProtocolError, protocol.CodeBadFrame},
		"reserved bit":             {webFrame(webText|0x20, "[6]"), ws.StatusProtocolError, protocol.CodeBadFrame},
		"compressed, not agreed":   {webFrame(webText|webRsv1, "[6]"), ws.StatusProtocolError, protocol.CodeBadFrame},
		"ping in parts":            {webFrame(webPing&^webFin, "x"), ws.StatusProtocolError, protocol.CodeBadFrame},
		"long ping":                {webFrame(webPing, strings.Repeat("x", 126)), ws.StatusProtocolError, protocol.CodeBadFrame},
		"continues nothing":        {webFrame(webFin, "x"), ws.StatusProtocolError, protocol.CodeBadFrame},
		"a message inside another": {append(webFrame(1, "["), webFrame(webText, "[6]")...), ws.StatusProtocolError, protocol.CodeBadFrame},
		"half a status":            {webFrame(webClose, "\x03"), ws.StatusProtocolError, protocol.CodeBadFrame},
		"2^64 bytes":               {huge, ws.StatusMessageTooBig, protocol.CodeFrameTooLarge},
		"one byte too long": {webFrame(webBinary, strings.Repeat("x", protocol.MaxFrameIn+1)), ws.StatusMessageTooBig,
			protocol.CodeFrameTooLarge},
		"too long in parts": {append(webFrame(2, strings.Repeat("x", 40_000)), webFrame(0, strings.Repeat("x", 40_000))...),
			ws.StatusMessageTooBig, protocol.CodeFrameTooLarge},
		"no frame of the protocol":  {webFrame(webText, "hi"), ws.StatusInvalidFramePayloadData, protocol.CodeBadFrame},
		"text that is not UTF-8":    {webFrame(webText, "[6,\"\xff\"]"), ws.StatusInvalidFramePayloadData, protocol.CodeBadFrame},
		"two frames in one message": {webFrame(webText, "[6]\n[6]"), ws.StatusInvalidFramePayloadData, protocol.CodeBadFrame},
		"a line break in a string":  {webFrame(webText, "[6,\"a\\\"\nb\"]"), ws.StatusInvalidFramePayloadData, protocol.CodeBadFrame},
		"binary after text":         {webFrame(webBinary, body(call(1, "x"))), ws.StatusUnsupportedData, protocol.CodeBadFrame},
		"an empty message":          {webFrame(webText, ""), ws.StatusInvalidFramePayloadData, protocol.CodeBadFrame},
	} {
		t.Run(name, func(t *testing.T) {
			p := browse(t, start(t, newEcho(), nil))
			p.webHello()
			_, _ = p.Write(c.sent)
			if g := p.message(webText); !strings.HasPrefix(g, fmt.Sprintf(`[8,{"code":%q`, c.code)) {
				t.Fatalf("message = %s, want GOAWAY %s", g, c.code)
			}
			p.expectClose(c.status, string(c.code))
		})
	}
}

// The upgrade request is validated. Browsers send the page's origin, and a foreign page must not play in the visitor's name.
func TestWebRequests(t *testing.T) {
	const own, other = "Origin: http://play.example.com:8080", "Origin: https://evil.example.com"
	for name, c := range map[string]struct {
		allowed []string
		request []byte
		status  int
	}{
		"no browser":            {nil, webRequest(), 101},
		"same host, any port":   {nil, webRequest(own), 101},
		"another host":          {nil, webRequest(other), 403},
		"a file":                {nil, webRequest("Origin: null"), 403},
		"listed":                {[]string{"https://x.example", "https://evil.example.com"}, webRequest(other), 101},
		"not listed":            {[]string{"https://x.example"}, webRequest(other), 403},
		"other port and a list": {[]string{"https://x.example"}, webRequest(own), 403},
		"TLS proxy and a list":  {[]string{"https://x.example"}, webRequest("Origin: https://play.example.com:7300"), 101},
		"loopback":              {nil, webRequest("Origin: http://localhost:5173"), 403},
		"listed, no browser":    {[]string{"https://x.example"}, webRequest(), 101},
		"any":                   {[]string{"*"}, webRequest("Origin: null"), 101},
		"a proxy drops Upgrade": {nil, bytes.Replace(webRequest(), []byte("Upgrade:"), []byte("X:"), 1), 426},
		"another version":       {nil, bytes.Replace(webRequest(), []byte(": 13"), []byte(": 8"), 1), 426},
		"no HTTP":               {nil, []byte("GET me out of here\r\n\r\n"), 400},
		"no key":                {nil, bytes.Replace(webRequest(), []byte("-Key"), []byte("-Kex"), 1), 400},
		"too long":              {nil, webRequest("Cookie: " + strings.Repeat("x", maxRequest)), 431},
		"too many lines":        {nil, webRequest(slices.Repeat([]string{"A: b"}, maxHeaderLines)...), 431},
		"an offer out of reach": {nil, webRequest("Sec-WebSocket-Extensions: permessage-deflate; server_max_window_bits=99, x-other"), 101},
	} {
		t.Run(name, func(t *testing.T) {
			p := dial(t, start(t, newEcho(), func(o *Options) { o.WebOrigins = c.allowed }))
			for b := c.request; len(b) > 0; b = b[min(len(b), 61):] {
				p.send(b[:min(len(b), 61)])
			}

			r, err := http.ReadResponse(p.r, nil)
			if err != nil || r.StatusCode != c.status {
				t.Fatalf("response = %+v, %v, want status %d", r, err, c.status)
			}
			if c.status == 101 {
				p.webHello()
				return
			}
			if text, err := io.ReadAll(r.Body); len(text) < 10 || err != nil {
				t.Fatalf("body = %q, %v, want an explanation", text, err)
			}
			p.expectEnd()
		})
	}
}

// TestWebGoaway: the addresses in GOAWAY have a form that a browser can connect to.
func TestWebGoaway(t *testing.T) {
	h := newEcho()
	s := start(t, h, func(o *Options) { o.Addrs = func() []string { return []string{"10.0.0.2:7300"} } })
	p := browse(t, s)
	p.webHello()
	h.only(t).Goaway(protocol.CodeDraining, "go", 5)

	scheme := "ws"
	if underTest != nil {
		scheme = "wss"
	}

	p.expectMessage(webText, `[8,{"code":"draining","reason":"go","retry_ms":5,"addrs":["`+scheme+`://10.0.0.2:7300"]}]`)
	p.expectClose(ws.StatusGoingAway, "draining")
}

func TestOrigin_WildcardMatchesOnlySubdomains(t *testing.T) {
	s := &Server{opt: Options{WebOrigins: []string{"https://*.Example.com"}}}
	for origin, want := range map[string]bool{
		"https://play.example.com":              true,
		"https://a.b.example.com":               true,
		"https://example.com":                   false,
		"https://evilexample.com":               false,
		"http://play.example.com":               false,
		"https://play.example.com:8443":         false,
		"https://play.example.com.evil.example": false,
		"https://evil.example/.example.com":     false,
	} {
		if got := s.acceptsOrigin(origin, "node", false); got != want {
			t.Errorf("acceptsOrigin(%q) = %v, want %v", origin, got, want)
		}
	}
}

func TestOrigin_LoopbackInDevelopment(t *testing.T) {
	s := &Server{opt: Options{LoopbackOrigins: true}}
	for origin, want := range map[string]bool{
		"http://localhost:5173": true, "https://app.localhost": true, "http://127.0.0.2:3000": true, "http://[::1]:3000": true,
		"http://localhost.example.com": false, "http://127.0.0.1.example.com": false, "http://localhost@example.com": false,
		"http://notlocalhost": false, "http://192.168.0.2": false, "null": false,
	} {
		if got := s.acceptsOrigin(origin, "node", false); got != want {
			t.Errorf("acceptsOrigin(%q) = %v, want %v", origin, got, want)
		}
	}
}

func TestOrigin_ListAddsOnlyToOwnPages(t *testing.T) {
	s := &Server{opt: Options{WebOrigins: []string{"https://x.example"}}}
	if !s.acceptsOrigin("http://node:7300", "node:7300", false) {
		t.Error("the own page of a node without TLS is rejected")
	}
	for _, host := range []string{"node", "Node:443"} {
		for origin, want := range map[string]bool{"https://node": true, "http://node": false, "https://node:8443": false} {
			if got := s.acceptsOrigin(origin, host, true); got != want {
				t.Errorf("acceptsOrigin(%q, %q) = %v, want %v", origin, host, got, want)
			}
		}
	}
}
