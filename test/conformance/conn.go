package conformance

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"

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

// conn is one connection of a client, in any dialect. Inside the suite all frames are JSON values.
type conn struct {
	raw     net.Conn
	address string // "A" or "B": the address that the client connected to
	reader  *bufio.Reader
	dialect byte // the first byte: 0 msgpack, '[' JSON lines, 'G' WebSocket with JSON text

	frames chan []any    // frames of the client; closed when the connection ends
	hung   atomic.Bool   // a hung server reads, but answers nothing
	lost   atomic.Uint64 // calls up to this ref belong to a lost session

	writing sync.Mutex // the script and the automatic answers both write
}

type duplex struct {
	io.Reader
	io.Writer
}

func newConn(raw net.Conn, address string) *conn {
	c := &conn{raw: raw, address: address, reader: bufio.NewReader(raw), frames: make(chan []any, 1024)}
	go func() {
		defer close(c.frames)
		defer raw.Close()
		if first, err := c.reader.Peek(1); err == nil {
			c.dialect = first[0]
			_ = c.read()
		}
	}()
	return c
}

// read reads frames until the connection ends.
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
		return wsutil.ReadClientText(duplex{c.reader, c.raw})
	case '[':
		return c.reader.ReadBytes('\n')
	case 0:
		var head [protocol.LengthSize]byte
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
		if err := protocol.CheckFrame(body); err != nil {
			return nil, err
		}
		return protocol.AppendJSON(nil, body)
	}
	return nil, fmt.Errorf("no dialect begins with %q", c.dialect)
}

// automatic answers frames that transcripts do not mention: PING, and calls of a lost session.
func (c *conn) automatic(frame []any) (done bool, err error) {
	if c.hung.Load() {
		return false, nil
	}
	switch kind := fmt.Sprint(frame[0]); {
	case kind == kindPing && len(frame) > 1:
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
	switch c.dialect {
	case 'G':
		return ws.CompileFrame(ws.NewTextFrame(text))
	case '[':
		return append(text, '\n'), nil
	}
	body, err := protocol.AppendFromJSON(make([]byte, protocol.LengthSize), text)
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(body, uint32(len(body)-protocol.LengthSize))
	return body, nil
}

// cut ends the connection as a killed process does: with a reset and without a GOAWAY.
func (c *conn) cut() {
	if tcp, ok := c.raw.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	c.raw.Close()
}

var errEnded = errors.New("the client closed the connection")
