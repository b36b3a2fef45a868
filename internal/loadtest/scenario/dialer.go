package scenario

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"

	"gamed/internal/wire"
)

// disconnectMode is a way in which the test ends a connection.
type disconnectMode int32

const (
	disconnectClose    disconnectMode = 1 + iota // closed normally, as if the client had done it
	disconnectReset                              // closed with a reset
	disconnectInCall                             // closed in the middle of the next frame that the client sends
	disconnectInAnswer                           // reset in the middle of the next reply that the client gets
	disconnectModeCount
)

// playerDialer dials the connections of one player and can break them. The client does not know that the test did it.
type playerDialer struct {
	connect     func(ctx context.Context, addr string) (net.Conn, error)
	disconnects [disconnectModeCount]atomic.Int64 // connections ended by the test, by mode

	mu   sync.Mutex     // guards conn
	conn *breakableConn // the newest connection; nil: the test has ended it
}

// dial is the Dialer of the player's client.
func (d *playerDialer) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := d.connect(ctx, addr)
	if err != nil {
		return nil, err
	}

	b := &breakableConn{Conn: conn, dialer: d, close: sync.OnceValue(conn.Close)}
	d.mu.Lock()
	d.conn = b
	d.mu.Unlock()
	return b, nil
}

// breakConnection ends the newest connection: at once, or in the middle of the next frame.
func (d *playerDialer) breakConnection(mode disconnectMode) {
	d.mu.Lock()
	b := d.conn
	d.conn = nil
	d.mu.Unlock()

	if b == nil {
		return
	}

	b.pendingMode.Store(int32(mode))
	if mode == disconnectClose || mode == disconnectReset {
		b.breakIfRequested(mode)
	}
}

// breakableConn is a connection with binary frames that the test can end in the middle of a frame.
type breakableConn struct {
	net.Conn
	dialer      *playerDialer
	close       func() error // returns when the connection is closed, also if another goroutine closes it
	pendingMode atomic.Int32 // how the connection must end; 0: nothing to do

	// Position in the server's frames. Only the reader uses these fields.
	header int    // number of bytes of the length that are read
	length uint32 // the length, as far as it is read
	rest   uint32 // bytes of the body still to come
}

// breakIfRequested ends the connection if this mode was requested. It does so only once.
func (b *breakableConn) breakIfRequested(mode disconnectMode) (didBreak bool) {
	if !b.pendingMode.CompareAndSwap(int32(mode), 0) {
		return false
	}
	if tcp, ok := b.Conn.(interface{ SetLinger(int) error }); ok && (mode == disconnectReset || mode == disconnectInAnswer) {
		_ = tcp.SetLinger(0) // can fail only when the connection has ended
	}
	_ = b.close() // as above
	b.dialer.disconnects[mode].Add(1)
	return true
}

func (b *breakableConn) Close() error { return b.close() }

// Write drops the last bytes of a frame when the connection must end in a call.
func (b *breakableConn) Write(p []byte) (int, error) {
	if disconnectMode(b.pendingMode.Load()) != disconnectInCall || len(p) <= wire.LengthSize {
		return b.Conn.Write(p)
	}
	n, err := b.Conn.Write(p[:len(p)-1-rand.IntN(wire.LengthSize)])
	b.breakIfRequested(disconnectInCall)
	if err == nil {
		err = net.ErrClosed
	}
	return n, err
}

// Read returns only a part of a reply when the connection must end in a reply.
func (b *breakableConn) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	for i := 0; i < n; {
		if b.header < wire.LengthSize {
			b.length = b.length<<8 | uint32(p[i])
			b.rest = b.length
			b.header++
			i++
			continue
		}

		have := min(b.rest, uint32(n-i))
		if b.rest == b.length && have > 2 && wire.Kind(p[i+1]) == wire.KindReply && b.breakIfRequested(disconnectInAnswer) {
			return i + 2 + rand.IntN(int(have)-2), nil
		}

		i += int(have)
		b.rest -= have
		if b.rest == 0 {
			b.header = 0
			b.length = 0
		}
	}
	return n, err
}
