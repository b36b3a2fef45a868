package listener

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"gamed/internal/limit"
	"gamed/internal/logging"
	"gamed/internal/wait"
	"gamed/protocol"
)

// Handler receives the events of all connections. For one connection the calls come in order, from one goroutine at a time. They must not
// block: that goroutine may read for thousands of other connections as well. The handler never hears of connections that did not send a
// correct HELLO.
type Handler interface {
	// Hello starts a connection. Version, name and token have been checked. h may be kept. Answer with c.Welcome or c.Goaway, now or
	// later.
	Hello(c *Conn, h protocol.Hello)
	// Frames delivers one or more complete, checked CALL frames, each with its length in front. They may come before WELCOME. batch is
	// valid only during the call.
	//
	// Calls over the client's rate are not delivered. Later the handler gets the REPLY frames that refused them, because the client may
	// use their refs again.
	Frames(c *Conn, batch []byte)
	// Bye says that the player leaves for good. Call Close when all answers have been sent; otherwise the connection ends after
	// WriteTimeout. Closed follows.
	Bye(c *Conn)
	// Closed is the last call, once for each Hello. Nothing is read or accepted for sending any more. The outbox may still be written.
	Closed(c *Conn, reason Reason)
}

// Server accepts and serves the players' connections.
type Server struct {
	opt     Options
	handler Handler
	port    port
	loops   []*loop // set by Run; empty: each connection has a goroutine
	metrics *metrics
	log     *slog.Logger
	rare    logging.Rare // limits log lines that any client can cause

	lastRefusals [refusals]atomic.Pointer[lastRefusal]

	clock  *clock
	rate   rateLimit
	pace   *rate.Limiter
	gate   *gate
	tabs   tabs
	shakes handshakes
	words  []word
	packed packedMessage

	http      *http.Server
	exchanges *limit.Slots
	guests    *gate

	turning atomic.Pointer[func() ending] // set by Shutdown: how HELLO is refused since then

	open    sync.WaitGroup // counts open connections
	running sync.WaitGroup // counts the goroutines of Run, and those that write blocked outboxes

	mu    sync.Mutex // guards the fields below
	all   list
	early list
}

// ids is the last number given to a connection in this process.
var ids atomic.Uint64

// New checks the options and binds the port. Call Run to serve, or Close to release the port.
func New(o Options, h Handler) (*Server, error) {
	o.complete()
	words, err := wordsOf(o.Words)
	if err != nil {
		return nil, err
	}

	p, err := bind(o)
	if err != nil {
		return nil, err
	}

	s := &Server{opt: o, handler: h, port: p, log: o.Logger, rare: logging.Rare{To: o.Logger}, clock: newClock(),
		rate: newRate(o.Rate, o.Burst),
		pace: rate.NewLimiter(rate.Limit(o.AcceptRate), max(o.AcceptRate/acceptParts, 1)), words: words}
	s.gate = newGate(o.PerAddrConns, newRate(o.PerAddrRate, o.PerAddrRate))
	s.guests = newGate(0, newRate(o.GuestRate, guestBurst*min(o.GuestRate, NoLimit/guestBurst)))
	s.http, s.exchanges = s.newHTTPServer(), limit.NewSlots(maxExchanges, maxExchanges)
	s.tabs.init()
	s.shakes.turn = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))
	s.all.kind, s.early.kind = inAll, inEarly
	s.metrics = newMetrics(o.Registerer)
	s.showLimits()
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

// Run serves until ctx ends and returns nil, or the error that stopped accepting. When it returns, the port and all connections are
// closed. Clients get no GOAWAY; call Shutdown before for that. Run may be called once.
func (s *Server) Run(ctx context.Context) error {
	if err := s.startLoops(); err != nil {
		_ = s.port.Close()
		return err
	}

	ticking, stop := context.WithCancel(context.Background()) // connections need the clock to end, after ctx has
	s.running.Go(func() { s.clock.run(ticking, s.look) })
	release := context.AfterFunc(ctx, func() { _ = s.port.Close() })
	err := s.accept(ctx)
	release()

	_ = s.port.Close()
	for _, c := range s.conns() {
		c.abandon(ReasonStopped)
	}

	s.open.Wait()
	for _, l := range s.loops {
		l.stop()
	}

	stop()
	s.running.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// Shutdown sends GOAWAY to all connections and waits until they are closed. If ctx ends earlier, it returns ctx's error.
//
// retry returns after how many milliseconds a client may come back. It is called once for each connection, from any goroutine. So it can
// spread the clients over some time. The port stays open until Run ends: a client that connects meanwhile gets the same GOAWAY after its
// HELLO, with the addresses of other nodes.
func (s *Server) Shutdown(ctx context.Context, code protocol.Code, reason string, retry func() int64) error {
	turn := func() ending { return ending{reason: reasonOf(code), code: code, text: reason, retryMS: retry()} }
	s.turning.Store(&turn)
	conns := s.conns()
	for _, c := range conns {
		if phase(c.phase.Load()) != phaseHTTP { // a request gets its answer
			c.finishWith(turn())
		}
	}

	isOver := func(p phase) bool { return p == phaseClosed || p == phaseHTTP } // a slow download must not delay a drain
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

// Close closes the port of a Server on which Run was not called.
func (s *Server) Close() { _ = s.port.Close() }

func (s *Server) conns() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]*Conn, 0, s.all.count)
	for c := s.all.head; c != nil; c = c.links[inAll].next {
		out = append(out, c)
	}
	return out
}

// look is called by the clock. It enforces the deadlines of a connection and returns when to look again.
func (s *Server) look(c *Conn, now int64) int64 {
	next := s.lookPhase(c, now)
	if by := c.writeBy(now); by > 0 && next > 0 {
		next = min(next, by)
	}

	switch by := c.endBy.Load(); {
	case by == 0:
	case now >= by: // the owner has waited long enough
		c.nudge()
	case next == 0 || by < next:
		next = by
	}
	return next
}

// lookPhase enforces the deadlines of the connection's phase and returns when to look again; 0: not because of the phase.
func (s *Server) lookPhase(c *Conn, now int64) int64 {
	heard := c.heard.Load()
	switch phase(c.phase.Load()) {
	case phaseHello:
		return c.refuseAt(heard+int64(s.opt.HelloTimeout), now, protocol.CodeHelloTimeout, "no whole HELLO came in time")
	case phaseLogin:
		return c.refuseAt(heard+int64(s.opt.WelcomeTimeout), now, protocol.CodeUnavailable, "the player's owner did not answer")
	case phaseLive:
		return s.lookLive(c, now, heard)
	case phaseHTTP:
		if at := heard + int64(exchangeTime); now < at {
			return at
		}
		c.abandon(ReasonHTTP)
	case phaseEnding, phaseClosed:
	}
	return 0
}

// refuseAt returns a deadline that has not passed yet. Otherwise it ends the connection and returns 0.
func (c *Conn) refuseAt(deadline, now int64, code protocol.Code, text string) int64 {
	if now < deadline {
		return deadline
	}
	c.refuse(code, text)
	return 0
}

// lookLive enforces the deadlines of a logged-in connection. It sends PING after a time of silence, and closes the connection after twice
// that time.
func (s *Server) lookLive(c *Conn, now, heard int64) int64 {
	next := heard + int64(s.opt.IdleWord)
	if c.talk != dialectWords {
		next = heard + 2*int64(s.opt.Heartbeat)
	}
	if c.refuseAt(next, now, protocol.CodeIdle, "nothing was heard for too long") == 0 {
		return 0
	}

	if ping := heard + int64(s.opt.Heartbeat); c.talk != dialectWords && c.pinged != uint32(heard) {
		if now >= ping {
			c.pinged = uint32(heard)
			c.Send(protocol.AppendPing(nil, protocol.AppendInt(nil, now/int64(time.Millisecond))))
		} else {
			next = ping
		}
	}

	if since := c.partSince.Load(); since > 0 {
		return min(next, c.refuseAt(since+int64(s.opt.FrameTimeout), now, protocol.CodeIdle, "a frame was begun and not completed in time"))
	}
	return next
}
