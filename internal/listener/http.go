package listener

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"gamed/internal/limit"
	"gamed/internal/wait"
)

// This file serves HTTP requests that do not start a WebSocket. The socket stays with its owner, so all bounds of the port hold for it.
// net/http sees a connection in memory, which carries one request.

const (
	maxExchanges = 512              // requests in progress; one more ends the oldest one of the address that has most
	maxBody      = 64 << 10         // longest body of a request, in bytes
	exchangeTime = 30 * time.Second // from the end of a request's header to the end of its answer
)

// exchange is one HTTP request and its answer. It is the net.Conn of net/http.
type exchange struct {
	net.Conn          // reads what pump writes to feed; it provides the read deadlines
	feed     net.Conn // the other end of the pipe
	conn     *Conn
	secure   bool // the client used https, here or at a proxy
	place    *limit.Slot
	wake     chan struct{} // tells pump that there is input
	ended    chan struct{} // closed when the connection ends

	mu       sync.Mutex // guards the fields below
	input    []byte
	received int
}

type exchangeKey struct{}

func (s *Server) newHTTPServer() *http.Server {
	server := &http.Server{
		Handler:        http.MaxBytesHandler(s.site(), maxBody),
		MaxHeaderBytes: maxRequest,
		ReadTimeout:    s.opt.FrameTimeout,
		ErrorLog:       slog.NewLogLogger(s.log.Handler(), slog.LevelWarn),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, exchangeKey{}, c)
		},
	}

	server.SetKeepAlivesEnabled(false) // a proxy would send the next client's request, or an upgrade, on the same connection
	return server
}

// serveHTTP hands a request to net/http. request is its whole header, and what has come of its body.
func (c *Conn) serveHTTP(request []byte, secure bool) {
	if !c.enter(phaseHTTP) {
		return
	}

	e := &exchange{conn: c, secure: secure, wake: make(chan struct{}, 1), ended: make(chan struct{})}
	e.Conn, e.feed = net.Pipe()
	e.place = c.srv.exchanges.Take(evicted{e})
	c.attached = e
	c.heard.Store(c.srv.clock.now())
	e.receive(request)
	c.srv.running.Go(e.pump)
	_ = c.srv.http.Serve(&singleListener{e}) // starts a goroutine for the request, and returns at once
}

// receive takes input from the owner. It never blocks. The limit leaves room for net/http to notice a body that is too long.
func (e *exchange) receive(b []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.received += len(b)
	if e.received > maxRequest+maxBody+2*readBuffer {
		e.conn.strained(strainMax)
		return
	}
	e.input = append(e.input, b...)
	wait.Offer(e.wake) // pump has been woken already
}

// pump passes the input on to net/http until the connection ends. Closing the pipe then cancels the request's context.
func (e *exchange) pump() {
	for {
		select {
		case <-e.ended:
			return
		case <-e.wake:
		}
		e.mu.Lock()
		b := e.input
		e.input = nil
		e.mu.Unlock()
		if _, err := e.feed.Write(b); err != nil {
			return
		}
	}
}

// stop is called by the owner when the connection ends.
func (e *exchange) stop() {
	close(e.ended)
	_ = e.feed.Close()
	e.place.Release()
}

// Write sends a part of the answer. It waits while the client does not read, so a long answer needs little memory.
func (e *exchange) Write(b []byte) (n int, err error) {
	for piece := range slices.Chunk(b, chunk) {
		drained, ok := e.conn.writePiece(piece)
		if !ok {
			return n, net.ErrClosed
		}
		n += len(piece)
		if drained != nil {
			select {
			case <-drained:
			case <-e.ended:
			}
		}
	}
	return n, nil
}

// writePiece writes b. If bytes wait for the client then, it returns a channel that is closed when they have left.
func (c *Conn) writePiece(b []byte) (drained <-chan struct{}, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.ending() {
		return nil, false
	}

	c.write(b, false)
	if !c.blocked.Load() {
		return nil, true
	}

	c.out.drained = make(chan struct{})
	return c.out.drained, true
}

// Close ends the connection after the answer.
func (e *exchange) Close() error {
	e.conn.finishWith(ending{reason: ReasonHTTP})
	return nil
}

// RemoteAddr returns the client's address, also behind a proxy.
func (e *exchange) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(e.conn.RemoteAddr()) }

// evicted is an exchange whose Close makes room for another one.
type evicted struct{ *exchange }

// Close ends the connection without waiting for the client.
func (e evicted) Close() error {
	e.conn.abandon(ReasonCrowded)
	return nil
}

// singleListener is a net.Listener with one connection.
type singleListener struct{ conn net.Conn }

// Accept returns the connection, and then net.ErrClosed.
func (l *singleListener) Accept() (net.Conn, error) {
	conn := l.conn
	l.conn = nil
	if conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

// Close implements net.Listener.
func (l *singleListener) Close() error { return nil }

// Addr implements net.Listener.
func (l *singleListener) Addr() net.Addr { return &net.TCPAddr{} }
