//go:build integration

package conformance

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"

	"gamed/internal/wire"
	"gamed/protocol"
)

// Kinds of frames that the server handles outside the transcripts.
const (
	kindHello = "1"
	kindCall  = "3"
	kindPing  = "6"
)

// serverAhead is how far the server's clock is ahead of the machine's. So a test can see whether a client uses the server's time.
const serverAhead = time.Hour

const (
	slowRenewal   = 2100 * time.Millisecond // TCP, TLS and a request over a round trip of 700 ms
	slowHandshake = 3600 * time.Millisecond // TCP, TLS and WebSocket over a round trip of 1.2 s
)

// conn is one connection of a client, in any dialect. Inside the suite all frames are JSON values.
type conn struct {
	raw     net.Conn
	address string // "A" or "B": the address that the client connected to
	reader  *bufio.Reader
	dialect byte // the first byte: 0 msgpack, '[' JSON lines, 'G' WebSocket
	isText  bool // JSON, not msgpack; on a WebSocket the first message decides

	frames chan []any    // frames from the client; closed with the connection
	hung   atomic.Bool   // a hung server reads, but never replies
	pings  atomic.Int64  // how many the client has sent
	lost   atomic.Uint64 // calls up to this ref belong to a lost session

	writing sync.Mutex // the script and the automatic replies both write
}

type duplex struct {
	io.Reader
	io.Writer
}

// serve reads a new connection until it closes. It handles guest token requests itself, and sends any other connection to conns.
func (s *Server) serve(raw net.Conn, address string) {
	c := &conn{raw: raw, address: address, reader: bufio.NewReader(raw), frames: make(chan []any, 1024)}
	defer close(c.frames)
	defer raw.Close()

	first, err := c.reader.Peek(1)
	if err != nil {
		return
	}

	c.dialect = first[0]
	c.isText = first[0] == '['
	if c.dialect == 'P' || c.dialect == 'O' { // POST or OPTIONS
		s.admitGuest(c)
		return
	}

	s.conns <- c
	if c.dialect == 'G' && s.isSlow.Load() {
		time.Sleep(slowHandshake)
	}
	_ = c.read()
}

// admitGuest responds to POST /guest with the tokens "guest 1", "guest 2" and so on. It renews a token by adding "-renewed".
// If the token ends in ".flaky", the first request fails. If it ends in ".slow", the response takes slowRenewal. If it ends in ".hangs",
// there is no response, and from then on a WebSocket takes slowHandshake to open.
func (s *Server) admitGuest(c *conn) {
	r, err := http.ReadRequest(c.reader)
	if err != nil || r.URL.Path != "/guest" {
		return
	}
	if r.Method == http.MethodOptions { // a browser's CORS preflight, before it sends a token
		_, _ = fmt.Fprint(c.raw, "HTTP/1.1 204 No Content\r\nConnection: close\r\nAccess-Control-Allow-Origin: *\r\n"+
			"Access-Control-Allow-Headers: authorization\r\n\r\n")
		return
	}

	number := s.guests.Add(1)
	if number == 1 && strings.HasSuffix(r.Header.Get("Authorization"), ".flaky") {
		_, _ = fmt.Fprint(c.raw, "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nAccess-Control-Allow-Origin: *\r\n\r\nstore is down")
		return
	}
	if strings.HasSuffix(r.Header.Get("Authorization"), ".slow") {
		time.Sleep(slowRenewal)
	}
	if strings.HasSuffix(r.Header.Get("Authorization"), ".hangs") {
		s.isSlow.Store(true)
		_ = c.raw.SetReadDeadline(time.Now().Add(stepTimeout))
		_, _ = io.Copy(io.Discard, c.reader) // until the client gives up
		return
	}

	body := fmt.Sprintf(`{"player":"ann","token":"guest %d"}`, number)
	if old, isRenewal := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); isRenewal {
		body = fmt.Sprintf(`{"player":"ann","token":"%s-renewed"}`, old)
	}
	_, _ = fmt.Fprintf(c.raw, "HTTP/1.1 200 OK\r\nConnection: close\r\nAccess-Control-Allow-Origin: *\r\nContent-Length: %d\r\n\r\n%s",
		len(body), body)
}

// read reads frames until the connection closes.
func (c *conn) read() error {
	if c.dialect == 'G' {
		if _, err := (ws.Upgrader{}).Upgrade(duplex{c.reader, c.raw}); err != nil {
			return err
		}
	}

	for {
		text, err := c.next()
		if err != nil {
			return err
		}
		v, err := decode(text)
		frame, ok := v.([]any)
		if err != nil || !ok || len(frame) == 0 {
			frame = []any{"no frame: " + string(text)} // matches no pattern, so the play fails and shows the text
		}
		if done, err := c.automatic(frame); err != nil {
			return err
		} else if !done {
			c.frames <- frame
		}
	}
}

// next returns the next frame as JSON text.
func (c *conn) next() ([]byte, error) {
	switch c.dialect {
	case 'G':
		message, op, err := wsutil.ReadClientData(duplex{c.reader, c.raw})
		if err != nil {
			return nil, err
		}
		if op == ws.OpBinary {
			return fromMsgpack(message)
		}
		if !c.isText {
			c.isText = true // only once: the play reads it later
		}
		return message, nil
	case '[':
		return c.reader.ReadBytes('\n')
	case 0:
		var head [wire.LengthSize]byte
		if _, err := io.ReadFull(c.reader, head[:]); err != nil {
			return nil, err
		}
		n := binary.BigEndian.Uint32(head[:])
		if n > protocol.MaxFrameIn {
			return nil, fmt.Errorf("frame of %d bytes", n)
		}
		body := make([]byte, n)
		if _, err := io.ReadFull(c.reader, body); err != nil {
			return nil, err
		}
		return fromMsgpack(body)
	}
	return nil, fmt.Errorf("no dialect begins with %q", c.dialect)
}

func fromMsgpack(body []byte) ([]byte, error) {
	if err := wire.CheckFrame(body); err != nil {
		return nil, err
	}
	return wire.AppendJSON(nil, body)
}

// automatic replies to frames that transcripts do not mention: PING, and calls of a lost session.
func (c *conn) automatic(frame []any) (done bool, err error) {
	if c.hung.Load() {
		return false, nil
	}

	switch kind := fmt.Sprint(frame[0]); {
	case kind == kindPing && len(frame) > 1:
		c.pings.Add(1)
		return true, c.send([]any{7, frame[1], time.Now().Add(serverAhead).UnixMilli()})
	case kind == kindCall && len(frame) > 1:
		ref, ok := frame[1].(json.Number)
		if !ok {
			return false, nil
		}
		if n, err := ref.Int64(); err == nil && n > 0 && uint64(n) <= c.lost.Load() {
			return true, c.send([]any{4, ref, "session_lost", map[string]any{"message": "the session of this call is gone"}})
		}
	}
	return false, nil
}

func (c *conn) send(frame any) error {
	b, err := c.encode(frame)
	if err != nil {
		return err
	}
	return c.write(b)
}

func (c *conn) write(b []byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	_, err := c.raw.Write(b)
	return err
}

// encode returns the frame in the client's dialect.
func (c *conn) encode(frame any) ([]byte, error) {
	text := []byte(encode(frame))
	switch {
	case c.isText && c.dialect == 'G':
		return ws.CompileFrame(ws.NewTextFrame(text))
	case c.isText:
		return append(text, '\n'), nil
	}

	body, err := wire.AppendFromJSON(make([]byte, wire.LengthSize), text)
	if err != nil {
		return nil, err
	}
	if c.dialect == 'G' {
		return ws.CompileFrame(ws.NewBinaryFrame(body[wire.LengthSize:]))
	}

	binary.BigEndian.PutUint32(body, uint32(len(body)-wire.LengthSize))
	return body, nil
}

// cut closes the connection as a killed process does: with a reset and without a GOAWAY.
func (c *conn) cut() {
	if tcp, ok := c.raw.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	c.raw.Close()
}

var errEnded = errors.New("the client closed the connection")
