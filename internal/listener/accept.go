package listener

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"time"

	"gamed/internal/base/retry"
	"gamed/internal/base/wait"
)

const (
	acceptPauseMin     = 5 * time.Millisecond
	acceptPauseMax     = time.Second
	acceptBurstDivisor = 10 // the burst is a tenth of AcceptRate. On a busy node each wait for the limiter costs a round of the scheduler
	acceptsPerYield    = 8  // acceptLoop yields after this many connections in a row
)

// acceptLoop accepts connections until the port is closed. After an error, such as running out of file descriptors, it retries with a
// backoff of up to a second.
func (s *Server) acceptLoop(ctx context.Context) error {
	var yielder fairYielder
	pause := time.Duration(0)
	accepted := 0
	for {
		a, err := s.port.accept()
		switch {
		case err == nil:
			pause = 0
			if delay := s.acceptLimiter.Delay(); ctx.Err() != nil || delay > 0 && !wait.Sleep(ctx, delay) {
				a.close()
				return nil
			}
			s.admitSocket(a)
			accepted++
			if accepted%acceptsPerYield == 0 {
				yielder.maybeYield()
			}
			continue
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("listener: accept: %w", err)
		}

		s.metrics.acceptErrs.Inc()
		if pause == 0 {
			s.log.Warn("cannot accept connections for now", "err", err)
		}

		pause = retry.Backoff{Min: acceptPauseMin, Max: acceptPauseMax}.Next(pause)
		if !wait.Sleep(ctx, pause) {
			return nil
		}
	}
}

// waitForPollLoopCatchUp keeps acceptLoop from running far ahead of the poll loops, which read the accepted sockets. Each call waits for
// one loop, in round-robin order. Otherwise, on a busy node, the HELLOs of a burst of clients would be evicted before they are read.
func (s *Server) waitForPollLoopCatchUp(roundRobinIndex uint64) {
	if len(s.loops) > 0 {
		lead := s.opt.MaxPreHello / (2 * len(s.loops)) // beyond MaxPreHello, connections with an unread HELLO are closed
		s.loops[roundRobinIndex%uint64(len(s.loops))].waitUntilLowPriorityConnsServed(lead)
	}
}

// fairYielder lets a goroutine yield often, and still get its share of a busy node. Other goroutines run for 10 ms at a time. A loop that
// yielded to them after every 32 sockets would read the input of a large audience seconds late, and clients without a PONG would consider
// the node dead. So after a long yield it stops yielding for several times as long, and the runtime preempts it like the others.
type fairYielder struct{ skipUntil time.Duration } // it does not yield before this time, measured from processStart

var processStart = time.Now()

const (
	longYield    = 2 * time.Millisecond
	maxYieldSkip = time.Second
)

func (y *fairYielder) maybeYield() {
	before := time.Since(processStart)
	if before < y.skipUntil {
		return
	}
	runtime.Gosched()
	if now := time.Since(processStart); now-before > longYield {
		y.skipUntil = now + min(8*(now-before), maxYieldSkip)
	}
}

// admitSocket checks the limits for a new socket and starts its connection.
func (s *Server) admitSocket(a acceptedSocket) {
	if s.Count() >= s.opt.MaxConns {
		s.refuseSocket(a, refuseFull)
		return
	}

	// Do not limit a load balancer's address. The limiter counts the client's address, which arrives in the PROXY header.
	isProxied := s.isProxyAddr(a.remote.Addr())
	if !isProxied && !s.admitClient(a.remote.Addr()) {
		a.close()
		return
	}

	if err := s.startConn(a, isProxied); err != nil {
		s.log.Error("cannot serve a connection", "addr", a.remote.String(), "err", err)
		if !isProxied {
			s.connLimiter.removeConn(a.remote.Addr())
		}
		a.close()
	}
}

// admitClient applies the limits of a client's address to a new connection. Only one that passes them counts against the node's accept
// rate. Otherwise one address could use up that rate with connections that are all refused.
func (s *Server) admitClient(addr netip.Addr) (isAllowed bool) {
	reason, ok := s.connLimiter.tryAddConn(addr, s.clock.now())
	if !ok {
		s.countAndLogRefusal(addr, reason)
		return false
	}
	s.acceptLimiter.Charge()
	return true
}

// startConn starts a connection. isProxied means that it comes from a load balancer. After an error the caller closes the socket.
func (s *Server) startConn(a acceptedSocket, isProxied bool) error {
	now := s.clock.now()
	c := &Conn{id: lastConnID.Add(1), srv: s, remote: newCompactAddr(a.remote), acceptedAt: now}
	if isProxied {
		c.proxy = proxyAwaited
	}

	serve, err := s.attachTransport(c, a)
	if err != nil {
		return err
	}

	c.lastFrameAt.Store(now)
	s.mu.Lock()
	s.all.add(c)
	s.open.Add(1)
	s.mu.Unlock()

	s.metrics.accepted.Inc()
	s.metrics.conns.Inc()
	evicted := s.arrivals.add(c)
	s.clock.scheduleCheck(c, now+int64(min(stallTimeout, s.opt.HelloTimeout)))
	serve()
	if evicted != nil { // only now, because it may be c, whose descriptor serve needs
		evicted.abort(ReasonCrowded)
	}

	if c.id%acceptsPerYield == 0 {
		s.waitForPollLoopCatchUp(c.id / acceptsPerYield)
	}
	return nil
}

// unregisterConn removes a closed connection from the lists and counters.
func (s *Server) unregisterConn(c *Conn) {
	s.connLimiter.removeConn(c.RemoteAddr().Addr())
	s.metrics.conns.Dec()
	s.mu.Lock()
	s.all.remove(c)
	s.mu.Unlock()
	s.open.Done()
}

func (s *Server) refuseSocket(a acceptedSocket, reason refusalReason) {
	s.countAndLogRefusal(a.remote.Addr(), reason)
	a.close()
}

// countAndLogRefusal counts and logs a connection that a limit has rejected. The client only sees a closed socket, so the log must name the
// setting.
func (s *Server) countAndLogRefusal(from netip.Addr, reason refusalReason) {
	s.countRefusalAndSaveAdvice(reason, refusalAdvice[reason])
	limits := [numRefusalReasons]int{refuseFull: s.opt.MaxConns, refuseAddr: s.opt.PerAddrConns, refuseAddrRate: s.opt.PerAddrRate,
		refuseGuest: s.opt.GuestRate}
	s.rareLog.Warn("refused "+reason.String(), "connections of players are refused: "+refusalAdvice[reason],
		"reason", reason.String(), "limit", limits[reason], "addr", from.String())
}

// lastRefusal holds a recent rejection for Limits to report, and its expiry time.
type lastRefusal struct {
	advice string
	until  int64
}

func (s *Server) countRefusalAndSaveAdvice(reason refusalReason, advice string) {
	s.metrics.refused[reason].Inc()
	s.lastRefusals[reason].Store(&lastRefusal{advice: advice, until: s.clock.now() + refusalAdviceTTL})
}
