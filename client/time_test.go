package client

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// bubble runs f on a fake clock, with a client that is logged in.
func bubble(t *testing.T, o Options, f func(t *testing.T, c *Client, s *fakeServer, p *peer)) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		o.Dialer = dialer
		got := dial(t, o, s.addr)
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()
		f(t, c, s, p)
	})
}

func TestRetry_UsesSameRef(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, _ *fakeServer, p *peer) {
		begin := time.Now()
		r := goCall(t.Context(), c, "x")
		ref := p.call().Ref
		p.send(wire.AppendReplyError(nil, ref, protocol.CodeRateLimited, "slow down", 700))

		if again := p.call(); again.Ref != ref {
			t.Fatalf("ref of the retry = %d, want %d", again.Ref, ref)
		}
		if d := time.Since(begin); d < 700*time.Millisecond || d > 900*time.Millisecond {
			t.Fatalf("retry delay = %v, want 700ms to 900ms", d)
		}

		p.send(wire.AppendReplyError(nil, ref, protocol.CodeMoved, "", -1))
		p.call()
		p.ok(ref, []byte{1})
		if a := <-r; a.err != nil {
			t.Fatal(a.err)
		}
		if n := c.Stats().Retries; n != 2 {
			t.Fatalf("Stats.Retries = %d, want 2", n)
		}

		r = goCall(t.Context(), c, "poison")
		p.send(wire.AppendReplyError(nil, p.call().Ref, protocol.CodeInternal, "panic", 10))
		wantCode(t, (<-r).err, protocol.CodeInternal)
	})
}

func TestRetry_StopsWithContext(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, _ *fakeServer, p *peer) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()

		begin := time.Now()
		r := goCall(ctx, c, "x")
		for {
			select {
			case b := <-p.frames:
				call, _ := wire.ParseCall(b)
				p.send(wire.AppendReplyError(nil, call.Ref, protocol.CodeBusy, "full", -1))
				continue
			case a := <-r:
				wantCode(t, a.err, protocol.CodeBusy)
			}
			break
		}

		if d := time.Since(begin); d > 2*time.Second {
			t.Fatalf("Call returned after %v, want at most 2s", d)
		}
		if queued(c) != 0 {
			t.Fatal("the call's slot was not released")
		}
	})
}

func TestLostSession_FailsPendingRetry(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, s *fakeServer, p *peer) {
		r := goCall(t.Context(), c, "durable")
		p.send(wire.AppendReplyError(nil, p.call().Ref, protocol.CodeUnavailable, "in doubt", 5000))
		synctest.Wait()
		p.conn.Close()
		s.accept().welcome("s2", false)
		wantErr(t, (<-r).err, ErrSessionLost)
	})
}

func TestCall_TimesOut(t *testing.T) {
	bubble(t, Options{CallTimeout: 3 * time.Second}, func(t *testing.T, c *Client, _ *fakeServer, p *peer) {
		begin := time.Now()
		r := goCall(context.Background(), c, "x")
		wantErr(t, (<-r).err, context.DeadlineExceeded)
		if d := time.Since(begin); d != 3*time.Second {
			t.Fatalf("Call timed out after %v, want 3s", d)
		}
	})
}

func TestPing_RepliesAndDetectsSilence(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, s *fakeServer, p *peer) {
		p.send(wire.AppendPing(nil, []byte{0x2a}))
		if v, ok := wire.ParsePong(p.read()); !ok || v[0] != 0x2a {
			t.Fatalf("ParsePong = %x, %v; want 2a, true", v, ok)
		}

		begin := time.Now()
		sent, ok := wire.ParsePing(p.read())
		if !ok || time.Since(begin) != 15*time.Second+minGrace {
			t.Fatalf("the client sent a frame after %v, want a PING after 15s", time.Since(begin))
		}

		p.send(wire.AppendPong(nil, sent)) // the server is alive, so the client resets its timer
		begin = time.Now()
		if _, ok := wire.ParsePing(p.read()); !ok || time.Since(begin) != 15*time.Second+minGrace {
			t.Fatalf("the client sent a frame after %v, want a second PING after 15s", time.Since(begin))
		}

		p.ended()
		if d := time.Since(begin); d != 30*time.Second+2*minGrace {
			t.Fatalf("the client disconnected after %v, want 30s (two heartbeats)", d)
		}
		s.accept().welcome("s1", true)
	})
}

func TestServerTimeAndLatency(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, _ *fakeServer, p *peer) {
		sent, ok := wire.ParsePing(<-p.greeting)
		time.Sleep(40 * time.Millisecond)
		p.send(wire.AppendServerPong(nil, sent, time.Now().Add(time.Hour).UnixMilli()))
		synctest.Wait()
		if d := c.Latency(); !ok || d != 40*time.Millisecond {
			t.Errorf("Latency = %v, want 40ms", d)
		}
		if ahead := time.Until(c.ServerTime()); ahead != time.Hour+20*time.Millisecond { // the PONG took half of the 40 ms
			t.Errorf("ServerTime is ahead by %v, want 1h and 20ms", ahead)
		}
		p.send(wire.AppendServerPong(nil, wire.AppendUint(nil, 1<<62), 1)) // matches no PING of this client
		synctest.Wait()
		if c.Latency() != 40*time.Millisecond {
			t.Error("an unsolicited PONG changed Latency")
		}
	})
}

// A PONG that waited for a slow callback shifts the clock only a little, and is measured again.
func TestClock_LatePong(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, _ *fakeServer, p *peer) {
		sent, _ := wire.ParsePing(<-p.greeting)
		pong := wire.AppendServerPong(nil, sent, time.Now().UnixMilli())
		time.Sleep(4 * time.Second)
		p.send(pong)
		sent, _ = wire.ParsePing(<-p.greeting)

		if off := time.Until(c.ServerTime()).Abs(); off > slowPong {
			t.Errorf("clock error = %v, want at most %v", off, slowPong)
		}

		p.send(wire.AppendServerPong(nil, sent, time.Now().UnixMilli()))
		synctest.Wait()
		if off := time.Until(c.ServerTime()); off != 0 || c.Latency() != 0 {
			t.Errorf("after the second PONG: clock error = %v, Latency = %v; want 0, 0", off, c.Latency())
		}

		sent, _ = wire.ParsePing(<-p.greeting) // after a heartbeat of silence; a full uplink delays this PING and the next one
		for range 2 {
			time.Sleep(4 * time.Second)
			p.send(wire.AppendServerPong(nil, sent, time.Now().UnixMilli()))
			synctest.Wait()
			if off := time.Until(c.ServerTime()); off != 0 {
				t.Errorf("clock error after a slow PING = %v, want 0", off)
			}
			sent, _ = wire.ParsePing(<-p.greeting)
		}
	})
}

func TestFrame_PartialSurvivesHeartbeat(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, _ *fakeServer, p *peer) {
		r := goCall(t.Context(), c, "x")
		frame := wire.AppendReply(nil, p.call().Ref, []byte{9})
		p.send(frame[:7])
		if _, ok := wire.ParsePing(p.read()); !ok {
			t.Fatal("the next frame is not a PING")
		}
		p.send(frame[7:])
		if a := <-r; a.err != nil || a.payload[0] != 9 {
			t.Fatalf("Call = %v, %v; want [9], nil", a.payload, a.err)
		}
	})
}

func TestReconnect_BacksOff(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var at []time.Time
		s, up := servePipe(t)
		refuse := false
		got := dial(t, Options{Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
			if refuse {
				at = append(at, time.Now())
				if len(at) < 12 {
					return nil, errors.New("refused")
				}
			}
			return up(ctx, addr)
		}}, "one")

		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()

		refuse = true
		p.conn.Close()
		s.accept().welcome("s1", true)

		for i := 1; i < len(at); i++ {
			d := at[i].Sub(at[i-1])
			top := min(50*time.Millisecond<<i, 5*time.Second)
			if d < top/2 || d > top {
				t.Errorf("backoff %d = %v, want %v to %v", i, d, top/2, top)
			}
		}

		if len(at) != 12 {
			t.Fatalf("dial attempts = %d, want 12", len(at))
		}
	})
}

func TestReconnect_BacksOffAfterShortConnections(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialer := servePipe(t)
		got := dial(t, Options{Dialer: dialer}, "one")
		p := s.accept()
		p.welcome("s1", false)
		c := <-got
		defer c.Abort()
		begin := time.Now()
		for range 10 {
			p.conn.Close()
			p = s.accept()
			p.welcome("s1", true)
		}
		if d := time.Since(begin); d < 5*time.Second {
			t.Fatalf("ten reconnects took %v, want at least 5s", d)
		}
	})
}

func TestGoaway_RespectsRetryDelay(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, s *fakeServer, p *peer) {
		begin := time.Now()
		p.send(wire.AppendGoaway(nil, wire.Goaway{Code: protocol.CodeShutdown, Reason: "restart", RetryMS: 4000}))
		s.accept().welcome("s1", true)
		if d := time.Since(begin); d < 4*time.Second || d > 5*time.Second {
			t.Fatalf("the client reconnected after %v, want 4s to 5s", d)
		}
	})
}

func TestCallback_SlowAppliesBackpressure(t *testing.T) {
	gate := make(chan struct{})
	var seen []uint64
	bubble(t, Options{PushQueue: 4, OnPush: func(p Push) {
		<-gate
		seen = append(seen, p.Offset)
	}}, func(t *testing.T, c *Client, _ *fakeServer, p *peer) {
		gate = make(chan struct{}) // must be created inside the bubble
		go func() {
			for i := range uint64(20) {
				p.push("", i+1)
			}
		}()

		time.Sleep(time.Second)
		c.mu.Lock()
		read := c.seen.lastOffset("")
		c.mu.Unlock()

		if read > 6 {
			t.Fatalf("pushes read = %d, want at most 6 with a queue of 4", read)
		}

		close(gate)
		time.Sleep(time.Second)
		synctest.Wait()

		for i, offset := range seen {
			if offset != uint64(i+1) {
				t.Fatalf("offsets = %v, want 1 to 20 in order", seen)
			}
		}

		if len(seen) != 20 {
			t.Fatalf("pushes delivered = %d, want 20", len(seen))
		}
	})
}

func TestDial_TimesOut(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		begin := time.Now()
		_, err := Dial(t.Context(), []string{"a", "b"}, Options{Name: "ann",
			Dialer: func(ctx context.Context, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() }})
		wantErr(t, err, context.DeadlineExceeded)
		if d := time.Since(begin); d != 15*time.Second {
			t.Fatalf("Dial timed out after %v, want 15s", d)
		}
	})
}

func TestClose_RespectsByeTimeout(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, _ *fakeServer, p *peer) {
		p.ignoresBye = true
		begin := time.Now()
		c.Close()
		if d := time.Since(begin); d > byeTimeout {
			t.Fatalf("Close took %v, want at most %v", d, byeTimeout)
		}
	})
}

func TestPing_SparesSlowNode(t *testing.T) {
	bubble(t, Options{}, func(t *testing.T, c *Client, _ *fakeServer, p *peer) {
		pingAfter := func(want time.Duration) []byte {
			t.Helper()
			want += minGrace
			begin := time.Now()
			sent, ok := wire.ParsePing(p.read())
			if took := time.Since(begin); !ok || took != want {
				t.Fatalf("frame is a PING = %v after %v, want true after %v", ok, took, want)
			}
			return sent
		}

		r := goCall(t.Context(), c, "slow")
		ref := p.call().Ref
		sent := pingAfter(replyTimeout)
		time.Sleep(slowReplyTimeout - time.Millisecond)
		p.send(wire.AppendPong(nil, sent))
		pingAfter(slowReplyTimeout)
		p.ok(ref, []byte{9})
		<-r

		goCall(t.Context(), c, "dead")
		p.call()
		pingAfter(replyTimeout)
		begin := time.Now()
		p.ended()

		if late := time.Since(begin) - slowReplyTimeout; late < 0 || late > 200*time.Millisecond { // the backoff before the spare
			t.Errorf("the client disconnected %v after its PING, want about %v", time.Since(begin), slowReplyTimeout)
		}
	})
}
