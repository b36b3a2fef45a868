//go:build integration

package node

import (
	"slices"
	"testing"

	"gamed/game"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// vigil is a game whose rooms broadcast their members' connection events.
func vigil() game.Game {
	tell := func(c *game.RoomContext, what string) {
		c.Broadcast("heard", map[string]string{"what": what + " " + c.Player()}, game.Except(""))
	}
	return game.Game{Name: "vigil", Room: game.RoomOf(
		game.OnConnection(func(_ *game.None, c *game.RoomContext, isConnected bool) {
			tell(c, map[bool]string{false: "dropped", true: "resumed"}[isConnected])
		}),
		game.OnLeave(func(_ *game.None, c *game.RoomContext) { tell(c, "left") }),
	)}
}

// A socket closes. Then the room's owner dies, and then the player's owner. The client resumes on another
// node and sends BYE. The room is notified of each event once, and in order.
func TestSocket_CloseIsReported(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 4, nil)
	filled(t, nodes)
	name := named(t, playerKey, nodes[1], nodes[2])
	room := "vigil:" + named(t, func(name string) string { return "vigil/" + name }, nodes[0], nodes[2])
	zoe := dial(t, named(t, playerKey, nodes[2], nil), nodes[3])
	zoe.call(room, "join", nil)

	heard := func(want ...string) {
		t.Helper()
		texts := func() (out []string) {
			zoe.mu.Lock()
			defer zoe.mu.Unlock()
			for _, x := range zoe.pushes {
				if x.Event == "heard" {
					f := x.Payload.Fields()
					out = append(out, f.Text("what"))
				}
			}
			return out
		}

		testkit.Await(t, "the room's connection events", func() bool { return len(texts()) >= len(want) })
		if got := texts(); !slices.Equal(got, want) {
			t.Fatalf("connection events = %q, want %q", got, want)
		}
	}

	ann := rawDial(t, nodes[3], wire.Hello{Name: name})
	if r, _ := ann.call(1, room, "join", nil); r.Status != protocol.CodeOK {
		t.Fatalf("join status = %s, want ok", r.Status)
	}

	_ = ann.c.Close()
	heard("dropped " + name)
	nodes[0].Kill()
	leftWith(t, nodes[1:])
	filled(t, nodes[1:])
	nodes[1].Kill()
	leftWith(t, nodes[2:])

	back := rawDial(t, nodes[2], wire.Hello{Name: name, Session: ann.welcome.Session, Seen: []wire.Seen{{Topic: "", Offset: 0}}})
	if !back.welcome.Resumed {
		t.Fatal("Resumed = false, want true")
	}

	heard("dropped "+name, "resumed "+name)
	back.call(2, room, "join", nil)
	back.write(wire.AppendBye(nil))
	heard("dropped "+name, "resumed "+name, "left "+name)
}
