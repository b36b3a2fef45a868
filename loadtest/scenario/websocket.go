package scenario

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"time"

	"github.com/gobwas/ws"

	"gamed/protocol"
)

// webSocket carries the client's binary frames in WebSocket messages. The client writes and reads frames with their length, as over TCP.
// In a message the length is left out, so this type removes and adds it.
type webSocket struct {
	net.Conn
	raw     []byte // bytes from the server that are not a complete part of a message yet
	message []byte // begin of a message that comes in several parts
	frame   []byte // rest of a frame that the client has not read yet
	out     []byte // begin of a frame that the client has not written completely
}

// upgrade begins a WebSocket connection.
func upgrade(ctx context.Context, conn net.Conn, addr string) (net.Conn, error) {
	if deadline, ok := ctx.Deadline(); ok {
		_ = conn.SetDeadline(deadline) // the handshake does not watch ctx
	}
	early, _, err := ws.Dialer{}.Upgrade(conn, &url.URL{Scheme: "ws", Host: addr, Path: "/"})
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("upgrade to WebSocket: %w", err)
	}
	_ = conn.SetDeadline(time.Time{})
	w := &webSocket{Conn: conn}
	if early != nil { // the server has sent something right after the handshake
		w.raw = make([]byte, early.Buffered())
		_, _ = io.ReadFull(early, w.raw) // cannot fail: the bytes are in the buffer
	}
	return w, nil
}

// Read returns the next bytes of the server's frames. After a timeout it can be called again: what has arrived is kept.
func (w *webSocket) Read(p []byte) (int, error) {
	for len(w.frame) == 0 {
		more, err := w.part()
		if err != nil {
			return 0, err
		}
		if !more {
			continue
		}
		buf := make([]byte, 2<<10)
		n, err := w.Conn.Read(buf)
		if w.raw = append(w.raw, buf[:n]...); n == 0 && err != nil {
			return 0, err
		}
	}
	n := copy(p, w.frame)
	w.frame = w.frame[n:]
	return n, nil
}

// part handles one part of a message. It reports whether it needs more bytes for that.
func (w *webSocket) part() (more bool, err error) {
	in := bytes.NewReader(w.raw)
	h, err := ws.ReadHeader(in)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || err == nil && h.Length > int64(in.Len()) &&
		h.Length <= protocol.MaxFrameOut {
		return true, nil
	}
	if err != nil || h.Length > protocol.MaxFrameOut {
		return false, fmt.Errorf("message of %d bytes: %w", h.Length, cmp.Or(err, errors.New("too long")))
	}
	begin := len(w.raw) - in.Len()
	body := w.raw[begin : begin+int(h.Length)]
	if w.raw = w.raw[begin+int(h.Length):]; len(w.raw) == 0 {
		w.raw = nil // idle connections keep no buffer
	}
	switch h.OpCode {
	case ws.OpClose:
		return false, io.EOF
	case ws.OpPing:
		_, err := w.Conn.Write(ws.MustCompileFrame(ws.MaskFrame(ws.NewPongFrame(body))))
		return false, err
	case ws.OpPong:
		return false, nil
	case ws.OpContinuation, ws.OpText, ws.OpBinary:
	}
	if w.message = append(w.message, body...); h.Fin && len(w.message) > 0 {
		w.frame = append(binary.BigEndian.AppendUint32(nil, uint32(len(w.message))), w.message...)
		w.message = nil
	}
	return false, nil
}

// Write sends each complete frame as a message of its own, all in one write.
func (w *webSocket) Write(p []byte) (int, error) {
	w.out = append(w.out, p...)
	var batch []byte
	for len(w.out) >= protocol.LengthSize {
		end := protocol.LengthSize + int(binary.BigEndian.Uint32(w.out))
		if len(w.out) < end {
			break
		}
		batch = append(batch, ws.MustCompileFrame(ws.MaskFrame(ws.NewBinaryFrame(w.out[protocol.LengthSize:end])))...)
		w.out = w.out[end:]
	}
	if len(w.out) == 0 {
		w.out = nil
	}
	if len(batch) > 0 {
		if _, err := w.Conn.Write(batch); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}
