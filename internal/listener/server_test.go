package listener

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// starved is a listener whose accept fails for a while, as it does when no file descriptor is free.
type starved struct {
	net.Listener
	left atomic.Int64
	errs []error
}

func (l *starved) Accept() (net.Conn, error) {
	if n := l.left.Add(-1); n >= 0 {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: l.errs[int(n)%len(l.errs)]}
	}
	return l.Listener.Accept()
}

func TestAccept_SurvivesErrors(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	l := &starved{Listener: inner, errs: []error{syscall.EMFILE, syscall.ENFILE, syscall.ECONNABORTED, errors.New("odd")}}
	l.left.Store(6)
	begun := time.Now()
	s := start(t, newEcho(), func(o *Options) {
		o.Addr = ""
		o.Listener = l
	})
	p := dial(t, s)
	p.hello("ann")

	if n := value(t, s.metrics.acceptErrs); n != 6 {
		t.Fatalf("accept errors = %v, want 6", n)
	}
	if d := time.Since(begun); d < 5*acceptPauseMin {
		t.Fatalf("six accept errors took %v, want a backoff between them", d)
	}
}

func TestRun_ReturnsListenerError(t *testing.T) {
	s, err := New(Options{Addr: "127.0.0.1:0"}, newEcho())
	if err != nil {
		t.Fatal(err)
	}
	_ = s.port.Close() // the port is closed from outside
	if err := s.Run(context.Background()); !errors.Is(err, net.ErrClosed) {
		t.Fatalf("Run = %v, want net.ErrClosed", err)
	}
}

func TestMaxConns(t *testing.T) {
	plainOnly(t)
	s := start(t, newEcho(), func(o *Options) { o.MaxConns = 2 })
	a := dial(t, s)
	a.hello("ann")
	dial(t, s).hello("bob")
	dial(t, s).expectClosed()

	if n := value(t, s.metrics.refused[refuseFull]); n != 1 {
		t.Fatalf("rejected connections = %v, want 1", n)
	}

	_ = a.Close()
	testkit.Await(t, "one connection remains", func() bool { return s.Count() == 1 })
	dial(t, s).hello("cid")
}

// When too many connections have not sent HELLO, the oldest is evicted. Regular logins are not affected.
func TestPreHello_EvictsOldest(t *testing.T) {
	plainOnly(t) // with TLS, only stalled handshakes are evicted
	h := newEcho()
	s := start(t, h, func(o *Options) { o.MaxPreHello = 50 })
	honest := dial(t, s)
	honest.hello("ann")

	var crowd []*peer
	for range 200 {
		crowd = append(crowd, dial(t, s))
	}

	dial(t, s).hello("bob")
	testkit.Await(t, "151 silent connections are evicted", func() bool { return value(t, s.metrics.closed[ReasonCrowded]) == 151 })
	crowd[0].expectClosed()
	if n := value(t, s.metrics.preHello); n != 49 {
		t.Fatalf("connections without HELLO = %v, want 49", n)
	}

	honest.send(call(1, "still here"))
	honest.expectReply(1, "still here")
	crowd[199].hello("late")
}

func TestShutdown(t *testing.T) {
	h := newEcho()
	s := start(t, h, nil)
	var peers []*peer
	for range 30 {
		p := dial(t, s)
		p.hello("ann")
		peers = append(peers, p)
	}

	retry := int64(100)
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		done <- s.Shutdown(ctx, protocol.CodeDraining, "bye", func() int64 { retry++; return retry })
	}()

	seen := map[int64]bool{}
	for _, p := range peers {
		seen[p.expectGoaway(protocol.CodeDraining).RetryMS] = true
	}
	if err := <-done; err != nil || len(seen) != 30 {
		t.Fatalf("Shutdown = %v with %d distinct retry_ms, want nil with 30", err, len(seen))
	}

	late := dial(t, s) // a late client is told where to go, instead of being refused by the kernel
	late.send(helloFrame("late"))
	late.expectGoaway(protocol.CodeDraining)
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, r := range h.closed {
		if r != Reason(protocol.CodeDraining) {
			t.Fatalf("close reason = %v, want draining", r)
		}
	}
}

func TestShutdown_HonorsDeadline(t *testing.T) {
	h := newEcho()
	s := start(t, h, nil)
	p := dial(t, s)
	p.hello("ann")
	ctx, cancel := context.WithTimeout(context.Background(), tick)
	defer cancel()
	if err := s.Shutdown(ctx, protocol.CodeShutdown, "bye", func() int64 { return 1 }); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("Shutdown = %v with a client that does not close, want DeadlineExceeded", err)
	}
}

// Sends, closes and reads run concurrently, for the race detector. Every Hello must be followed by one Closed.
func TestServer_ConcurrentUse(t *testing.T) {
	h := newEcho()
	s := start(t, h, func(o *Options) {
		o.Heartbeat = 100 * time.Millisecond
		o.SendBuffer = 4096
	})
	var clients sync.WaitGroup
	for i := range 24 {
		clients.Go(func() {
			p := dial(t, s)
			b := helloFrame("ann")
			for r := range uint64(200) {
				b = append(b, call(r+1, "some text that is echoed")...)
			}
			if i%4 == 0 {
				b = append(b, 0, 0, 0, 0)
			}

			_, _ = p.Write(b)
			if i%3 == 0 {
				_ = p.Close()
				return
			}

			buf := make([]byte, 1000)
			for n := 0; n < 5000; {
				m, err := p.r.Read(buf)
				n += m
				if err != nil {
					break
				}
			}
			_ = p.Close()
		})
	}

	stop := make(chan struct{})
	var others sync.WaitGroup
	for range 2 {
		others.Go(func() {
			push := wire.AppendPush(nil, "x:", 0, "e", make([]byte, 100))
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}

				h.mu.Lock()
				var all []*Conn
				for _, c := range h.conns {
					all = append(all, c)
				}
				h.mu.Unlock()
				for i, c := range all {
					c.Send(push)
					if (n+i)%500 == 499 {
						c.Goaway(protocol.CodeKicked, "out", -1)
					}
				}
			}
		})
	}

	var areClientsDone atomic.Bool
	others.Go(func() {
		clients.Wait()
		areClientsDone.Store(true)
	})
	testkit.Await(t, "the clients are done", func() bool {
		if value(t, s.metrics.preHello) == 0 {
			s.clock.advance(tick)
		}
		return areClientsDone.Load()
	})
	s.clock.advanceUntil(t, "all connections are closed", func() bool { return s.Count() == 0 })
	close(stop)
	others.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.ends != len(h.hellos) || len(h.closed) != len(h.conns) {
		t.Fatalf("Hello, Closed calls = %d, %d, want equal counts", len(h.hellos), h.ends)
	}
}

func TestAfterInput_RunsWhenIdle(t *testing.T) {
	s := start(t, newEcho(), nil)
	for range 3 {
		done := make(chan struct{}, 1)
		s.AfterInput(func() { done <- struct{}{} })
		testkit.Await(t, "the AfterInput callback has run", func() bool { return len(done) == 1 })
	}
}
