package listener

import (
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestSilenceBeforeHello(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]string{"nothing": "", "half a header": "\x00\x00", "half a hello": "\x00\x00\x00\x09\x92",
		"JSON": "[1,", "words": "hel", "words without hello": "ping\n", "maybe GET": "GE"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newEcho()
			s := start(t, h, nil)
			p := dial(t, s)
			p.sendAndAwaitRead(s, []byte(first))
			timeout := s.opt.HelloTimeout
			if isProgram := underTest != nil || strings.ContainsAny(first, "\x00["); !isProgram {
				timeout = typingTimeout
			}
			c := awaitConn(t, s)
			awaitHelloTimeout(t, c, timeout)
			expectTimeout(t, c, timeout)

			got := p.frameOrEnd()
			said := strings.Contains(string(got), string(protocol.CodeHelloTimeout))
			if knows := first != "" && first != "GE"; said != knows {
				t.Fatalf("output = %q, want hello_timeout exactly if the dialect is known", got)
			}
			if len(h.hellos) > 0 {
				t.Fatal("Hello was called without a complete HELLO")
			}
		})
	}
}

// awaitHelloTimeout waits until the server has chosen this timeout. It does so shortly after it has counted the first bytes as read.
func awaitHelloTimeout(t *testing.T, c *Conn, timeout time.Duration) {
	t.Helper()
	testkit.Await(t, "the timeout is chosen", func() bool { return c.arrival.Load().mayBeTyped.Load() == (timeout == typingTimeout) })
}

// A client cannot extend the HELLO timeout by sending one byte at a time.
func TestDrippedHello(t *testing.T) {
	t.Parallel()
	s := start(t, newEcho(), nil)
	p := dial(t, s)
	c := awaitConn(t, s)
	p.sendAndAwaitRead(s, []byte{0, 0, 4, 0})
	awaitHelloTimeout(t, c, s.opt.HelloTimeout)
	p.drip(s, s.opt.HelloTimeout-time.Second)
	expectTimeout(t, c, time.Second)
	p.expectGoaway(protocol.CodeHelloTimeout)
}

// frameOrEnd returns all bytes that arrive until the connection closes.
func (p *peer) frameOrEnd() []byte {
	var all []byte
	buf := make([]byte, 4096)
	for {
		n, err := p.r.Read(buf)
		all = append(all, buf[:n]...)
		if err != nil {
			return all
		}
	}
}

// A large room can need minutes for the resumes of all its members. Only the handler knows whether a login is still queued.
func TestLogin_WaitsForWelcomeWithoutDeadline(t *testing.T) {
	t.Parallel()
	const queueTime = 10 * time.Minute
	for _, wantsPulse := range []bool{false, true} {
		h := slowLogin{newEcho(), make(chan *Conn, 1)}
		s := start(t, h, nil)
		p := dial(t, s)
		p.send(wire.AppendHello(nil, wire.Hello{V: 1, Name: "ann", HasName: true, WantsPulse: wantsPulse}))
		c := <-h.hellos

		for waited := time.Duration(0); waited < queueTime; waited += timing.ClientHeartbeat {
			before := value(t, s.metrics.pulses)
			s.clock.advance(timing.ClientHeartbeat)
			pulses := int(value(t, s.metrics.pulses) - before)
			if c.isClosing() || (pulses > 0) != wantsPulse {
				t.Fatalf("after %v: closed = %t with %d new pulses, want an open socket with pulses = %t", waited, c.isClosing(), pulses, wantsPulse)
			}
			for range pulses {
				p.expectPulse(0)
			}
		}

		c.Welcome(welcomeFrame("ann"))
		if _, ok := wire.ParseWelcome(p.frame()); !ok {
			t.Fatal("the next frame is no WELCOME")
		}
		expectTimeout(t, c, 2*s.opt.Heartbeat) // a client that has vanished meanwhile is noticed now
	}
}

func TestUnfinishedFrame(t *testing.T) {
	t.Parallel()
	for _, hello := range []string{"", "[1,{\"v\":1,\"name\":\"ann\"}]\n", "hello ann\n"} {
		h := newEcho()
		s := start(t, h, nil)
		p := dial(t, s)
		expectFrameTimeout := func() {
			c := h.only(t)
			testkit.Await(t, "a partial frame", func() bool { return c.partialSince.Load() > 0 })
			expectTimeout(t, c, s.opt.FrameTimeout)
		}

		if hello == "" {
			p.hello("ann")
			p.send(call(1, "whole"), call(2, "cut short")[:9])
			p.expectReply(1, "whole")
			expectFrameTimeout()
			p.expectGoaway(protocol.CodeIdle)
		} else {
			p.send([]byte(hello + "[3"))
			expectFrameTimeout()
			if got := string(p.frameOrEnd()); !strings.Contains(got, "idle") {
				t.Fatalf("output = %q, want it to contain idle", got)
			}
			_ = p.Close()
		}

		if r := h.reason(t); r != Reason(protocol.CodeIdle) {
			t.Fatalf("close reason = %v, want idle", r)
		}
	}
}

func TestHeartbeat(t *testing.T) {
	t.Parallel()
	h := newEcho()
	s := start(t, h, nil)
	p := dial(t, s)
	p.hello("ann")
	c := h.only(t)

	expectPing := func() []byte {
		t.Helper()
		s.clock.advance(s.opt.Heartbeat - tick)
		c.Send(wire.AppendReply(nil, 1, wire.AppendStr(nil, "no PING yet")))
		p.expectReply(1, "no PING yet")

		s.clock.advance(2 * tick)
		v, ok := wire.ParsePing(p.frame())
		if !ok {
			t.Fatal("the frame after the heartbeat interval is not PING")
		}
		return v
	}

	for range 2 { // each reply to a PING keeps the connection open
		p.send(wire.AppendPong(nil, expectPing()))
		testkit.Await(t, "the server has read PONG", func() bool { return c.lastFrameAt.Load() == s.clock.now() })
	}

	expectPing()
	expectTimeout(t, c, s.opt.Heartbeat-tick)
	if g := p.expectGoaway(protocol.CodeIdle); g.RetryMS < 0 {
		t.Fatalf("RetryMS = %d, want at least 0", g.RetryMS)
	}
	if r := h.reason(t); r != Reason(protocol.CodeIdle) {
		t.Fatalf("close reason = %v, want idle", r)
	}
}

// Bytes that never become a complete frame do not keep a connection open.
func TestIdleTimeout_IgnoresPartialFrames(t *testing.T) {
	t.Parallel()
	h := newEcho()
	s := start(t, h, func(o *Options) { o.FrameTimeout = time.Hour })
	p := dial(t, s)
	p.hello("ann")
	p.sendAndAwaitRead(s, call(1, strings.Repeat("x", 60_000))[:10])
	p.drip(s, 2*s.opt.Heartbeat-time.Second)
	expectTimeout(t, h.only(t), time.Second)
	if r := h.reason(t); r != Reason(protocol.CodeIdle) {
		t.Fatalf("close reason = %v, want idle", r)
	}
}

func TestIdleWords(t *testing.T) {
	t.Parallel()
	h := newEcho()
	s := start(t, h, nil)
	p := dial(t, s)
	p.send([]byte("hello ann\n"))
	p.line()
	expectTimeout(t, h.only(t), s.opt.IdleWord)
	p.expectLine("-idle the connection was idle for too long") // and no PING came before it

	p.expectEnd()
}

// The handler learns of rate-limited calls before the next admitted call, or when the connection closes, so that it can forget their
// refs.
func TestRateLimit_ReportsRejectedCalls(t *testing.T) {
	h := newEcho()
	s := start(t, h, func(o *Options) {
		o.Rate = 50
		o.Burst = 3
	})
	over := func() []uint64 {
		h.mu.Lock()
		defer h.mu.Unlock()
		return slices.Clone(h.over)
	}

	p := dial(t, s)
	p.send(helloFrame("ann"))
	p.frame()
	var all []byte
	for ref := range uint64(20) {
		all = append(all, call(ref+1, "x")...)
	}

	p.send(all)
	var limited []uint64
	answer := func() bool {
		r, _ := wire.ParseReply(p.frame())
		if r.Status == protocol.CodeRateLimited {
			limited = append(limited, r.Ref)
		}
		return r.Status == protocol.CodeOK
	}

	for range 20 {
		answer()
	}
	for p.send(call(21, "x")); !answer(); {
		s.clock.advance(tick)
		p.send(call(21, "x"))
	}

	limited = slices.Compact(limited)
	if got := over(); len(limited) < 10 || !slices.Equal(got, limited) {
		t.Fatalf("rate-limited refs = %d, reported to the handler = %d, want the same 10 or more", limited, got)
	}

	p.send(all)
	for range 20 {
		answer()
	}

	p.Close()
	testkit.Await(t, "the close reports the remaining rate-limited refs", func() bool { return len(over()) == len(limited) })
}

func TestRateLimit_RejectsExcessFrames(t *testing.T) {
	h := newEcho()
	s := start(t, h, func(o *Options) {
		o.Rate = 1
		o.Burst = 3
	})
	p := dial(t, s)
	p.send(helloFrame("ann"))

	var all []byte
	for range 50 {
		all = append(all, wire.AppendPong(nil, nil)...) // does not count against the rate
	}
	for ref := range uint64(5) {
		all = append(all, call(ref+1, "x")...)
	}

	all = append(all, call(0, "cast")...)
	all = append(all, wire.AppendPing(nil, nil)...)
	p.send(all)
	p.frame()

	var ok, limited int
	for range 5 {
		r, isReply := wire.ParseReply(p.frame())
		switch {
		case !isReply:
			t.Fatal("the frame is not REPLY")
		case r.Status == protocol.CodeOK:
			ok++
		case r.Status == protocol.CodeRateLimited:
			limited++
			if f, _ := wire.ParseFailure(r.Payload); f.RetryMS < 1 || f.RetryMS > 1000 {
				t.Fatalf("failure = %+v, want RetryMS from 1 to 1000", f)
			}
		}
	}

	if ok != 3 || limited != 2 {
		t.Fatalf("ok, rate-limited replies = %d, %d, want 3, 2", ok, limited)
	}
	if a, b := value(t, s.metrics.dropped[dropCast]), value(t, s.metrics.dropped[dropPing]); a != 1 || b != 1 {
		t.Fatalf("dropped casts, pings = %v, %v, want 1, 1", a, b)
	}

	p.send(wire.AppendBye(nil))
	p.expectEnd()
}

func slowOptions(o *Options) {
	o.SendBuffer = 16 << 10
	o.SendQueueBytes = 64 << 10
}

func TestSlowClientByBytes(t *testing.T) {
	h := newEcho()
	s := start(t, h, slowOptions)
	p := dial(t, s)
	_ = p.tcp.SetReadBuffer(64 << 10)
	p.hello("ann")

	c := h.only(t)
	frame := wire.AppendPush(nil, "chat:x", 1, "said", wire.AppendStr(nil, strings.Repeat("x", 8000)))
	for {
		h.mu.Lock()
		over := len(h.closed) > 0
		h.mu.Unlock()

		if over {
			break
		}

		c.Send(frame)
		c.mu.Lock()
		queued := 0
		if c.sendQueue != nil {
			queued = cap(c.sendQueue.writing)
			for p := c.sendQueue.backlog.common.head; p != nil; p = p.next {
				queued += cap(p.bytes)
			}
		}
		c.mu.Unlock()

		if queued > 256<<10 {
			t.Fatalf("send queue capacity = %d bytes, want at most 256 KiB", queued)
		}
		runtime.Gosched()
	}

	if r := h.reason(t); r != ReasonSlowConsumer {
		t.Fatalf("close reason = %v, want ReasonSlowConsumer", r)
	}

	// The client still reads, but slowly. It gets whole frames and then GOAWAY, as long as the server waits.
	var last []byte
	for {
		body := p.frame()
		if k, _ := wire.FrameKind(body); k != wire.KindPush {
			last = body
			break
		}
	}

	if g, ok := wire.ParseGoaway(last); !ok || g.Code != protocol.CodeSlowConsumer {
		t.Fatalf("last frame = % x, want GOAWAY slow_consumer", last)
	}
	testkit.Await(t, "no connection is blocked", func() bool { return value(t, s.metrics.blocked) == 0 })
}

func TestSlowClientByTime(t *testing.T) {
	h := newEcho()
	s := start(t, h, func(o *Options) { slowOptions(o); o.SendQueueBytes = 8 << 20 })
	p := dial(t, s)
	_ = p.tcp.SetReadBuffer(64 << 10)
	p.hello("ann")
	c := h.only(t)
	c.Send(make([]byte, 1<<20)) // a single write into an empty send queue may exceed its limit
	s.clock.advance(s.opt.WriteTimeout - tick)
	if c.isClosing() {
		t.Fatalf("the connection was closed before its timeout of %v", s.opt.WriteTimeout)
	}
	// The client's kernel fills its buffer in real time, which counts as progress. TestWriteDeadline_NeedsOnlyProgress has the exact time.
	s.clock.advanceUntil(t, "the connection is closing", c.isClosing)

	if r := h.reason(t); r != ReasonSlowConsumer {
		t.Fatalf("close reason = %v, want ReasonSlowConsumer", r)
	}
	s.clock.advanceUntil(t, "the connection is closed", func() bool { return s.Count() == 0 })
}

// A client that reads slowly gets everything in order through the send queue.
func TestSendQueue_PreservesOrder(t *testing.T) {
	h := newEcho()
	s := start(t, h, func(o *Options) { o.SendBuffer = 4096; o.SendQueueBytes = 1 << 20 })
	p := dial(t, s)
	p.hello("ann")

	c := h.only(t)
	const n = 5000
	go func() {
		for i := range uint64(n) {
			for {
				c.mu.Lock()
				room := c.queuedBytes() < 500_000
				c.mu.Unlock()
				if room {
					break
				}
				runtime.Gosched()
			}
			c.Send(wire.AppendPush(nil, "x:", i+1, "e", wire.AppendStr(nil, strings.Repeat("y", int(i%900)))))
		}
	}()

	for i := range uint64(n) {
		f, ok := wire.ParsePush(p.frame())
		if !ok || f.Offset != i+1 {
			t.Fatalf("push offset = %d, want %d", f.Offset, i+1)
		}
	}

	testkit.Await(t, "no connection is blocked", func() bool { return value(t, s.metrics.blocked) == 0 })
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sendQueue != nil || c.blocked.Load() {
		t.Fatal("an idle connection still has a send queue or is blocked")
	}
}
