package listener

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// A slow client reads exactly the bytes that were sent, however the kernel cuts them.
func TestSendQueue_DrainsExactBytes(t *testing.T) {
	h := newEcho()
	s := start(t, h, func(o *Options) {
		o.SendBuffer = 64 << 10
		o.SendQueueBytes = 8 << 20
	})

	p := dial(t, s)
	_ = p.tcp.SetReadBuffer(64 << 10)
	p.hello("ann")
	c := h.only(t)

	r := rand.New(rand.NewPCG(tier.Seed(t), 7))
	var want []byte
	for i := range uint64(600) {
		text := make([]byte, r.IntN(3000))
		for j := range text {
			text[j] = byte(r.Uint32())
		}
		want = wire.AppendPush(want, "x:", i+1, "e", wire.AppendBin(nil, text))
	}

	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for b := want; len(b) > 0; {
			n := 4 + frameLen(b)
			c.Send(b[:n])
			b = b[n:]
			for c.backlog() > 300_000 {
				runtime.Gosched()
			}
		}
	}()

	testkit.Await(t, "the send queue is in use", func() bool { return c.backlog() > 0 })
	got := make([]byte, len(want))
	for at := 0; at < len(got); {
		n, err := p.r.Read(got[at:min(at+1+r.IntN(9000), len(got))])
		if err != nil {
			t.Fatal(err)
		}
		at += n
	}

	<-sent
	if !bytes.Equal(got, want) {
		t.Fatal("the received bytes differ from the sent bytes")
	}
	testkit.Await(t, "no connection is blocked", func() bool { return value(t, s.metrics.blocked) == 0 })
}

func (c *Conn) backlog() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.queuedBytes()
}

// A client that closes only its sending side still reads the replies. That works whether the end comes with the last bytes or later.
func TestHalfClose(t *testing.T) {
	for _, together := range []bool{true, false} {
		h := newEcho()
		p := dial(t, start(t, h, nil))
		p.hello("ann")
		p.send(call(1, strings.Repeat("x", 40_000)), call(2, "last"))

		if !together {
			p.expectReply(1, strings.Repeat("x", 40_000))
		}

		_ = p.Conn.(interface{ CloseWrite() error }).CloseWrite()
		if together {
			p.expectReply(1, strings.Repeat("x", 40_000))
		}

		p.expectReply(2, "last")
		p.expectEnd()
		if r := h.reason(t); r != ReasonPeer {
			t.Fatalf("close reason = %v, want ReasonPeer", r)
		}
	}
}

func TestReset(t *testing.T) {
	for _, blocked := range []bool{false, true} {
		h := newEcho()
		s := start(t, h, func(o *Options) { o.SendBuffer = 4096 })
		p := dial(t, s)
		p.hello("ann")

		c := h.only(t)
		if blocked {
			c.Send(make([]byte, 8<<20))
			testkit.Await(t, "the connection is blocked", func() bool { return value(t, s.metrics.blocked) == 1 })
		}

		_ = p.tcp.SetLinger(0)
		_ = p.tcp.Close()
		if r := h.reason(t); r != ReasonReset {
			t.Fatalf("blocked=%v: close reason = %v, want ReasonReset", blocked, r)
		}

		testkit.Await(t, "the connection is closed", func() bool { return s.Count() == 0 })
		if n := value(t, s.metrics.blocked); n != 0 {
			t.Fatalf("blocked connections = %v, want 0", n)
		}

		c.Send(call(1, "to nobody"))
		c.Close()
	}
}

// The kernel reuses the file descriptor of a closed socket at once. Data sent to a closed connection must never reach the next one with
// the same descriptor.
func TestChurn(t *testing.T) {
	h := newEcho()
	s := start(t, h, nil)
	stop := make(chan struct{})
	var pushers sync.WaitGroup
	for range 2 {
		pushers.Go(func() {
			for {
				h.mu.Lock()
				all := make([]*Conn, 0, len(h.conns))
				for _, c := range h.conns {
					all = append(all, c)
				}
				h.mu.Unlock()

				for i, c := range all {
					c.Send(wire.AppendPush(nil, "", 0, c.Player(), nil))
					if i%64 == 0 {
						runtime.Gosched()
					}
				}

				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}

	var clients sync.WaitGroup
	for i := range 16 {
		clients.Go(func() {
			for n := range 60 {
				name := fmt.Sprintf("p%d-%d", i, n)
				if err := visit(s, name, n%3); err != nil {
					t.Errorf("%s: %v", name, err)
					return
				}
			}
		})
	}

	clients.Wait()
	close(stop)
	pushers.Wait()
	testkit.Await(t, "all connections are closed", func() bool { return s.Count() == 0 })
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.ends != 16*60 || len(h.conns) != 16*60 {
		t.Fatalf("connections, Closed calls = %d, %d, want 960 each", len(h.conns), h.ends)
	}
}

// visit logs in, reads 20 frames that must be its own, and leaves in one of three ways.
func visit(s *Server, name string, how int) error {
	conn, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	_ = conn.SetDeadline(time.Now().Add(patience))
	if _, err := conn.Write(append(helloFrame(name), call(1, name)...)); err != nil {
		return err
	}

	var head [4]byte
	for range 20 {
		if _, err := io.ReadFull(conn, head[:]); err != nil {
			return err
		}
		body := make([]byte, frameLen(head[:]))
		if _, err := io.ReadFull(conn, body); err != nil {
			return err
		}
		if f, ok := wire.ParsePush(body); ok && string(f.Event) != name {
			return fmt.Errorf("got a push for %s", f.Event)
		} else if !ok && !bytes.Contains(body, []byte(name)) {
			return fmt.Errorf("got a frame of somebody else: %q", body)
		}
	}

	switch how {
	case 0:
		_ = conn.(*net.TCPConn).SetLinger(0)
	case 1:
		_, err = conn.Write(wire.AppendBye(nil))
	}
	return err
}

// Thousands of connections get GOAWAY and are closed, without a goroutine for each.
func TestShutdownOfThousands(t *testing.T) {
	const n = 3000
	s := start(t, newEcho(), nil)
	before := runtime.NumGoroutine()

	conns := make([]net.Conn, n)
	for i := range conns {
		conn, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(3 * patience))
		t.Cleanup(func() { _ = conn.Close() })
		if _, err := conn.Write(helloFrame("ann")); err != nil {
			t.Fatal(err)
		}
		conns[i] = conn
	}

	for _, conn := range conns { // wait for WELCOME, which a shutdown during the login would replace
		header := make([]byte, 4)
		_, err := io.ReadFull(conn, header)
		testkit.Must(t, err)
		_, err = io.ReadFull(conn, make([]byte, frameLen(header)))
		testkit.Must(t, err)
	}
	if g := runtime.NumGoroutine() - before; (g > 100) != (len(s.loops) == 0) {
		t.Fatalf("%d new goroutines with %d connections and %d loops, want over 100 only without loops", g, n, len(s.loops))
	}

	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
		defer cancel()
		done <- s.Shutdown(ctx, protocol.CodeShutdown, "bye", func() int64 { return 5 })
	}()

	for _, conn := range conns {
		b, err := io.ReadAll(conn)
		if err != nil {
			t.Fatal(err)
		}
		if g, ok := wire.ParseGoaway(b[4:]); !ok || g.Code != protocol.CodeShutdown || g.RetryMS != 5 {
			t.Fatalf("GOAWAY = %+v, want shutdown with RetryMS 5", g)
		}
		_ = conn.Close()
	}

	if err := <-done; err != nil {
		t.Fatal(err)
	}
}
