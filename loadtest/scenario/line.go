package scenario

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"gamed/client"
	"gamed/loadtest/check"
	"gamed/protocol"
)

// ending is a way in which the test ends a connection.
type ending int32

const (
	endClosed   ending = 1 + iota // closed normally, as if the client had done it
	endReset                      // closed with a reset
	endInCall                     // closed in the middle of the next frame that the client sends
	endInAnswer                   // reset in the middle of the next answer that the client gets
	endingsEnd
)

// line dials the connections of one player and can break them. The client does not know that the test did it.
type line struct {
	crowd *crowd
	ended [endingsEnd]atomic.Int64 // connections ended by the test, by ending

	mu    sync.Mutex // guards the fields below
	conn  *breakable // the newest connection; nil: the test has ended it
	since time.Time  // when the first attempt after the last WELCOME began; zero: there was none
}

// dial is the Dialer of the player's client.
func (l *line) dial(ctx context.Context, addr string) (net.Conn, error) {
	l.mu.Lock()
	if l.since.IsZero() {
		l.since = time.Now()
	}
	l.mu.Unlock()

	conn, err := l.crowd.open(ctx, addr)
	if err != nil {
		return nil, err
	}

	gone := l.crowd.meter.Connected()
	b := &breakable{Conn: conn, line: l, close: sync.OnceValue(func() error { gone(); return conn.Close() })}
	l.mu.Lock()
	l.conn = b
	l.mu.Unlock()
	return b, nil
}

// arrived is called for a WELCOME. It returns the connection for the player's record.
func (l *line) arrived(w client.Connected) check.Connection {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	took := now.Sub(cmp.Or(l.since, now)) // since is zero if the call for the WELCOME before came after this connection had begun
	l.since = time.Time{}
	l.crowd.meter.Welcomed(took, w.Resumed)
	return check.Connection{At: now, Node: w.Node, Resumed: w.Resumed, Missed: w.Missed, Took: took}
}

// end ends the newest connection: at once, or in the middle of the next frame.
func (l *line) end(how ending) {
	l.mu.Lock()
	b := l.conn
	l.conn = nil
	l.mu.Unlock()

	if b == nil {
		return
	}

	b.how.Store(int32(how))
	if how == endClosed || how == endReset {
		b.breakOff(how)
	}
}

// breakable is a connection with binary frames that the test can end in the middle of a frame.
type breakable struct {
	net.Conn
	line  *line
	close func() error // returns when the connection is closed, also if another goroutine closes it
	how   atomic.Int32 // how the connection must end; 0: nothing to do

	// Position in the server's frames. Only the reader uses these fields.
	header int    // number of bytes of the length that are read
	length uint32 // the length, as far as it is read
	rest   uint32 // bytes of the body still to come
}

// breakOff ends the connection if this ending was asked for. It does so only once.
func (b *breakable) breakOff(how ending) bool {
	if !b.how.CompareAndSwap(int32(how), 0) {
		return false
	}
	if tcp, ok := b.Conn.(interface{ SetLinger(int) error }); ok && (how == endReset || how == endInAnswer) {
		_ = tcp.SetLinger(0) // can fail only when the connection has ended
	}
	_ = b.close() // as above
	b.line.ended[how].Add(1)
	return true
}

func (b *breakable) Close() error { return b.close() }

// Write drops the last bytes of a frame when the connection must end in a call.
func (b *breakable) Write(p []byte) (int, error) {
	if ending(b.how.Load()) != endInCall || len(p) <= protocol.LengthSize {
		return b.Conn.Write(p)
	}
	n, err := b.Conn.Write(p[:len(p)-1-rand.IntN(protocol.LengthSize)])
	b.breakOff(endInCall)
	if err == nil {
		err = net.ErrClosed
	}
	return n, err
}

// Read returns only a part of an answer when the connection must end in an answer.
func (b *breakable) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	for i := 0; i < n; {
		if b.header < protocol.LengthSize {
			b.length = b.length<<8 | uint32(p[i])
			b.rest = b.length
			b.header++
			i++
			continue
		}

		have := min(b.rest, uint32(n-i))
		if b.rest == b.length && have > 2 && protocol.Kind(p[i+1]) == protocol.KindReply && b.breakOff(endInAnswer) {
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
