package listener

import (
	"errors"
	"sync/atomic"
	"testing"

	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// undecided is a token whose key the test has not fetched yet.
type undecided struct {
	error
	waiting chan func()
}

func (u undecided) Await(decided func()) { u.waiting <- decided }

func TestHello_WaitsForNewKeys(t *testing.T) {
	var hasKey atomic.Bool
	h := newEcho()
	waiting := make(chan func(), 1)
	s := start(t, h, func(o *Options) {
		o.Authenticate = func(string) (Identity, protocol.Code, error) {
			if hasKey.Load() {
				return Identity{Player: "ann"}, "", nil
			}
			return Identity{}, protocol.CodeBadToken, undecided{errors.New("no such key"), waiting}
		}
	})

	login := func(more ...byte) (*peer, func()) {
		p := dial(t, s)
		p.send(append(wire.AppendHello(nil, wire.Hello{V: 1, Token: "t", HasToken: true}), more...))
		testkit.Await(t, "the HELLO waits for the key", func() bool { return len(waiting) == 1 })
		return p, <-waiting
	}

	forged, decided := login(call(1, "x")...)
	decided()
	forged.expectGoaway(protocol.CodeBadToken)

	impatient, decided := login(wire.AppendBye(nil)...)
	impatient.expectEnd()
	decided()

	good, decided := login(call(1, "before")...)
	hasKey.Store(true)
	decided()
	good.send(call(2, "after"))

	if w, ok := wire.ParseWelcome(good.frame()); !ok || w.Player != "ann" {
		t.Fatalf("WELCOME = %+v, want player ann", w)
	}

	good.expectReply(1, "before")
	good.expectReply(2, "after")
	h.mu.Lock()
	defer h.mu.Unlock()

	if len(h.hellos) != 1 || h.ends+h.byes != 0 {
		t.Errorf("Hello, Closed, Bye calls = %d, %d, %d, want 1, 0, 0", len(h.hellos), h.ends, h.byes)
	}
}

// A well-formed payload with an unsupported value fails its call, and the connection stays open.
func TestBadValue_KeepsConnectionOpen(t *testing.T) {
	s := start(t, newEcho(), nil)
	binary := dial(t, s)
	binary.hello("ann")

	for _, payload := range [][]byte{{0xd6, 0xff, 0, 0, 0, 0}, {0xc7, 2, wire.ExtJSON, '[', ']'}, {0x81, 0xa1, 'k', 0xd4, 1, 0}} {
		binary.send(wire.AppendCall(nil, 1, "echo:", "e", payload))
		if r, _ := wire.ParseReply(binary.frame()); r.Status != protocol.CodeInvalid {
			t.Errorf("reply to payload % x = %+v, want invalid", payload, r)
		}
	}

	web := browse(t, s)
	web.webHello()
	for _, payload := range []string{`{"gold":20000000000000000000}`, `-9223372036854775809`, `[1e999]`} {
		web.send(webFrame(webText, `[3,0,"echo:","e",`+payload+`]`), webFrame(webText, `[3,1,"echo:","e",`+payload+`]`))
		if got := web.message(webText); got[:14] != `[4,1,"invalid"` {
			t.Errorf("reply to payload %s = %s, want invalid", payload, got)
		}
	}
}

func TestTokenChecks_LimitedPerAddress(t *testing.T) {
	plainOnly(t)
	waiting := make(chan func(), maxTokenChecksPerAddr+2)
	s := start(t, newEcho(), func(o *Options) {
		behindProxy(o)
		o.Authenticate = func(string) (Identity, protocol.Code, error) {
			return Identity{}, protocol.CodeBadToken, undecided{errors.New("no such key"), waiting}
		}
	})
	login := func(from string) *peer {
		p := dial(t, s)
		p.send(proxyHeader(from), wire.AppendHello(nil, wire.Hello{V: 1, Token: "t", HasToken: true}))
		return p
	}

	for range maxTokenChecksPerAddr {
		login("203.0.113.66:1")
	}
	testkit.Await(t, "the checks are running", func() bool { return len(waiting) == maxTokenChecksPerAddr })
	login("203.0.113.66:1").expectGoaway(protocol.CodeUnavailable)

	(<-waiting)()
	login("203.0.113.66:1")
	login("203.0.113.7:1")
	testkit.Await(t, "two more checks are running", func() bool { return len(waiting) == maxTokenChecksPerAddr+1 })
}
