package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/limit"
	"gamed/internal/base/logging"
	"gamed/internal/config"
)

// Limits of the admin port.
const (
	maxConns        = 128 // open connections; one more closes an idle one
	maxConnsPerAddr = 96  // open connections from one address
	// how many connections may be protected from eviction while their request is served; the other slots are left for health checks
	maxProtectedConns = 80
	maxStreams        = 64               // open event streams
	responseTimeout   = 10 * time.Second // for the Source to respond and for writing the response
	pprofTimeout      = 2 * time.Minute
	stopTimeout       = 2 * time.Second
	maxBody           = 64 << 10
)

// Server is the admin port of one node. New creates it, Run serves.
type Server struct {
	opt             Options
	ln              net.Listener
	http            *http.Server
	mux             *http.ServeMux
	isLoopback      bool
	requests        *prometheus.CounterVec
	streams         chan struct{} // contains one element for each open stream
	connSlots       *limit.Slots  // limits the connections
	serving         atomic.Int32  // requests in progress, excluding public endpoints
	conns           sync.Map      // *limit.Slot by net.Conn
	crossOrigin     *http.CrossOriginProtection
	history         atomic.Pointer[[]Sample]
	audit           *slog.Logger
	refusalLogLimit *limit.Limiter // so that nobody can fill the disk with log lines about rejected changes; the metric counts all

	stop context.CancelFunc
	base context.Context
}

// New checks the options and binds the port. Its errors say what to do.
func New(opt Options) (*Server, error) {
	opt.applyDefaults()
	if err := opt.validate(); err != nil {
		return nil, err
	}

	ln := opt.Listener
	if ln == nil {
		var err error
		if ln, err = net.Listen("tcp", opt.Addr); err != nil {
			return nil, fmt.Errorf("admin port %s cannot be opened (choose another with --admin, or port 0): %w", opt.Addr, err)
		}
	}

	s := &Server{opt: opt, ln: ln, streams: make(chan struct{}, maxStreams), isLoopback: config.IsLoopback(ln.Addr().String()),
		audit: logging.AuditLogger(cmp.Or(opt.AuditLog, opt.Log))}
	if !s.isLoopback && opt.Who == nil && !opt.Insecure {
		_ = ln.Close()
		return nil, fmt.Errorf("admin port %s can be reached from other machines: configure a token, listen on 127.0.0.1, "+
			"or use --insecure", ln.Addr())
	}

	s.history.Store(&[]Sample{})
	s.crossOrigin = http.NewCrossOriginProtection()
	s.refusalLogLimit = limit.NewLimiter(limit.PerSecond(10, 100))
	s.connSlots = limit.NewSlots(maxConns, maxConnsPerAddr)
	s.registerMetrics()
	s.base, s.stop = context.WithCancel(context.Background())

	s.mux = s.newMux()
	s.http = &http.Server{
		Handler:           s.withAccessControl(s.mux),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    32 << 10,
		ErrorLog:          slog.NewLogLogger(opt.Log.Handler(), slog.LevelWarn),
		BaseContext:       func(net.Listener) context.Context { return s.base },
		ConnContext:       s.acquireConnSlot,
		ConnState:         s.releaseConnSlot,
	}
	return s, nil
}

type connSlotKey struct{}

// acquireConnSlot gives a new connection a slot. If there is none left, it evicts an idle connection. That way idle connections cannot use
// up the file descriptors, which players need too, and they cannot keep out a health check.
func (s *Server) acquireConnSlot(ctx context.Context, c net.Conn) context.Context {
	slot := s.connSlots.Take(c)
	s.conns.Store(c, slot)
	return context.WithValue(ctx, connSlotKey{}, slot)
}

// releaseConnSlot frees the slot of a connection that has been closed.
func (s *Server) releaseConnSlot(c net.Conn, state http.ConnState) {
	if state != http.StateClosed && state != http.StateHijacked {
		return
	}
	if slot, ok := s.conns.LoadAndDelete(c); ok {
		slot.(*limit.Slot).Release()
	}
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() net.Addr { return s.ln.Addr() }

// Run serves until ctx is done. Then it closes the streams, waits up to two seconds for other requests and returns nil. An error means that
// the port has failed. Run may be called once.
func (s *Server) Run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	background.Go(func() { s.sampleStatsPeriodically(s.base) })
	background.Go(func() {
		<-ctx.Done()
		s.Close()
	})
	if err := s.http.Serve(s.ln); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("admin port %s: %w", s.ln.Addr(), err)
	}
	return nil
}

// Close stops a Server, whether Run was called or not. It may be called several times.
func (s *Server) Close() {
	s.stop() // ends the streams and cancels requests that are still being served
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if s.http.Shutdown(ctx) != nil {
		_ = s.http.Close()
	}
	_ = s.ln.Close() // Shutdown does not close a listener on which Serve was never called
}
