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

	"gamed/internal/base/wait"
)

// tlsLayer encrypts and decrypts the bytes of a connection. crypto/tls expects a blocking connection, but the reader must never block. So
// crypto/tls gets an in-memory connection: the reader puts in what it has read and takes out what must be written. Only the handshake
// blocks. It has a goroutine of its own, from its turn in Server.handshakes until it ends.
type tlsLayer struct {
	conn            *tls.Conn // nil during the handshake
	isEstablished   bool      // the handshake has succeeded; used by the reader, which sets it with Conn.mu held
	hasFreedBuffers bool      // the handshake's buffers have been freed; used by the reader alone

	mu         sync.Mutex    // guards out, and the fields below until isEstablished is set
	out        []byte        // encrypted bytes to write; reading adds to them too (key updates)
	in         []byte        // bytes read and not decrypted yet; used by the reader alone once isEstablished is set
	inputReady chan struct{} // wakes the handshake; nil before it starts
	isBusy     bool          // the handshake is processing input; reading pauses until the handshake needs more or ends
	isDone     bool          // the handshake has ended
	err        error         // why the handshake failed
	job        *job          // lets the handshake compute; nil while it waits for the client
	isComputed bool          // ServerHello has been written, so little is left to compute
	isCanceled bool          // the handshake must end

	// crypto/tls gets the input record by record, so that records without data can be counted. These fields are guarded like the field named
	// in.
	recordBytesLeft int  // bytes remaining in the current record
	hasWholeRecord  bool // crypto/tls has a whole record; it gets no more until decryptAndHandle continues
	emptyRecords    int  // number of records without data
}

// playerCiphers are the cipher suites of TLS 1.2 that have forward secrecy and AEAD. Unity and Mono have no TLS 1.3.
var playerCiphers = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// maxClientHello is the longest first message, in bytes. Those of browsers have about 2,000.
const maxClientHello = 6 << 10

// maxHandshakeInput limits all bytes that a client sends in a handshake. crypto/tls alone would buffer a message of 256 KiB.
const maxHandshakeInput = 8 << 10

const (
	recordHeaderLen = 5
	recordOverhead  = 64 // a TLS record adds 22 bytes, and the first records are short
	// the most TLS records without data, such as key updates, on one connection. An honest client updates its keys only every 2²⁴ records, and
	// each update costs as much as a hundred calls
	maxEmptyRecords = 256
)

// closeIfHandshakeAbandoned closes a connection whose client has hung up before its TLS or WebSocket handshake.
func (c *Conn) closeIfHandshakeAbandoned() (isClosed bool) {
	if phase(c.phase.Load()) == phaseHTTP || !c.HungUp() { // an HTTP client may close its sending side and still read
		return false
	}
	c.requestClose(closeInfo{reason: ReasonPeer})
	return true
}

// finishJob lets the next handshake compute.
func (l *tlsLayer) finishJob() {
	l.mu.Lock()
	finished := l.job
	l.job = nil
	l.mu.Unlock()
	finished.finish()
}

// runTLSHandshake does the TLS handshake, on a goroutine of its own.
func (c *Conn) runTLSHandshake(l *tlsLayer) {
	defer l.finishJob()
	c.srv.clock.waitWhileLate()
	if c.closeIfHandshakeAbandoned() {
		return
	}

	w := &tlsAdapter{client: c, tlsLayer: l}
	conn := tls.Server(w, c.srv.opt.TLS)
	err := conn.Handshake()

	if errors.Is(err, errStopped) { // a client that does not trust the certificate often just closes the socket
		err = errUnfinished
	}
	if err != nil { // many clients tell their users nothing but "failed"
		c.srv.rareLog.Warn("tls handshake",
			"a player's TLS handshake failed. The client needs TLS 1.2 with ECDHE and an AEAD cipher, or TLS 1.3, "+
				"and must trust the certificate", "addr", c.RemoteAddr().String(), "err", err)
	}

	c.resumeWait()
	w.client = nil
	l.mu.Lock()
	l.conn = conn
	l.err = err
	l.isBusy = false
	l.isDone = true
	l.mu.Unlock()
	c.wakeReader()
}

// hasWholeRecord reports whether b begins with a complete TLS record. It is also true for bytes that are not TLS: crypto/tls then sends the
// client an alert.
func hasWholeRecord(b []byte) bool {
	if len(b) < recordHeaderLen {
		return false
	}
	n := recordLen(b)
	return len(b) >= recordHeaderLen+n || b[1] != 3 || n > maxClientHello
}

// isServerHello reports whether b begins with a ServerHello. A HelloRetryRequest differs only in its fixed random (RFC 8446, 4.1.3).
func isServerHello(b []byte) bool {
	const handshakeRecord, randomAt, retryRandom = 22, 11, "\xcf\x21\xad\x74\xe5\x9a\x61\x11"
	return len(b) > randomAt && b[0] == handshakeRecord && !bytes.HasPrefix(b[randomAt:], []byte(retryRandom))
}

func recordLen(b []byte) int { return int(binary.BigEndian.Uint16(b[recordHeaderLen-2:])) }

// readRecordBytes copies at most the rest of one record to dst.
func (l *tlsLayer) readRecordBytes(dst []byte) int {
	if l.recordBytesLeft == 0 {
		if len(l.in) < recordHeaderLen {
			return 0
		}
		l.recordBytesLeft = recordHeaderLen + recordLen(l.in)
	}

	n := copy(dst[:min(len(dst), l.recordBytesLeft)], l.in)
	l.recordBytesLeft -= n
	l.in = l.in[n:]
	if len(l.in) == 0 {
		l.in = nil
	}
	return n
}

// advanceTLSHandshake gives input to the handshake. It starts the handshake with the first complete record, and notices its end. After an
// error, nothing more is read.
func (c *Conn) advanceTLSHandshake(input []byte) error {
	l := c.tls
	l.mu.Lock()
	l.in = append(l.in, input...)
	isDone := l.isDone
	err := l.err

	var next *job
	switch {
	case isDone:
	case l.isComputed:
		l.isBusy = true
		wait.TrySignal(l.inputReady)
	case l.inputReady != nil: // otherwise a client could bypass the queue by splitting its ClientHello
		next = c.newJob(c.srv.handshakes, func() { wait.TrySignal(l.inputReady) })
	case hasWholeRecord(l.in):
		l.inputReady = make(chan struct{}, 1)
		next = c.newJob(c.srv.handshakes, func() { c.srv.running.Go(func() { c.runTLSHandshake(l) }) })
	}
	if next != nil {
		l.isBusy = true
		l.job = next
	}
	if l.isBusy {
		c.pauseWait()
	}
	l.mu.Unlock()

	if next != nil {
		next.submit()
	}

	switch {
	case err != nil:
		c.requestClose(closeInfo{reason: ReasonTLS})
		return err
	case isDone:
		c.mu.Lock()
		l.isEstablished = true
		c.mu.Unlock()
	}
	return nil
}

var (
	errUnfinished    = errors.New("the connection closed during the handshake")
	errLongHandshake = errors.New("the handshake is too long")
	errEmptyRecords  = errors.New("too many TLS records without data")
)

// tlsHandshakeState reports whether the handshake's goroutine is still processing input, and whether the handshake has ended without the
// connection's reader having noticed. Only the reader calls it.
//
// A client of TLS 1.3 sends its data, and may close, right after its last handshake message. All that stays in the kernel while the
// handshake is busy. So the input that waits here is at most one read and one record.
func (c *Conn) tlsHandshakeState() (isBusy, hasJustFinished bool) {
	l := c.tls
	if l == nil || l.isEstablished {
		return false, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isBusy, l.isDone
}

// cancelHandshake aborts a handshake that may still be running.
func (l *tlsLayer) cancelHandshake() {
	l.finishJob()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isCanceled = true
	wait.TrySignal(l.inputReady)
}

// decryptAndHandle decrypts the bytes of one read and handles them as input. After an error nothing more is read; errStopped means that the
// decrypted input ended the connection, for example with BYE or an invalid frame.
func (c *Conn) decryptAndHandle(ciphertext []byte) error {
	l := c.tls
	switch {
	case !l.isEstablished:
		if err := c.advanceTLSHandshake(ciphertext); err != nil || !l.isEstablished {
			return err
		}
	case len(l.in) == 0:
		l.in = ciphertext
	default:
		l.in = append(l.in, ciphertext...)
	}

	buf := readBuffers.Get().(*[readBufferSize]byte)
	defer readBuffers.Put(buf)
	for {
		l.hasWholeRecord = false
		c.countFramesTowardReadThrottle(1)
		n, err := l.conn.Read(buf[:])
		if n > 0 && !c.dispatchInputByDialect(buf[:n]) {
			return errStopped
		}

		switch {
		case err == nil:
		case errors.Is(err, errNoInput) && l.hasWholeRecord:
			l.emptyRecords++
			if l.emptyRecords > maxEmptyRecords {
				c.requestClose(closeInfo{reason: ReasonTLS})
				return errEmptyRecords
			}
		case errors.Is(err, errNoInput):
			l.in = bytes.Clone(l.in) // the caller reuses ciphertext
			freeTLSBuffers(l.conn, !l.hasFreedBuffers)
			l.hasFreedBuffers = true
			return nil
		case errors.Is(err, io.EOF):
			return io.EOF
		default:
			c.requestClose(closeInfo{reason: ReasonTLS})
			return fmt.Errorf("read TLS: %w", err)
		}
	}
}

// appendEncrypted appends plaintext, encrypted, to dst. Conn.mu is held.
func (l *tlsLayer) appendEncrypted(dst, plaintext []byte) ([]byte, error) {
	l.mu.Lock()
	l.out = append(slices.Grow(dst, len(l.out)+len(plaintext)+len(plaintext)/recordOverhead+recordOverhead), l.out...)
	l.mu.Unlock()
	_, err := l.conn.Write(plaintext)
	return l.takeOutput(), err
}

// buildCloseNotify returns the bytes that end the TLS stream. Conn.mu is held.
func (l *tlsLayer) buildCloseNotify() []byte {
	_ = l.conn.CloseWrite()
	return l.takeOutput()
}

func (l *tlsLayer) takeOutput() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.out
	l.out = nil
	return b
}

// errNoInput tells crypto/tls that there is nothing to read now. It is a temporary error, so crypto/tls may retry.
var errNoInput = os.ErrDeadlineExceeded

// tlsAdapter is the connection that crypto/tls sees. During the handshake, Read waits for the reader and Write writes to the socket. Later
// both use memory only.
type tlsAdapter struct {
	*tlsLayer
	client         *Conn // nil after the handshake
	handshakeBytes int   // read so far
}

func (w *tlsAdapter) Read(b []byte) (int, error) {
	if w.client == nil {
		if w.hasWholeRecord {
			return 0, errNoInput
		}
		n := w.readRecordBytes(b)
		w.hasWholeRecord = n > 0 && w.recordBytesLeft == 0
		if n == 0 {
			return 0, errNoInput
		}
		return n, nil
	}

	for {
		w.mu.Lock()
		n := w.readRecordBytes(b)
		w.handshakeBytes += n
		isTooLong := w.handshakeBytes+w.recordBytesLeft > maxHandshakeInput
		isCanceled := w.isCanceled
		w.mu.Unlock()
		switch {
		case isCanceled:
			return 0, errStopped
		case isTooLong:
			return 0, errLongHandshake
		case n > 0:
			return n, nil
		}

		w.client.resumeWait()
		w.finishJob() // before the reader may continue, and submit the next job
		w.mu.Lock()
		w.isBusy = false
		w.mu.Unlock()
		w.client.wakeReader()
		<-w.inputReady
	}
}

func (w *tlsAdapter) Write(b []byte) (int, error) {
	if w.client == nil {
		w.mu.Lock()
		w.out = append(w.out, b...)
		w.mu.Unlock()
		return len(b), nil
	}

	w.mu.Lock()
	if !w.isComputed && isServerHello(b) {
		w.isComputed = true
		w.client.srv.metrics.handshakes.Inc()
	}
	w.mu.Unlock()

	w.client.mu.Lock()
	defer w.client.mu.Unlock()

	if w.client.isClosing() {
		return 0, errStopped
	}

	w.client.writeRaw(b)
	return len(b), nil
}

func (w *tlsAdapter) Close() error                     { return nil }
func (w *tlsAdapter) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (w *tlsAdapter) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (w *tlsAdapter) SetDeadline(time.Time) error      { return nil }
func (w *tlsAdapter) SetReadDeadline(time.Time) error  { return nil }
func (w *tlsAdapter) SetWriteDeadline(time.Time) error { return nil }
