package listener

import (
	"context"
	"log/slog"
	"math"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/wait"
)

// This file serves HTTP requests that do not start a WebSocket. The listener still reads the socket itself, so all limits of the player
// port apply to it. net/http sees an in-memory connection, which carries one request. The socket may carry more, one after the other.
// Between them it has no goroutine and no buffer, and the listener reads each header itself.

const (
	maxBody         = 64 << 10         // longest body of a request, in bytes
	exchangeTimeout = 30 * time.Second // from the end of a request's header to the end of its response
	maxKeepAliveAge = 30 * time.Second // a connection of this age is closed after its next response
)

// Concurrent requests may use 1/exchangeShare of the node's memory. Each uses up to exchangeBytes. Further requests wait.
const (
	exchangeShare = 16
	exchangeBytes = 128 << 10
	minExchanges  = 64
)

// httpExchange is one HTTP request and its response. It is the net.Conn of net/http.
type httpExchange struct {
	net.Conn            // reads what pumpInputToPipe writes to pipeWriter; it provides the read deadlines
	pipeWriter net.Conn // the other end of the pipe
	conn       *Conn
	isSecure   bool          // the client used https, here or at a proxy
	job        *job          // nil for a health check
	bodyLeft   int64         // bytes of the body that have not arrived; used by the reader alone
	wake       chan struct{} // tells pumpInputToPipe that there is input
	ended      chan struct{} // closed when the connection ends, or goes on to the next request

	keepsAlive  bool        // the request has no body, and another one may follow it
	isAnswered  atomic.Bool // with keepsAlive: the response has been written, and the connection stays open
	nextRequest []byte      // with keepsAlive: the input since the request; used by the reader alone

	mu            sync.Mutex // guards the fields below
	input         []byte
	receivedBytes int
}

type exchangeKey struct{}

func (s *Server) newHTTPServer(keepsAlive bool) *http.Server {
	server := &http.Server{
		Handler:        http.MaxBytesHandler(s.newHTTPHandler(), maxBody),
		MaxHeaderBytes: maxRequest,
		ReadTimeout:    s.opt.FrameTimeout,
		ErrorLog:       slog.NewLogLogger(s.log.Handler(), slog.LevelWarn),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, exchangeKey{}, c)
		},
		ConnState: func(c net.Conn, state http.ConnState) {
			if state == http.StateIdle {
				c.(*httpExchange).markAnswered()
			}
		},
	}

	server.SetKeepAlivesEnabled(keepsAlive)
	return server
}

// mayKeepAlive reports whether the connection may carry another request after r.
func (c *Conn) mayKeepAlive(r *http.Request) bool {
	switch {
	case r.Close, r.ContentLength != 0, r.Header.Get("Upgrade") != "": // the listener does not know where a body ends
		return false
	case c.proxy == proxyHTTP: // the connection now has this client's address, but the proxy would reuse it for other clients
		return false
	}
	return c.Age() < maxKeepAliveAge && c.srv.connLimiter.hasRoomForIdleConn(c.RemoteAddr().Addr())
}

// startHTTPExchange hands a request to net/http. rest is the input after its header.
func (c *Conn) startHTTPExchange(r *http.Request, header, rest []byte, keepsAlive bool) {
	c.restartWait()
	if !c.changePhase(phaseHello, phaseHTTP) {
		return
	}

	e := &httpExchange{conn: c, isSecure: c.clientUsedTLS(r), keepsAlive: keepsAlive, bodyLeft: r.ContentLength,
		wake: make(chan struct{}, 1), ended: make(chan struct{})}
	if r.ContentLength < 0 { // the listener does not know where a chunked body ends
		e.bodyLeft = math.MaxInt64
	}
	e.Conn, e.pipeWriter = net.Pipe()
	c.attachment = e
	e.queueForPipe(header)
	e.bufferInput(rest)

	if e.bodyLeft <= 0 { // it is the node's turn
		c.srv.arrivals.setProgress(c, served)
	}

	// A health check does not queue. Otherwise the proxy would remove a busy node, and send its crowd to the next one.
	if r.Method == http.MethodGet && r.URL.Path == "/healthz" && r.ContentLength == 0 {
		e.serve()
		return
	}

	e.job = c.newJob(c.srv.exchanges, func() {
		e.serve()
		c.wakeReader()
	})
	e.job.submit()
}

func (e *httpExchange) serve() {
	s := e.conn.srv
	s.running.Go(e.pumpInputToPipe)

	server := s.closingHTTP
	if e.keepsAlive {
		server = s.keepAliveHTTP
	}
	_ = server.Serve(&singleListener{e}) // starts a goroutine for the request, and returns at once
}

// markAnswered makes the reader call awaitNextHTTPRequest.
func (e *httpExchange) markAnswered() {
	e.isAnswered.Store(true)
	e.conn.wakeReader()
}

// hasAnsweredHTTPRequest reports whether the connection's request has its response, and another one may follow.
func (c *Conn) hasAnsweredHTTPRequest() bool {
	e, ok := c.attachment.(*httpExchange)
	return ok && e.isAnswered.Load()
}

// awaitNextHTTPRequest ends the exchange that has been answered. The client has HelloTimeout for its next header, which may have come
// already.
func (c *Conn) awaitNextHTTPRequest() {
	e := c.attachment.(*httpExchange)
	e.releaseResources()
	c.attachment = nil

	c.restartWait()
	if !c.changePhase(phaseHTTP, phaseHTTPIdle) {
		return
	}

	if len(e.nextRequest) > 0 {
		c.dispatchInputByDialect(e.nextRequest) // the result can be ignored: if it is false, the connection is closing
	}
}

// admitRequestAfterIdle counts a further request on a connection like a new connection. Otherwise keep-alive would let an address send
// requests without a limit.
func (c *Conn) admitRequestAfterIdle() (isAllowed bool) {
	if !c.changePhase(phaseHTTPIdle, phaseHello) {
		return true
	}

	from := c.RemoteAddr().Addr()
	c.restartWait()
	if isExempt(from) || c.srv.connLimiter.allowRequest(from, c.srv.clock.now()) {
		return true
	}

	c.srv.countAndLogRefusal(from, refuseAddrRate)
	return false
}

// bufferInput takes the input after the request's header from the reader. It never blocks.
func (e *httpExchange) bufferInput(b []byte) {
	e.bodyLeft -= int64(len(b))
	if a := e.conn.arrival.Load(); a != nil {
		a.awaitsBody.Store(e.bodyLeft > 0)
	}

	switch {
	case len(b) == 0:
	case !e.keepsAlive:
		e.queueForPipe(b)
	case len(e.nextRequest)+len(b) > maxRequest: // browsers wait for the response before they send the next request
		e.conn.abort(ReasonHTTP)
	default:
		e.nextRequest = append(e.nextRequest, b...)
	}
}

// queueForPipe gives input to pumpInputToPipe. The limit leaves room for net/http to notice a body that is too long.
func (e *httpExchange) queueForPipe(b []byte) {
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

// releaseResources is called by the reader when the exchange or the connection ends.
func (e *httpExchange) releaseResources() {
	close(e.ended)
	_ = e.SetDeadline(time.Time{}) // closing a pipe does not stop its timers, which would keep it in memory until the deadline
	_ = e.pipeWriter.Close()
	e.job.finish()
}

// Write sends a piece of the response. It waits while the client does not read, so a long response needs little memory.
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

// writeHTTPChunk writes b. If some bytes had to be queued, it returns a channel that is closed when the send queue is empty.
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

// Close closes the connection after the response, unless it stays open for the next request.
func (e *httpExchange) Close() error {
	if !e.isAnswered.Load() {
		e.conn.requestClose(closeInfo{reason: ReasonHTTP})
	}
	return nil
}

// RemoteAddr returns the client's address, also behind a proxy.
func (e *httpExchange) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(e.conn.RemoteAddr()) }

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
