//go:build integration

package hostile

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// TestHalfOpenClient: a client disappears without closing its connection. The server must close it two heartbeats after its last frame.
// The session must stay and buffer the pushes, and no member may be told that the player has left.
func TestHalfOpenClient(t *testing.T) {
	t.Parallel()
	const heartbeat = time.Second
	n := start(t, "--heartbeat", heartbeat.String())
	w := hire(t, n, 1, "chat:lobby")

	last := time.Now()
	p, wel := mustLogin(t, n.Players, "gone", "")
	if wel.HeartbeatMS != heartbeat.Milliseconds() {
		t.Errorf("heartbeat_ms = %d, want %d", wel.HeartbeatMS, heartbeat.Milliseconds())
	}

	r, err := p.call(1, "chat:lobby", "join", nil)
	if err != nil || r.Status != protocol.CodeOK {
		t.Fatalf("join: status = %v, %v, want ok", r.Status, err)
	}

	f := part.Payload(r.Payload).Fields()
	seen := uint64(f.Int("offset"))
	deaf := dial(t, n.Players) // this client does not even read
	if _, err := deaf.Write(hello("deaf", "")); err != nil {
		t.Fatal(err)
	}

	lines := dial(t, n.Players)
	if _, err := lines.Write([]byte(`[1,{"v":1,"name":"lines"}]` + "\n")); err != nil {
		t.Fatal(err)
	}

	check := func(who string) {
		d := time.Since(last)
		tier.CheckTime(t, who+" is closed", d, 2*heartbeat+timerResolution)
		if d < 2*heartbeat-200*time.Millisecond {
			t.Errorf("%s: closed after %v, want two heartbeat intervals", who, d)
		}
	}

	if _, err := p.next(wire.KindPing); err != nil {
		t.Error(err)
	}
	if g, ok, err := p.last(); err != nil || !ok || g.Code != protocol.CodeIdle || g.RetryMS < 0 {
		t.Errorf("GOAWAY = %+v, %v, %v, want idle with a retry allowed", g, ok, err)
	}

	check("binary")
	var all bytes.Buffer
	if _, err := all.ReadFrom(lines.r); err != nil || !strings.Contains(all.String(), `[8,{"code":"idle"`) {
		t.Errorf("JSON client read %q, %v, want GOAWAY idle", all.String(), err)
	}

	check("JSON")
	awaitEnd(t, deaf)
	check("deaf")
	testkit.Await(t, "the three sockets are released", func() bool { return n.metric(closedBy("idle")) == 3 })

	ctx, stop := context.WithTimeout(t.Context(), patience)
	defer stop()

	if _, err := w.all[0].Call(ctx, "chat:lobby", "say", part.NewMap().Text("text", "0 still there?")); err != nil {
		t.Fatal(err)
	}

	back := dial(t, n.Players)
	again := wire.AppendHello(nil, wire.Hello{V: 1, HasName: true, Name: "gone", Session: wel.Session,
		Seen: []wire.Seen{{Topic: "chat:lobby", Offset: seen}}})
	if _, err := back.Write(again); err != nil {
		t.Fatal(err)
	}

	b, err := back.next(wire.KindWelcome)
	if err != nil {
		t.Fatal(err)
	}
	if wel, _ := wire.ParseWelcome(b); !wel.Resumed {
		t.Errorf("WELCOME = %+v, want Resumed", wel)
	}
	if b, err = back.next(wire.KindPush); err != nil {
		t.Fatal(err)
	}

	push, _ := wire.ParsePush(b)
	said := part.Payload(push.Payload).Fields()
	if text := said.Text("text"); push.Offset != seen+1 || text != "0 still there?" {
		t.Errorf("replayed push = offset %d, text %q, want the message sent after the disconnect", push.Offset, text)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	for _, b := range w.bad {
		t.Error(b)
	}
	if got := n.metric(closedBy("idle")); got != 3 {
		t.Errorf("connections closed as idle = %v, want 3", got)
	}
}
