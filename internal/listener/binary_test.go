package listener

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestEcho(t *testing.T) {
	h := newEcho()
	s := start(t, h, nil)
	p := dial(t, s)
	p.send(helloFrame("ann"), call(1, "before welcome"), call(0, "cast"), call(2, "b"))

	if w, ok := wire.ParseWelcome(p.frame()); !ok || w.Player != "ann" {
		t.Fatalf("WELCOME = %+v, want player ann", w)
	}

	p.expectReply(1, "before welcome")
	p.expectReply(2, "b")
	p.send(wire.AppendPing(nil, wire.AppendStr(nil, "t")))
	b := p.frame()
	sent, _ := wire.ParsePong(b)
	if at, ok := wire.PongTime(b); !ok || !bytes.Equal(sent, wire.AppendStr(nil, "t")) ||
		time.Since(time.UnixMilli(at)).Abs() > patience {
		t.Fatalf("frame = % x, want PONG with the PING's payload and the current time", b)
	}

	c := h.only(t)
	if c.ID() == 0 || c.Player() != "ann" || c.Role() != part.AnyRole || c.Text() || !c.RemoteAddr().Addr().IsLoopback() {
		t.Fatalf("ID, Player, Role, Text, RemoteAddr = %d, %q, %q, %v, %v, want ann's binary loopback connection",
			c.ID(), c.Player(), c.Role(), c.Text(), c.RemoteAddr())
	}

	p.send(call(3, "last"), wire.AppendBye(nil), call(4, "after bye"))
	p.expectReply(3, "last")
	p.expectEnd()
	if r := h.reason(t); r != ReasonBye || h.byes != 1 || len(h.calls) != 4 {
		t.Fatalf("close reason = %v, BYEs = %d, calls = %q, want ReasonBye, 1 BYE, 4 calls", r, h.byes, h.calls)
	}
}

func TestPong_HasClusterTime(t *testing.T) {
	cluster := clock.New()
	cluster.Follow(time.Now().Add(time.Hour), 0, time.Now(), true)
	p := dial(t, start(t, newEcho(), func(o *Options) { o.ClusterClock = cluster }))
	p.send(helloFrame("ann"))
	p.frame()

	p.send(wire.AppendPing(nil, wire.AppendStr(nil, "t")))
	at, _ := wire.PongTime(p.frame())
	if ahead := time.Until(time.UnixMilli(at)); ahead < time.Hour-patience {
		t.Errorf("the time in PONG is %v ahead of the time of day, want 1h like cluster time", ahead)
	}
}

// The frames are the same, wherever the stream of bytes is cut.
func TestFrames_SplitAcrossReads(t *testing.T) {
	h := newEcho()
	s := start(t, h, nil)
	var all []byte
	all = append(all, helloFrame("ann")...)
	const calls = 300
	for i := range calls {
		all = append(all, call(uint64(i+1), strings.Repeat("x", i%7*i%97))...)
		all = append(all, wire.AppendPong(nil, nil)...)
	}

	for seed := range tier.Seeds(t, 6, 0) {
		r := rand.New(rand.NewPCG(seed, 0))
		p := dial(t, s)
		go func() {
			for b := all; len(b) > 0; {
				n := min(1+r.IntN([]int{1, 10, 80, 270, 640, 2160}[seed%6]), len(b))
				if _, err := p.Write(b[:n]); err != nil {
					return
				}
				b = b[n:]
			}
		}()

		if _, ok := wire.ParseWelcome(p.frame()); !ok {
			t.Fatal("the first frame is not WELCOME")
		}
		for i := range calls {
			p.expectReply(uint64(i+1), strings.Repeat("x", i%7*i%97))
		}
		_ = p.Close()
	}
}

func TestLargestFrame(t *testing.T) {
	s := start(t, newEcho(), nil)
	p := dial(t, s)
	p.hello("ann")
	head := len(call(1, "")) - 4 + 2 // str 16 has 2 bytes more than a short one
	text := strings.Repeat("y", protocol.MaxFrameIn-head)

	f := call(1, text)
	if frameLen(f) != protocol.MaxFrameIn {
		t.Fatalf("test frame = %d bytes, want MaxFrameIn", frameLen(f))
	}
	for ref := range uint64(3) {
		p.send(call(ref+1, text))
		p.expectReply(ref+1, text)
	}

	p.send(call(9, text+"z")[:4])
	if g := p.expectGoaway(protocol.CodeFrameTooLarge); g.RetryMS != -1 {
		t.Fatalf("RetryMS = %d, want -1", g.RetryMS)
	}
}

func raw(body ...byte) []byte { return append([]byte{0, 0, 0, byte(len(body))}, body...) }

func TestBinary_RejectsInvalidFrames(t *testing.T) {
	hello := helloFrame("ann")
	withV := func(h wire.Hello) []byte { h.V = 1; return wire.AppendHello(nil, h) }
	tests := []struct {
		name  string
		login bool
		sent  []byte
		code  protocol.Code
	}{
		{"call first", false, call(1, "x"), protocol.CodeHelloRequired},
		{"ping first", false, wire.AppendPing(nil, nil), protocol.CodeHelloRequired},
		{"length 0", false, []byte{0, 0, 0, 0}, protocol.CodeBadFrame},
		{"16385 before welcome, header only", false, []byte{0, 0, 0x40, 1}, protocol.CodeFrameTooLarge},
		{"4 GiB", false, []byte{0, 0xff, 0xff, 0xff}, protocol.CodeFrameTooLarge},
		{"no array", false, raw(0xc0), protocol.CodeBadFrame},
		{"version 2", false, wire.AppendHello(nil, wire.Hello{V: 2, Name: "ann", HasName: true}), protocol.CodeBadVersion},
		{"no version", false, wire.AppendHello(nil, wire.Hello{Name: "ann", HasName: true}), protocol.CodeBadVersion},
		{"no name", false, withV(wire.Hello{}), protocol.CodeBadName},
		{"token instead of name", false, withV(wire.Hello{Token: "x", HasToken: true}), protocol.CodeBadName},
		{"bad name", false, withV(wire.Hello{Name: "a b", HasName: true}), protocol.CodeBadName},
		{"name is a number", false, raw(0x92, 1, 0x82, 0xa1, 'v', 1, 0xa4, 'n', 'a', 'm', 'e', 7), protocol.CodeBadFrame},
		{"second hello", true, hello, protocol.CodeBadFrame},
		{"server's kind", true, wire.AppendReply(nil, 1, nil), protocol.CodeBadFrame},
		{"unknown kind", true, raw(0x91, 77), protocol.CodeBadFrame},
		{"negative ref", true, raw(0x94, 3, 0xff, 0xa0, 0xa0), protocol.CodeBadFrame},
		{"event is a map", true, raw(0x94, 3, 1, 0xa0, 0x80), protocol.CodeBadFrame},
		{"trailing byte", true, raw(0x91, 9, 9), protocol.CodeBadFrame},
		{"ext outside a payload", true, raw(0x92, 6, 0xd4, 74, 0), protocol.CodeBadFrame},
		{"bomb", true, raw(0x95, 3, 1, 0xa0, 0xa1, 'e', 0xdd, 0xff, 0xff, 0xff, 0xff), protocol.CodeBadFrame},
		{"deep", true, raw(bytes.Repeat([]byte{0x91}, 100)...), protocol.CodeBadFrame},
		{"65537 after welcome", true, []byte{0, 1, 0, 1}, protocol.CodeFrameTooLarge},
	}

	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			h := newEcho()
			s := start(t, h, func(o *Options) { o.Addrs = func() []string { return []string{"127.0.0.9:7300"} } })
			p := dial(t, s)
			if tc.login {
				p.hello("ann")
				p.send(call(5, "before the mistake"))
				p.expectReply(5, "before the mistake")
			}

			p.send(tc.sent)
			g := p.expectGoaway(tc.code)
			if g.RetryMS != -1 || len(g.Addrs) != 1 || g.Reason == "" {
				t.Fatalf("GOAWAY = %+v, want RetryMS -1, one address and a reason", g)
			}

			if tc.login {
				if r := h.reason(t); string(r) != string(tc.code) {
					t.Fatalf("close reason = %v, want the GOAWAY code", r)
				}
			}

			testkit.Await(t, "the connection is closed", func() bool { return s.Count() == 0 })
			if len(h.hellos) > 0 != tc.login {
				t.Fatalf("Hello calls = %d, want one only after a valid login", len(h.hellos))
			}
		})
	}
}

func TestDialect_Missing(t *testing.T) {
	for _, first := range []string{"\x01", "\x80abc", "\x16\x03\x01\x00\x05hello", "\n\x01", "\xff"} {
		t.Run(fmt.Sprintf("%q", first), func(t *testing.T) {
			s := start(t, newEcho(), nil)
			p := dial(t, s)
			p.send([]byte(first))
			p.expectClosed()
			testkit.Await(t, "the connection is closed", func() bool { return s.Count() == 0 })
		})
	}
}

// A client violates the protocol while it is still sending. It must still be able to read why it was disconnected.
func TestGoaway_SurvivesUnreadInput(t *testing.T) {
	s := start(t, newEcho(), nil)
	for range 20 {
		p := dial(t, s)
		p.send(append(raw(0xc0), bytes.Repeat([]byte("junk"), 4000)...))
		p.expectGoaway(protocol.CodeBadFrame)
	}
}

func TestTokens(t *testing.T) {
	h := newEcho()
	s := start(t, h, func(o *Options) {
		o.Authenticate = func(token string) (Identity, protocol.Code, error) {
			switch token {
			case "good":
				return Identity{Player: "ann", Role: "host"}, protocol.CodeOK, nil
			case "odd":
				return Identity{Player: "not a name"}, protocol.CodeOK, nil
			case "old":
				return Identity{}, protocol.CodeExpiredToken, errors.New("expired an hour ago")
			}
			return Identity{}, protocol.CodeBadToken, errors.New("signature")
		}
	})

	for _, tc := range []struct {
		h    wire.Hello
		code protocol.Code
	}{
		{wire.Hello{V: 1, Name: "ann", HasName: true}, protocol.CodeBadToken},
		{wire.Hello{V: 1, Token: "stolen", HasToken: true}, protocol.CodeBadToken},
		{wire.Hello{V: 1, Token: "odd", HasToken: true}, protocol.CodeBadToken},
		{wire.Hello{V: 1, Token: "old", HasToken: true}, protocol.CodeExpiredToken},
	} {
		p := dial(t, s)
		p.send(wire.AppendHello(nil, tc.h))
		p.expectGoaway(tc.code)
	}

	p := dial(t, s)
	p.send(wire.AppendHello(nil, wire.Hello{V: 1, Token: "good", HasToken: true, Name: "bob", HasName: true}))
	if w, _ := wire.ParseWelcome(p.frame()); w.Player != "ann" {
		t.Fatalf("WELCOME = %+v, want the token's player ann", w)
	}
	if c := h.only(t); c.Role() != "host" {
		t.Fatalf("Role = %q, want host", c.Role())
	}
}

func TestHeldBeforeWelcome(t *testing.T) {
	h := newEcho()
	h.mute = func(*Conn) bool { return true }
	s := start(t, h, nil)
	p := dial(t, s)
	p.send(helloFrame("ann"), call(1, "early"))
	c := h.only(t)
	testkit.Await(t, "the handler has the call sent before WELCOME",
		func() bool { h.mu.Lock(); defer h.mu.Unlock(); return len(h.calls) == 1 })
	c.Send(wire.AppendPush(nil, "chat:x", 1, "said", nil))
	c.Send(wire.AppendPush(nil, "chat:x", 2, "said", nil))
	c.Welcome(welcomeFrame("ann"))
	c.Welcome(welcomeFrame("again"))
	c.Send(wire.AppendPush(nil, "chat:x", 3, "said", nil))

	if w, ok := wire.ParseWelcome(p.frame()); !ok || w.Player != "ann" {
		t.Fatalf("first frame = %+v, want WELCOME for ann", w)
	}

	p.expectReply(1, "early")
	for i := range uint64(3) {
		if f, ok := wire.ParsePush(p.frame()); !ok || f.Offset != i+1 {
			t.Fatalf("push %+v, want offset %d", f, i+1)
		}
	}
}

func TestHeldInput_OverLimit(t *testing.T) {
	h := newEcho()
	h.mute = func(*Conn) bool { return true }
	s := start(t, h, func(o *Options) { o.SendQueueBytes = 1000 })
	p := dial(t, s)
	p.send(helloFrame("ann"))
	c := h.only(t)
	c.Send(make([]byte, backlogFactor*1000-100))
	c.Send(make([]byte, 101))
	p.expectGoaway(protocol.CodeSlowConsumer)

	if r := h.reason(t); r != ReasonSlowConsumer {
		t.Fatalf("close reason = %v, want ReasonSlowConsumer", r)
	}
}

func TestGoawayAndClose(t *testing.T) {
	h := newEcho()
	s := start(t, h, nil)
	p := dial(t, s)
	p.hello("ann")
	c := h.only(t)
	c.Goaway(protocol.CodeReplaced, "elsewhere", -1)
	c.Goaway(protocol.CodeKicked, "second", -1)
	c.Send(call(1, "dropped"))

	if g := p.expectGoaway(protocol.CodeReplaced); g.Reason != "elsewhere" {
		t.Fatalf("GOAWAY = %+v, want the first reason, elsewhere", g)
	}
	if r := h.reason(t); r != Reason(protocol.CodeReplaced) {
		t.Fatalf("close reason = %v, want replaced", r)
	}

	c.Send(call(1, "dropped too"))
	c.Close()

	h = newEcho()
	s = start(t, h, nil)
	p = dial(t, s)
	p.hello("bob")
	c = h.only(t)
	c.Send(wire.AppendPush(nil, "", 1, "last", nil))
	c.Close()

	if f, ok := wire.ParsePush(p.frame()); !ok || string(f.Event) != "last" {
		t.Fatal("the push sent before Close did not arrive")
	}

	p.expectEnd()
	if r := h.reason(t); r != ReasonClosed {
		t.Fatalf("close reason = %v, want ReasonClosed", r)
	}
}

func TestPeerCloses(t *testing.T) {
	h := newEcho()
	s := start(t, h, nil)
	p := dial(t, s)
	p.hello("ann")
	p.send(call(1, "with the end"))
	_ = p.Close()

	if r := h.reason(t); r != ReasonPeer && r != ReasonReset {
		t.Fatalf("close reason = %v, want ReasonPeer or ReasonReset", r)
	}
	if len(h.calls) != 1 {
		t.Fatalf("calls = %q, want one", h.calls)
	}
}

// late is a handler that leaves replies, and the close after BYE, to the test.
type late struct {
	collector
	bye chan *Conn
}

func (h *late) Bye(c *Conn) { h.bye <- c }

func TestBye_WaitsForReplies(t *testing.T) {
	h := &late{got: make(chan uint64, 4), bye: make(chan *Conn, 4)}
	p := dial(t, start(t, h, nil))
	p.send(helloFrame("ann"), call(1, "x"), wire.AppendBye(nil))
	if w, ok := wire.ParseWelcome(p.frame()); !ok || w.Player != "ann" {
		t.Fatal("the first frame is not WELCOME for ann")
	}

	c := <-h.bye
	c.Send(wire.AppendReply(nil, 1, part.EmptyMap))
	c.Close()
	if r, ok := wire.ParseReply(p.frame()); !ok || r.Ref != 1 {
		t.Fatal("the reply to a call before BYE was lost")
	}
	p.expectEnd()
}
