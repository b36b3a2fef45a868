//go:build integration

package hostile

import (
	"fmt"
	"strings"
	"testing"

	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// TestResume_ReplaysBusyRooms: a player in ten rooms loses the connection. Each room then gets as many pushes as its history keeps. After
// the resume the player must get all of them.
func TestResume_ReplaysBusyRooms(t *testing.T) {
	t.Parallel()
	n := start(t, "--rate-limit", "off")
	const rooms, words = 10, 33
	topic := func(i int) string { return fmt.Sprintf("chat:busy-%d", i) }
	call := func(p *peer, ref int, topic, event string, payload part.Payload) {
		t.Helper()
		if r, err := p.call(uint64(ref), topic, event, payload); err != nil || r.Status != protocol.CodeOK {
			t.Fatalf("%s in %s: status = %s, %v, want ok", event, topic, r.Status, err)
		}
	}

	ann, wel := mustLogin(t, n.Players, "ann", "")
	bob, _ := mustLogin(t, n.Players, "bob", "")
	hello := wire.Hello{V: protocol.Version, HasName: true, Name: "ann", Session: wel.Session}
	for i := range rooms {
		call(ann, i+1, topic(i), "join", nil)
		call(bob, i+1, topic(i), "join", nil)
		hello.Seen = append(hello.Seen, wire.Seen{Topic: topic(i)})
	}

	_ = ann.Close()
	for i := range rooms {
		for k := range words {
			call(bob, 1000+i*words+k, topic(i), "say", part.NewMap().Text("text", strings.Repeat("x", 1900)).Payload())
		}
	}

	back := dial(t, n.Players)
	if _, err := back.Write(wire.AppendHello(nil, hello)); err != nil {
		t.Fatal(err)
	}

	b, err := back.next(wire.KindWelcome)
	if err != nil {
		t.Fatal(err)
	}

	w, _ := wire.ParseWelcome(b)
	for _, m := range w.Missed {
		if m.Missed {
			t.Errorf("WELCOME: Missed = true for %q, want false", m.Topic)
		}
	}

	got := map[string]uint64{}
	for range rooms * words {
		b, err := back.next(wire.KindPush)
		if err != nil {
			t.Fatal(err)
		}
		p, _ := wire.ParsePush(b)
		got[string(p.Topic)]++
		if got[string(p.Topic)] != p.Offset {
			t.Fatalf("%s: push offset = %d, want %d", p.Topic, p.Offset, got[string(p.Topic)])
		}
	}
	call(back, 5000, "echo:", "e", nil)
}
