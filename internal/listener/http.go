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

// This file serves HTTP requests that do not start a WebSocket. The socket stays with its reader, so all bounds of the port hold for it.
// net/http sees a connection in memory, which carries one request.

const (
	maxExchanges    = 512              // requests in progress; one more ends the oldest one of the address that has most
	maxBody         = 64 << 10         // longest body of a request, in bytes
	exchangeTimeout = 30 * time.Second // from the end of a request's header to the end of its answer
)

// httpExchange is one HTTP request and its answer. It is the net.Conn of net/http.
type httpExchange struct {
	net.Conn            // reads what pumpInputToPipe writes to pipeWriter; it provides the read deadlines
	pipeWriter net.Conn // the other end of the pipe
	conn       *Conn
	isSecure   bool // the client used https, here or at a proxy
	slot       *limit.Slot
	wake       chan struct{} // tells pumpInputToPipe that there is input
	ended      chan struct{} // closed when the connection ends

	mu            sync.Mutex // guards the fields below
	input         []byte
	receivedBytes int
}

type exchangeKey struct{}

func (s *Server) newHTTPServer() *http.Server {
	server := &http.Server{
		Handler:        http.MaxBytesHandler(s.newHTTPHandler(), maxBody),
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

// startHTTPExchange hands a request to net/http. request is its whole header, and what has come of its body.
func (c *Conn) startHTTPExchange(request []byte, isSecure bool) {
	if !c.advanceFromHelloPhase(phaseHTTP) {
		return
	}

	e := &httpExchange{conn: c, isSecure: isSecure, wake: make(chan struct{}, 1), ended: make(chan struct{})}
	e.Conn, e.pipeWriter = net.Pipe()
	e.slot = c.srv.exchanges.Take(evictableExchange{e})
	c.attachment = e
	c.lastFrameAt.Store(c.srv.clock.now())
	e.bufferInput(request)
	c.srv.running.Go(e.pumpInputToPipe)
	_ = c.srv.http.Serve(&singleListener{e}) // starts a goroutine for the request, and returns at once
}

// bufferInput takes input from the reader. It never blocks. The limit leaves room for net/http to notice a body that is too long.
func (e *httpExchange) bufferInput(b []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.receivedBytes += len(b)
	if e.receivedBytes > maxRequest+maxBody+2*readBufferSize {
		e.conn.countFramesTowardReadThrottle(maxWastedFrames)
		return
	}
	e.input = append(e.input, b...)
	wait.TrySignal(e.wake) // if the channel is full, pumpInputToPipe has been woken already
}

// pumpInputToPipe passes the input on to net/http until the connection ends. Closing the pipe then cancels the request's context.
func (e *httpExchange) pumpInputToPipe() {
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
		if _, err := e.pipeWriter.Write(b); err != nil {
			return
		}
	}
}

// releaseResources is called by the reader when the connection ends.
func (e *httpExchange) releaseResources() {
	close(e.ended)
	_ = e.pipeWriter.Close()
	e.slot.Release()
}

// Write sends a piece of the response. It waits while the client does not read, so a long answer needs little memory.
func (e *httpExchange) Write(b []byte) (n int, err error) {
	for piece := range slices.Chunk(b, chunkSize) {
		drained, ok := e.conn.writeHTTPChunk(piece)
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

// writeHTTPChunk writes b. If bytes wait for the client then, it returns a channel that is closed when they have left.
func (c *Conn) writeHTTPChunk(b []byte) (drained <-chan struct{}, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.isClosing() {
		return nil, false
	}

	c.writeOrEnqueue(b, false)
	if !c.blocked.Load() {
		return nil, true
	}

	c.sendQueue.drained = make(chan struct{})
	return c.sendQueue.drained, true
}

// Close ends the connection after the answer.
func (e *httpExchange) Close() error {
	e.conn.requestClose(closeInfo{reason: ReasonHTTP})
	return nil
}

// RemoteAddr returns the client's address, also behind a proxy.
func (e *httpExchange) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(e.conn.RemoteAddr()) }

// evictableExchange is an httpExchange whose Close makes room for another one.
type evictableExchange struct{ *httpExchange }

// Close ends the connection without waiting for the client.
func (e evictableExchange) Close() error {
	e.conn.abort(ReasonCrowded)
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
