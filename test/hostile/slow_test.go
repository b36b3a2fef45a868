//go:build integration

package hostile

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

const blocked = "gamed_listener_connections_blocked"

// readSlowly reads one byte per second until the connection ends.
func (p *peer) readSlowly(t testing.TB) {
	_ = p.stream.(*net.TCPConn).SetReadBuffer(4096)
	one := make([]byte, 1)
	every(t, time.Second, func() bool {
		_, err := p.stream.Read(one)
		return err == nil
	})
}

// TestSlowClient_DoesNotAffectOthers: one member of a busy room reads a byte per second. The server must close only that client, when 256
// KiB are queued for it or the oldest frame has waited for 5 s. The others must get everything as early as before.
func TestSlowClient_DoesNotAffectOthers(t *testing.T) {
	n := start(t)
	w := hire(t, n, 8, "chat:busy")
	const period, size = time.Second / 30, 1900
	rounds := 3
	number := 0
	session := ""

	if !tier.IsFull() {
		rounds = 1
	}

	unmoved(t, rounds, func() (quiet, attacked time.Duration) {
		quiet = w.talk(time.Second, period, size, func() bool { n.metrics(); return false }) // the attacked window does this, too
		number++
		name := fmt.Sprintf("slow-%d", number)
		p, wel := mustLogin(t, n.Players, name, "")
		session = wel.Session

		if r, err := p.call(1, "chat:busy", "join", nil); err != nil || r.Status != protocol.CodeOK {
			t.Fatalf("join: status = %v, %v, want ok", r.Status, err)
		}

		p.readSlowly(t)
		var since, took time.Duration
		began := time.Now()
		attacked = w.talk(patience, period, size, func() bool {
			m := n.metrics()
			if since == 0 && m[blocked] > 0 {
				since = time.Since(began)
			}
			if m[closedBy("slow_consumer")] == float64(number) {
				took = time.Since(began)
			}
			return took > 0
		})

		// The room sends 450 KB per second. The kernel's buffers are full after about two seconds, and 256 KiB more are queued less than a
		// second later.
		if took == 0 {
			t.Errorf("the slow client blocked after %v, but was never disconnected", since)
		}

		tier.CheckTime(t, "the slow client is closed", took-since, 5*time.Second)
		return quiet, attacked
	})

	m := n.metrics()
	if got := m[closedBy("slow_consumer")]; got != float64(number) {
		t.Errorf("%v connections closed as slow, want %d", got, number)
	}

	for name, v := range m {
		if strings.HasPrefix(name, "gamed_listener_closed_total") && name != closedBy("slow_consumer") && v > 0 {
			t.Errorf("%s = %v, want 0", name, v)
		}
	}

	if _, wel := mustLogin(t, n.Players, fmt.Sprintf("slow-%d", number), session); !wel.Resumed {
		t.Error("Resumed = false for the slow client, want true")
	}
}

// TestSlowClient_TimesOut: only little is queued for the client, but it never reads. The server must close it after the time
// limit, in each dialect.
func TestSlowClient_TimesOut(t *testing.T) {
	tier.Require(t, tier.Full)
	t.Parallel()
	n := start(t)
	text := strings.Repeat("x", 30_000)
	var since []time.Time
	for i, d := range []struct{ name, hello, call string }{
		{"binary", string(hello("slow-binary", "")), string(wire.AppendCall(nil, 1, "echo:", "e", wire.AppendStr(nil, text)))},
		{"JSON", `[1,{"v":1,"name":"slow-json"}]` + "\n", `[3,1,"echo:","e","` + text + `"]` + "\n"},
		{"words", "hello slow-words\n", `call echo: e "` + text + `"` + "\n"},
	} {
		p := dial(t, n.Players)
		_ = p.stream.(*net.TCPConn).SetReadBuffer(4096)
		if _, err := p.Write([]byte(d.hello)); err != nil {
			t.Fatal(err)
		}
		if _, err := p.r.ReadByte(); err != nil {
			t.Fatalf("%s: no WELCOME: %v", d.name, err)
		}

		p.readSlowly(t)
		frames := n.metric("gamed_listener_frames_received_total")
		testkit.Await(t, d.name+" is blocked", func() bool {
			m := n.metrics()
			if m[blocked]+m[closedBy("slow_consumer")] >= float64(i+1) { // on a slow machine the first client may be closed by now
				return true
			}
			if now := m["gamed_listener_frames_received_total"]; now > frames { // the server has read the last frame
				frames = now
			} else if _, err := p.Write([]byte(d.call)); err != nil {
				t.Fatalf("%s: %v", d.name, err)
			}
			return false
		})
		since = append(since, time.Now())
	}

	for i, at := range since {
		testkit.Await(t, "the next slow client is disconnected", func() bool { return n.metric(closedBy("slow_consumer")) >= float64(i+1) })
		tier.CheckTime(t, "a blocked socket is closed", time.Since(since[len(since)-1]), 5*time.Second+timerResolution)
		if d := time.Since(at); d < 4*time.Second {
			t.Errorf("socket %d was closed about %v after it blocked, want at least 4s", i+1, d)
		}
	}

	if p, err := connect(n.Players); err != nil {
		t.Error(err)
	} else {
		defer p.Close()
		if _, err = p.login("after", ""); err != nil {
			t.Error(err)
		}
		if _, err = p.call(1, "echo:", "e", part.NewMap().Payload()); err != nil {
			t.Error(err)
		}
	}
}
