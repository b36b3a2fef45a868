package client

import (
	"context"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

func TestInPlay_LeavesSilentNodeQuickly(t *testing.T) {
	for _, callAfter := range []time.Duration{time.Hour, 4 * time.Second} { // a call must not postpone the disconnect
		bubble(t, Options{}, func(t *testing.T, c *Client, s *fakeServer, p *peer) {
			<-p.greeting
			p.send(wire.AppendPulse(nil, 4000))
			began := time.Now()
			defer time.AfterFunc(callAfter, func() { c.Start(t.Context(), "echo:", "x", nil) }).Stop()

			p.ended()
			if took := time.Since(began); took < 5*time.Second || took > 6*time.Second {
				t.Errorf("the client disconnected after %v, want 5s to 6s", took)
			}

			for _, want := range []time.Duration{2 * time.Second, 4 * time.Second, 8 * time.Second, 10 * time.Second} {
				p = s.accept()
				began = time.Now()
				p.ended()
				if took := time.Since(began); took != want+minGrace {
					t.Errorf("HELLO timed out after %v, want %v", took, want+minGrace)
				}
			}
		})
	}
}

func TestLogin_WaitsWhileServerSendsHeartbeats(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, _ *Client, s *fakeServer, p *peer) {
		<-p.greeting
		p.send(wire.AppendPulse(nil, 4000))
		p.ended()

		p = s.accept()
		for range 6 {
			p.send(wire.AppendPulse(nil, 0))
			time.Sleep(4 * time.Second)
		}
		began := time.Now()
		p.ended()
		if took, want := time.Since(began), 6*time.Second+minGrace; took != want {
			t.Errorf("the client gave up after another %v, want %v: 10s after the last heartbeat", took, want)
		}
	})
}

// lateConn is the connection of a process that is suspended whenever a read times out.
type lateConn struct {
	net.Conn
	timeouts *atomic.Int32
}

func (c lateConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if os.IsTimeout(err) {
		c.timeouts.Add(1)
		time.Sleep(time.Second)
	}
	return n, err
}

func TestClient_ReadsBeforeTimingOutAfterSuspend(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		var timeouts atomic.Int32
		got := dial(t, Options{Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dialer(ctx, addr)
			return lateConn{conn, &timeouts}, err
		}}, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		<-p.greeting
		p.send(wire.AppendPulse(nil, 4000))
		<-p.greeting // the PING after the silence
		time.Sleep(pulsePongTimeout + time.Millisecond)
		p.send(wire.AppendPulse(nil, 0)) // fails if the client closes the connection instead of reading
		if n := timeouts.Load(); n != 3 {
			t.Errorf("%d reads timed out, want 3: two before the PING, and one after it", n)
		}
	})
}

// unpolledConn is the connection of a saturated process, whose timers are punctual while its sockets wait to be polled. Once isBehind is
// set, the next frame is not noticed before the read has timed out.
type unpolledConn struct {
	net.Conn
	isBehind bool
	unread   []byte
}

func (c *unpolledConn) Read(b []byte) (int, error) {
	if len(c.unread) > 0 {
		n := copy(b, c.unread)
		c.unread = c.unread[n:]
		return n, nil
	}
	if !c.isBehind {
		return c.Conn.Read(b)
	}

	var err error
	c.isBehind = false
	c.unread, err = io.ReadAll(c.Conn) // until the deadline
	return 0, err
}

func TestClient_ReadsBeforeTimingOutWhenSaturated(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		got := dial(t, Options{HelloTimeout: time.Second, Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dialer(ctx, addr)
			return &unpolledConn{Conn: conn, isBehind: true}, err
		}}, s.addr)
		s.accept().welcome("s1", false)

		select {
		case c := <-got:
			c.Abort()
		case <-time.After(2 * time.Second):
			t.Fatal("the login has timed out, although WELCOME was in the socket")
		}
	})
}

func TestInPlay_KeepsBusyNodeUntilSpareIsReady(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		var dials, hanging atomic.Int32
		got := dial(t, Options{Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
			if dials.Add(1) == 1 {
				return dialer(ctx, addr)
			}
			hanging.Add(1)
			defer hanging.Add(-1)
			<-ctx.Done()
			return nil, ctx.Err()
		}}, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		<-p.greeting
		p.send(wire.AppendPulse(nil, 4000))
		time.Sleep(6 * time.Second)
		c.Start(t.Context(), "echo:", "x", nil)
		p.call()
		time.Sleep(4 * time.Second)
		if dials.Load() != 3 || hanging.Load() != 1 {
			t.Fatalf("%d dials, of which %d are open, want 3 and 1", dials.Load(), hanging.Load())
		}

		p.send(wire.AppendPulse(nil, 4000))
		time.Sleep(time.Second)
		if hanging.Load() != 0 {
			t.Error("the spare is still open after the node has spoken")
		}
		c.Start(t.Context(), "echo:", "y", nil)
		p.call()
	})
}
