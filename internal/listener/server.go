package listener

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/base/logging"
	"gamed/internal/base/wait"
	"gamed/internal/listener/wordmode"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Handler receives the events of all connections. For one connection the calls come in order, from one goroutine at a time. They must not
// block: that goroutine may read for thousands of other connections as well. The handler is not called for connections that did not send a
// valid HELLO.
type Handler interface {
	// Hello starts a connection. Version, name and token have been validated. h may be retained. Reply with c.Welcome or c.Goaway, now or
	// later. The connection has no deadline until then, so the handler must end a login that is stuck.
	Hello(c *Conn, h wire.Hello)
	// Frames delivers one or more complete, validated CALL frames, each with a length prefix. They may arrive before WELCOME. batch is
	// valid only during the call.
	//
	// Calls over the client's rate limit are not delivered. Instead, a later batch holds the REPLY frames that rejected them. The handler
	// needs to know, because the client may retry those calls with the same refs.
	Frames(c *Conn, batch []byte)
	// Bye reports that the player is ending the session. Call Close when all replies have been sent; otherwise the connection closes after
	// WriteTimeout. Closed follows.
	Bye(c *Conn)
	// Closed is the last call, once for each Hello. Nothing is read or accepted for sending any more. The send queue may still be written.
	Closed(c *Conn, reason Reason)
}

// Server accepts and serves the players' connections.
type Server struct {
	opt     Options
	handler Handler
	port    port
	loops   []*pollLoop // set by New; empty: each connection has a goroutine
	metrics *metrics
	log     *slog.Logger
	rareLog logging.Throttle // throttles log lines that any client can cause

	loggedIn     atomic.Int64 // connections between Handler.Hello and Handler.Closed
	lastRefusals [numRefusalReasons]atomic.Pointer[lastRefusal]

	clock           *timerWheel
	rate            limit.Rate
	tokenChecks     *addrLimiter
	acceptLimiter   *limit.Limiter
	connLimiter     *addrLimiter
	playerRateUsage playerRateUsage
	handshakes      *workQueue
	arrivals        arrivals
	commands        *wordmode.Commands
	frameCache      frameCache
	queueMemory     queueMemory

	closingHTTP   *http.Server // for the last request of a connection
	keepAliveHTTP *http.Server // for the others
	exchanges     *workQueue
	guestLimiter  *addrLimiter

	shutdownClose atomic.Pointer[func() closeInfo] // set by Shutdown: how HELLO is rejected since then

	open    sync.WaitGroup // counts open connections
	running sync.WaitGroup // counts the goroutines of Run, and those that write blocked send queues

	mu  sync.Mutex // guards all
	all connList
}

// lastConnID is the last number given to a connection in this process.
var lastConnID atomic.Uint64

// New checks the options and binds the port. Call Run to serve, or Close to release the port.
func New(o Options, h Handler) (*Server, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}

	o.applyDefaults()
	words, err := wordmode.NewCommands(wordmode.Options{Words: o.Words, Log: o.Logger,
		AcceptsNames: o.Authenticate == nil || o.AnyName, AcceptsTokens: o.Authenticate != nil})
	if err != nil {
		return nil, err
	}

	p, err := openPort(o)
	if err != nil {
		return nil, err
	}

	s := &Server{opt: o, handler: h, port: p, log: o.Logger, rareLog: logging.Throttle{To: o.Logger}, clock: newTimerWheel(),
		rate:          limit.PerSecond(o.Rate, o.Burst),
		tokenChecks:   newAddrLimiter(max(maxTokenChecksPerAddr, o.PerAddrConns/8), limit.Rate{}),
		acceptLimiter: limit.NewLimiter(limit.PerSecond(o.AcceptRate, o.AcceptRate/acceptBurstDivisor)), commands: words}
	s.connLimiter = newAddrLimiter(o.PerAddrConns, limit.PerSecond(o.PerAddrRate, o.PerAddrRate))
	s.guestLimiter = newAddrLimiter(0, limit.PerSecond(o.GuestRate, guestBurst*min(o.GuestRate, NoLimit/guestBurst)))
	s.closingHTTP = s.newHTTPServer(false)
	s.keepAliveHTTP = s.newHTTPServer(true)
	exchanges := max(o.Memory.Share(exchangeShare)/exchangeBytes, minExchanges)
	s.exchanges = newWorkQueue(exchanges, max(exchanges/16, minExchanges/2))
	s.playerRateUsage.init()
	s.handshakes = newWorkQueue(max(runtime.GOMAXPROCS(0)/2, 1), math.MaxInt) // the other half serves the players who are in
	s.all.kind = inAll
	if err := s.openLoops(); err != nil {
		s.Close()
		return nil, err
	}

	s.metrics = newMetrics(o.Registerer)
	s.arrivals = arrivals{limit: o.MaxPreHello, gauge: s.metrics.preHello, byAddr: map[netip.Addr]*arrivalGroup{}}
	s.exportLimitMetrics()
	return s, nil
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() net.Addr { return s.port.Addr() }

// Count returns the number of open connections, including those that are being closed.
func (s *Server) Count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all.count
}

// IsFull reports whether logged-in players use all connection slots. Unauthenticated connections do not count, because anybody can open
// them.
func (s *Server) IsFull() bool { return s.loggedIn.Load() >= int64(s.opt.MaxConns) }

// Run serves until ctx is done and returns nil, or the error that stopped accepting. When it returns, the port and all connections are
// closed. Clients get no GOAWAY; call Shutdown before for that. Run may be called once.
func (s *Server) Run(ctx context.Context) error {
	for _, l := range s.loops {
		s.running.Go(l.run)
	}

	ticking, stop := context.WithCancel(context.Background()) // the timer wheel must outlive ctx: closing connections needs it
	s.running.Go(func() { s.clock.run(ticking, s.enforceDeadlines) })
	release := context.AfterFunc(ctx, func() { _ = s.port.Close() })
	err := s.acceptLoop(ctx)
	release()

	_ = s.port.Close()
	for _, c := range s.listConns() {
		c.abort(ReasonStopped)
	}

	s.open.Wait()
	for _, l := range s.loops {
		l.requestStop()
	}

	stop()
	s.running.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// Shutdown sends GOAWAY to all connections and waits until they are closed. If ctx is done first, it returns ctx's error.
//
// retry returns a client's reconnect delay in milliseconds. It is called once for each connection, from any goroutine, so it can add
// jitter. The port stays open until Run returns: a client that connects meanwhile gets the same GOAWAY after its HELLO, with the addresses
// of other nodes.
func (s *Server) Shutdown(ctx context.Context, code protocol.Code, reason string, retry func() int64) error {
	newClose := func() closeInfo { return closeInfo{reason: reasonOf(code), code: code, text: reason, retryMS: retry()} }
	s.shutdownClose.Store(&newClose)
	conns := s.listConns()
	for _, c := range conns {
		if !phase(c.phase.Load()).isHTTP() { // a request gets its response
			c.requestClose(newClose())
		}
	}

	isOver := func(p phase) bool { return p == phaseClosed || p.isHTTP() } // a slow download must not delay a drain
	for {
		conns = slices.DeleteFunc(conns, func(c *Conn) bool { return isOver(phase(c.phase.Load())) })
		if len(conns) == 0 {
			return nil
		}
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("listener: %d connections still open: %w", len(conns), ctx.Err())
		}
	}
}

// Reopen lets clients log in again after Shutdown has returned.
func (s *Server) Reopen() { s.shutdownClose.Store(nil) }

// AfterInput calls done when the server has read the input that is now pending on the players' sockets, and has given it to the handler.
// Sockets with a goroutine of their own are not waited for: nothing queues in front of them. Neither are clients that send more than 8 KiB
// or 20 writes a second, because a flooding client could otherwise delay done for long. done runs on any goroutine and must not block. It
// may never run if the server stops.
func (s *Server) AfterInput(done func()) {
	var left atomic.Int64
	left.Store(int64(len(s.loops)) + 1)
	countDown := func() {
		if left.Add(-1) == 0 {
			done()
		}
	}

	for _, l := range s.loops {
		l.afterInput(countDown)
	}
	countDown()
}

// Close closes the port of a Server on which Run was not called.
func (s *Server) Close() {
	_ = s.port.Close()
	for _, l := range s.loops {
		l.closeDescriptors()
	}
}

func (s *Server) listConns() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]*Conn, 0, s.all.count)
	for c := s.all.head; c != nil; c = c.links[inAll].next {
		out = append(out, c)
	}
	return out
}

// enforceDeadlines is called by the timer wheel. It enforces the deadlines of a connection and returns when to check again.
func (s *Server) enforceDeadlines(c *Conn, now int64) (nextCheck int64) {
	next := s.enforcePhaseDeadline(c, now)
	next = earlierCheck(next, c.enforceWriteDeadline(now))
	next = earlierCheck(next, c.sendPulseIfDue())

	wakeupAt := c.readerWakeupAt.Load()
	if wakeupAt != 0 && now >= wakeupAt { // the reader has waited long enough
		c.wakeReader()
		return next
	}
	return earlierCheck(next, wakeupAt)
}

// earlierCheck returns the earlier of two times at which to check a connection. 0 means never.
func earlierCheck(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// enforcePhaseDeadline enforces the deadlines of the connection's phase and returns when to check again; 0: the phase needs no further
// check.
func (s *Server) enforcePhaseDeadline(c *Conn, now int64) (nextCheck int64) {
	current := phase(c.phase.Load()) // first, because lastFrameAt is reset before the phase changes
	lastFrameAt := c.lastFrameAt.Load()
	switch current {
	case phaseHello, phaseHTTP, phaseHTTPIdle:
		return s.enforceArrivalDeadlines(c, current, now)
	case phaseLogin:
		// Only the handler can tell a login that is queued from one that is stuck, so it has the timeout.
	case phaseLive:
		return s.pingOrCloseIfIdle(c, now, lastFrameAt)
	case phaseClosing, phaseClosed:
	}
	return 0
}

// closeIfOverdue returns a deadline that has not passed yet. Otherwise it closes the connection and returns 0.
func (c *Conn) closeIfOverdue(deadline, now int64, code protocol.Code, text string) (nextCheck int64) {
	if now < deadline {
		return deadline
	}
	c.closeWithGoaway(code, text)
	return 0
}

// pingOrCloseIfIdle enforces the deadlines of a logged-in connection. It sends PING after an idle interval, and closes the connection after
// twice that time.
func (s *Server) pingOrCloseIfIdle(c *Conn, now, lastFrameAt int64) (nextCheck int64) {
	next := lastFrameAt + int64(s.opt.IdleWord)
	if c.dialect != dialectWords {
		next = lastFrameAt + 2*int64(s.opt.Heartbeat)
	}
	if c.closeIfOverdue(next, now, protocol.CodeIdle, "the connection was idle for too long") == 0 {
		return 0
	}

	if ping := lastFrameAt + int64(s.opt.Heartbeat); c.dialect != dialectWords && c.pingedFor != uint32(lastFrameAt) {
		if now >= ping {
			c.pingedFor = uint32(lastFrameAt)
			c.Send(wire.AppendPing(nil, wire.AppendInt(nil, now/int64(time.Millisecond))))
		} else {
			next = ping
		}
	}

	if since := c.partialSince.Load(); since > 0 {
		next = min(next, c.closeIfOverdue(since+int64(s.opt.FrameTimeout), now, protocol.CodeIdle,
			"timed out waiting for the rest of a frame"))
		return min(next, c.pulseDuringUpload(since, now))
	}
	return next
}
