// Package wsclient is a WebSocket client for package client and the load tool.
package wsclient

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"

	"github.com/gobwas/ws"

	"gamed/internal/wire"
	"gamed/protocol"
)

// webSocket is a WebSocket that reads and writes like a TCP connection with gamed's binary protocol: Read puts a length prefix before each
// message, and Write removes it. The library's readers cannot go on after a timeout in the middle of a frame, and the client finds a silent
// server by such timeouts.
type webSocket struct {
	net.Conn
	input   []byte // read from the socket, and not yet a whole WebSocket frame
	message []byte // the fragments of a message whose last fragment has not come
	ready   bytes.Buffer
}

// readSize is the least room for one read from the socket, in bytes.
const readSize = 2 << 10

// Upgrade makes a WebSocket of conn. After an error conn is closed.
func Upgrade(ctx context.Context, conn net.Conn, u *url.URL) (net.Conn, error) {
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	buffered, _, err := ws.Dialer{}.Upgrade(conn, u)
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("open a WebSocket: %w", errors.Join(ctx.Err(), err))
	}

	w := &webSocket{Conn: conn}
	if buffered != nil {
		w.input, _ = buffered.Peek(buffered.Buffered())
	}
	return w, nil
}

// Write sends whole frames, each as one message. It drops a frame that is truncated.
func (w *webSocket) Write(frames []byte) (int, error) {
	var out bytes.Buffer
	for rest := frames; len(rest) >= wire.LengthSize; {
		end := wire.LengthSize + int(binary.BigEndian.Uint32(rest))
		if end > len(rest) {
			break
		}
		_ = ws.WriteFrame(&out, ws.MaskFrame(ws.NewBinaryFrame(rest[wire.LengthSize:end]))) // a bytes.Buffer does not fail
		rest = rest[end:]
	}

	if _, err := w.Conn.Write(out.Bytes()); err != nil {
		return 0, err
	}
	return len(frames), nil
}

func (w *webSocket) Read(b []byte) (int, error) {
	for w.ready.Len() == 0 {
		hasFrame, err := w.consumeFrame()
		if err != nil {
			return 0, err
		}
		if hasFrame {
			continue
		}
		w.input = slices.Grow(w.input, readSize)
		n, err := w.Conn.Read(w.input[len(w.input):cap(w.input)])
		w.input = w.input[:len(w.input)+n]
		if n == 0 {
			return 0, err
		}
	}
	return w.ready.Read(b)
}

// consumeFrame handles the first frame of the input. It returns false if that is not complete.
func (w *webSocket) consumeFrame() (hasFrame bool, err error) {
	r := bytes.NewReader(w.input)
	head, err := ws.ReadHeader(r)
	switch {
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return false, nil
	case err != nil || head.Masked || head.Rsv != 0:
		return false, errors.New("invalid WebSocket frame from the server")
	case head.Length > int64(protocol.MaxFrameOut-len(w.message)):
		return false, fmt.Errorf("a WebSocket frame of %d bytes makes the message from the server too large", head.Length)
	case head.Length > int64(r.Len()):
		return false, nil
	}

	rest := w.input[len(w.input)-r.Len():]
	payload := rest[:head.Length]
	w.input = rest[head.Length:]

	switch head.OpCode {
	case ws.OpClose:
		return false, io.EOF
	case ws.OpPing:
		_, err = w.Conn.Write(ws.MustCompileFrame(ws.MaskFrame(ws.NewPongFrame(payload))))
	case ws.OpPong:
	default:
		w.message = append(w.message, payload...)
		if head.Fin {
			w.ready.Write(binary.BigEndian.AppendUint32(nil, uint32(len(w.message))))
			w.ready.Write(w.message)
			w.message = nil
		}
	}
	return true, err
}
