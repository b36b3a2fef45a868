package listener

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"gamed/internal/wait"
)

// tlsLayer encrypts and decrypts the bytes of a connection. crypto/tls expects a connection that blocks, but the owner must never block.
// So crypto/tls gets a connection in memory: the owner puts in what it has read and takes out what must be written. Only the handshake
// blocks. It has a goroutine of its own, from the client's first complete message until it ends.
type tlsLayer struct {
	conn *tls.Conn // nil during the handshake
	up   bool      // the handshake has succeeded; used by the owner, which sets it with Conn.mu held
	slim bool      // the handshake's buffers have been freed; used by the owner alone

	mu    sync.Mutex    // guards out, and the fields below until up
	out   []byte        // encrypted bytes to write; reading adds to them too (key updates)
	in    []byte        // bytes read and not decrypted yet; used by the owner alone once up is set
	more  chan struct{} // wakes the handshake; nil before it starts
	busy  bool          // the handshake works on input; the owner reads no more until it asks for more or ends
	over  bool          // the handshake has ended
	err   error         // why the handshake failed
	quits bool          // the handshake must end

	// crypto/tls gets the input record by record, so that records without data can be counted. Guarded like in.
	left  int  // bytes that are missing of the present record
	whole bool // crypto/tls has a whole record; it gets no more until open continues
	idle  int  // number of records without data
}

// playerCiphers are the cipher suites of TLS 1.2 that have forward secrecy and AEAD. Unity and Mono have no TLS 1.3.
var playerCiphers = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// Limits for handshakes.
const (
	maxClientHello = 6 << 10 // longest first message, in bytes; those of browsers have about 2,000
	maxHandshakes  = 512     // handshakes that wait for the client's answer; one more ends the oldest
)

const (
	recordHead = 5
	sealCost   = 64 // a TLS record adds 22 bytes, and the first records are short
	// for one connection: an honest client changes its keys only every 2²⁴ records, and each change costs as much as a hundred calls
	maxIdleRecords = 256
)

// handshakes limits two things: how many handshakes wait for their clients, and how many compute at the same time. Half of the processors
// may compute handshakes.
type handshakes struct {
	turn chan struct{}

	mu      sync.Mutex // guards running
	running []*Conn    // the oldest first
}

// add notes a handshake. If there are too many then, it returns the oldest one, which must be ended.
func (h *handshakes) add(c *Conn) (oldest *Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running = append(h.running, c)
	if len(h.running) > maxHandshakes {
		oldest = h.running[0]
		h.running = h.running[1:]
	}
	return oldest
}

func (h *handshakes) remove(c *Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running = slices.DeleteFunc(h.running, func(other *Conn) bool { return other == c })
}

func (h *handshakes) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.running)
}

// handshake does the TLS handshake, on a goroutine of its own.
func (c *Conn) handshake(l *tlsLayer) {
	h := &c.srv.shakes
	if oldest := h.add(c); oldest != nil {
		oldest.finishWith(ending{reason: ReasonCrowded})
	}

	w := &handshaker{client: c, tlsLayer: l}
	w.take()
	conn := tls.Server(w, c.srv.opt.TLS)
	err := conn.Handshake()
	w.give()
	h.remove(c)

	if errors.Is(err, errStopped) { // a client that does not trust the certificate often just closes the socket
		err = errUnfinished
	}
	if err != nil { // many clients tell their users nothing but "failed"
		c.srv.rare.Warn("tls handshake", "a player's TLS handshake failed. The client needs TLS 1.2 with ECDHE and an AEAD cipher, or TLS 1.3, "+
			"and must trust the certificate", "addr", c.RemoteAddr().String(), "err", err)
	}

	w.client = nil
	l.mu.Lock()
	l.conn = conn
	l.err = err
	l.busy = false
	l.over = true
	l.mu.Unlock()
	c.nudge()
}

// wholeRecord reports whether b begins with a complete TLS record. It is also true for bytes that are no TLS: crypto/tls then sends the
// client an alert.
func wholeRecord(b []byte) bool {
	if len(b) < recordHead {
		return false
	}
	n := recordLen(b)
	return len(b) >= recordHead+n || b[1] != 3 || n > maxClientHello
}

func recordLen(b []byte) int { return int(binary.BigEndian.Uint16(b[recordHead-2:])) }

// next copies at most the rest of one record to b.
func (l *tlsLayer) next(b []byte) int {
	if l.left == 0 {
		if len(l.in) < recordHead {
			return 0
		}
		l.left = recordHead + recordLen(l.in)
	}

	n := copy(b[:min(len(b), l.left)], l.in)
	l.left -= n
	l.in = l.in[n:]
	if len(l.in) == 0 {
		l.in = nil
	}
	return n
}

// shake gives input to the handshake. It starts the handshake with the first complete record, and notices its end. After an error,
// nothing more is read.
func (c *Conn) shake(b []byte) error {
	l := c.tls
	l.mu.Lock()
	l.in = append(l.in, b...)
	over := l.over
	err := l.err

	switch {
	case over:
	case l.more != nil:
		l.busy = true
		wait.Offer(l.more)
	case wholeRecord(l.in):
		l.busy = true
		l.more = make(chan struct{}, 1)
		c.srv.running.Go(func() { c.handshake(l) })
	}
	l.mu.Unlock()

	switch {
	case err != nil:
		c.finishWith(ending{reason: ReasonTLS})
		return err
	case over:
		c.mu.Lock()
		l.up = true
		c.mu.Unlock()
	}
	return nil
}

var (
	errUnfinished  = errors.New("the connection ended before the handshake did")
	errIdleRecords = errors.New("too many TLS records without data")
)

// shaking reports whether the handshake works on its input, and whether it has ended without the owner having noticed. Only the owner
// calls it.
//
// A client of TLS 1.3 sends its data, and may close, right after its last handshake message. All that stays in the kernel while the
// handshake is busy. So the input that waits here is at most one read and one record.
func (c *Conn) shaking() (isBusy, isOver bool) {
	l := c.tls
	if l == nil || l.up {
		return false, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.busy, l.over
}

// quit ends a handshake that may still be running.
func (l *tlsLayer) quit() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.quits = true
	wait.Offer(l.more)
}

// open decrypts the bytes of one read and handles them as input. After an error nothing more is read; errStopped means that the input
// asked for it.
func (c *Conn) open(b []byte) error {
	l := c.tls
	switch {
	case !l.up:
		if err := c.shake(b); err != nil || !l.up {
			return err
		}
	case len(l.in) == 0:
		l.in = b
	default:
		l.in = append(l.in, b...)
	}

	buf := readBuffers.Get().(*[readBuffer]byte)
	defer readBuffers.Put(buf)
	for {
		l.whole = false
		c.strained(1)
		n, err := l.conn.Read(buf[:])
		if n > 0 && !c.input(buf[:n]) {
			return errStopped
		}

		switch {
		case err == nil:
		case errors.Is(err, errNoInput) && l.whole:
			l.idle++
			if l.idle > maxIdleRecords {
				c.finishWith(ending{reason: ReasonTLS})
				return errIdleRecords
			}

		case errors.Is(err, errNoInput):
			l.in = bytes.Clone(l.in) // the caller reuses b
			slim(l.conn, !l.slim)
			l.slim = true
			return nil

		case errors.Is(err, io.EOF):
			return io.EOF
		default:
			c.finishWith(ending{reason: ReasonTLS})
			return fmt.Errorf("read TLS: %w", err)
		}
	}
}

// seal appends b, encrypted, to dst. Conn.mu is held.
func (l *tlsLayer) seal(dst, b []byte) ([]byte, error) {
	l.mu.Lock()
	l.out = append(slices.Grow(dst, len(l.out)+len(b)+len(b)/sealCost+sealCost), l.out...)
	l.mu.Unlock()
	_, err := l.conn.Write(b)
	return l.take(), err
}

// bye returns the bytes that end the TLS stream. Conn.mu is held.
func (l *tlsLayer) bye() []byte {
	_ = l.conn.CloseWrite()
	return l.take()
}

func (l *tlsLayer) take() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.out
	l.out = nil
	return b
}

// errNoInput tells crypto/tls that there is nothing to read now. It is a temporary error, so crypto/tls may try again.
var errNoInput = os.ErrDeadlineExceeded

// handshaker is the connection that crypto/tls sees. During the handshake, Read waits for the owner and Write writes to the socket. Later
// both use memory only.
type handshaker struct {
	*tlsLayer
	client *Conn // nil after the handshake
	turns  bool  // this handshake may compute now
}

// take waits until this handshake may compute. give ends its turn, so that another one can.
func (w *handshaker) take() {
	w.client.srv.shakes.turn <- struct{}{}
	w.turns = true
}

func (w *handshaker) give() {
	if w.turns {
		w.turns = false
		<-w.client.srv.shakes.turn
	}
}

func (w *handshaker) Read(b []byte) (int, error) {
	if w.client == nil {
		if w.whole {
			return 0, errNoInput
		}
		n := w.next(b)
		w.whole = n > 0 && w.left == 0
		if n == 0 {
			return 0, errNoInput
		}
		return n, nil
	}

	for {
		w.mu.Lock()
		n := w.next(b)
		w.busy = n > 0
		quits := w.quits
		w.mu.Unlock()
		switch {
		case quits:
			return 0, errStopped
		case n > 0:
			return n, nil
		}
		w.give() // do not hold the turn while waiting for the client; little is left to compute after its answer
		w.client.nudge()
		<-w.more
	}
}

func (w *handshaker) Write(b []byte) (int, error) {
	if w.client == nil {
		w.mu.Lock()
		w.out = append(w.out, b...)
		w.mu.Unlock()
		return len(b), nil
	}

	w.client.mu.Lock()
	defer w.client.mu.Unlock()

	if w.client.ending() {
		return 0, errStopped
	}

	w.client.writeRaw(b)
	return len(b), nil
}

func (w *handshaker) Close() error                     { return nil }
func (w *handshaker) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (w *handshaker) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (w *handshaker) SetDeadline(time.Time) error      { return nil }
func (w *handshaker) SetReadDeadline(time.Time) error  { return nil }
func (w *handshaker) SetWriteDeadline(time.Time) error { return nil }
