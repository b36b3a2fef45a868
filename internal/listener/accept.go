package listener

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"time"

	"gamed/internal/wait"
)

const (
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
	acceptParts    = 100 // AcceptRate is a number per second; at most a hundredth of it may come at the same moment
	acceptInARow   = 8   // after so many connections in a row, other goroutines get their turn
)

// accept takes new connections until the port is closed. When it fails, for example because no file descriptor is free, it waits up to a
// second and tries again.
func (s *Server) accept(ctx context.Context) error {
	var share share
	pause := time.Duration(0)
	row := 0
	for {
		a, err := s.port.accept()
		switch {
		case err == nil:
			pause = 0
			if err := s.pace.Wait(ctx); err != nil {
				a.close()
				return nil
			}
			s.admit(a)
			row++
			if row%acceptInARow == 0 {
				share.yield()
			}
			continue
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("listener: accept: %w", err)
		}

		s.metrics.acceptErrs.Inc()
		if pause == 0 {
			s.log.Warn("cannot accept connections for now", "err", err)
		}

		pause = min(max(2*pause, acceptPauseMin), acceptPauseMax)
		if !wait.Sleep(ctx, pause) {
			return nil
		}
	}
}

// awaitLoop keeps accept from running ahead of the loops. It waits for each in turn. Otherwise, on a busy node, the HELLOs of a crowd
// would wait for longer than HelloTimeout. Each client would try again, and no login would succeed any more.
func (s *Server) awaitLoop(turn uint64) {
	if len(s.loops) > 0 {
		s.loops[turn%uint64(len(s.loops))].awaitOthers()
	}
}

// share lets a goroutine yield often, and still get its share of a busy node. Others run for 10 ms at a time. A loop that yielded to them
// after each 32 sockets would read a crowd's answers seconds late, and clients without a PONG would take the node for dead. So after a long
// yield it makes none for several times as long, and the runtime preempts it like the others.
type share struct{ until time.Duration } // it does not yield before this time since started

var started = time.Now()

const longYield, maxShare = 2 * time.Millisecond, time.Second

func (s *share) yield() {
	before := time.Since(started)
	if before < s.until {
		return
	}
	runtime.Gosched()
	if now := time.Since(started); now-before > longYield {
		s.until = now + min(8*(now-before), maxShare)
	}
}

// admit checks the limits for a new socket and starts its connection.
func (s *Server) admit(a arrival) {
	if s.Count() >= s.opt.MaxConns {
		s.turnAway(a, refuseFull)
		return
	}

	// a load balancer's address says nothing: the gate counts the client's address, which comes in the PROXY header
	proxied := s.balancer(a.remote.Addr())
	if !proxied {
		if why, ok := s.gate.enter(a.remote.Addr(), s.clock.now()); !ok {
			s.turnAway(a, why)
			return
		}
	}

	if err := s.begin(a, proxied); err != nil {
		s.log.Error("cannot serve a connection", "addr", a.remote.String(), "err", err)
		if !proxied {
			s.gate.leave(a.remote.Addr())
		}
		a.close()
	}
}

// begin starts a connection. behind means that it comes from a load balancer. After an error the caller closes the socket.
func (s *Server) begin(a arrival, behind bool) error {
	c := &Conn{id: ids.Add(1), srv: s, remote: compact(a.remote)}
	if behind {
		c.proxy = proxyAwaited
	}

	serve, err := s.equip(c, a)
	if err != nil {
		return err
	}

	now := s.clock.now()
	c.heard.Store(now)
	c.opened = now
	s.mu.Lock()
	s.all.add(c)
	s.early.add(c)
	s.open.Add(1)

	var oldest *Conn
	if s.early.count > s.opt.MaxEarly {
		oldest = s.early.head
		s.early.remove(oldest)
		s.metrics.early.Dec()
	}
	s.mu.Unlock()

	s.metrics.accepted.Inc()
	s.metrics.conns.Inc()
	s.metrics.early.Inc()
	if oldest != nil {
		oldest.finishWith(ending{reason: ReasonCrowded})
	}

	s.clock.put(c, now+int64(s.opt.HelloTimeout))
	serve()
	if c.id%acceptInARow == 0 {
		s.awaitLoop(c.id / acceptInARow)
	}
	return nil
}

// leaveEarly removes c from the list of connections that have not said HELLO: it has now, or it has ended.
func (s *Server) leaveEarly(c *Conn) {
	s.mu.Lock()
	if s.early.has(c) {
		s.early.remove(c)
		s.metrics.early.Dec()
	}
	s.mu.Unlock()
}

// leave removes a closed connection from the lists and counters.
func (s *Server) leave(c *Conn) {
	s.gate.leave(c.RemoteAddr().Addr())
	s.metrics.conns.Dec()
	s.mu.Lock()
	s.all.remove(c)
	s.mu.Unlock()
	s.open.Done()
}

func (s *Server) turnAway(a arrival, why refusal) {
	s.refused(a.remote.Addr(), why)
	a.close()
}

// refused counts and logs a connection that a limit has turned away. The client only sees a closed socket, so the log must name the
// setting.
func (s *Server) refused(from netip.Addr, why refusal) {
	s.noteRefusal(why, refusalAdvice[why])
	limits := [refusals]int{refuseFull: s.opt.MaxConns, refuseAddr: s.opt.PerAddrConns, refuseAddrRate: s.opt.PerAddrRate,
		refuseGuest: s.opt.GuestRate}
	s.rare.Warn("refused "+why.String(), "connections of players are refused: "+refusalAdvice[why],
		"reason", why.String(), "limit", limits[why], "addr", from.String())
}

// lastRefusal is what Limits reports of a refusal, and until when on the clock.
type lastRefusal struct {
	advice string
	until  int64
}

func (s *Server) noteRefusal(why refusal, advice string) {
	s.metrics.refused[why].Inc()
	s.lastRefusals[why].Store(&lastRefusal{advice: advice, until: s.clock.now() + refusalShown})
}
