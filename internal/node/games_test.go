//go:build integration

package node

import (
	"context"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/games"
	"gamed/games/bank"
	"gamed/internal/cli/catalog"
	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// startWith runs one node that also has these games.
func startWith(t *testing.T, extra ...game.Game) *running {
	t.Helper()
	cfg := config.Default()
	cfg.Node = "n1"
	cfg.RateLimit = 0
	cfg.Listen = "127.0.0.1:0"
	cfg.Mesh = "127.0.0.1:0"
	cfg.Gossip = "127.0.0.1:0"
	cfg.Admin = "127.0.0.1:0"

	n, err := New(Options{Config: cfg, Games: catalog.Of(games.With(extra...)...), Version: "test",
		Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}

	r := &running{Node: n, name: cfg.Node, done: make(chan error, 1)}
	go func() { r.done <- n.Run(context.Background()) }()
	t.Cleanup(func() { n.Kill(); <-r.done })
	testkit.Await(t, "the node to be ready", func() bool { ok, _ := n.Ready(); return ok })
	return r
}

// caller is a raw connection that counts its refs.
type caller struct {
	*raw
	ref uint64
}

func (c *caller) want(code protocol.Code, topic, event string, payload part.Payload) *part.Fields {
	c.t.Helper()
	c.ref++
	a, _ := c.call(c.ref, topic, event, payload)
	if a.Status != code {
		c.t.Fatalf("reply to %s %s = %s %.200q, want %s", topic, event, a.Status, a.Payload, code)
	}
	return new(part.Payload(a.Payload).Fields())
}

// eventsUntil reads up to a push and returns the events of all pushes so far.
func (c *caller) eventsUntil(last string) (events string) {
	for len(c.pushes) == 0 || string(c.pushes[len(c.pushes)-1].Event) != last {
		c.until(wire.KindPush)
	}
	for _, p := range c.pushes {
		events += " " + string(p.Event)
	}
	return events[1:]
}

type callCount struct{ Calls int }

type replier interface {
	game.AnyContext
	Defer() game.Caller
	Reply(caller game.Caller, v any, err error)
}

// naive returns handlers that make the typical mistakes of a game author. They count the calls that were not rolled back.
func naive[C replier](push func(c C, event string, v any)) []game.Handler[callCount, C] {
	tiles := map[string][]int{"tiles": make([]int, 64*64)}
	on := func(event string, f func(*callCount, C) (reply any, err error)) game.Handler[callCount, C] {
		return game.On(event, func(s *callCount, c C, _ game.None) (game.Payload, error) {
			s.Calls++
			reply, err := f(s, c)
			return game.Encode(reply), err
		})
	}
	do := func(event string, f func(C)) game.Handler[callCount, C] {
		return on(event, func(_ *callCount, c C) (any, error) {
			f(c)
			return nil, nil
		})
	}

	return []game.Handler[callCount, C]{
		do("push tiles", func(c C) { push(c, "board", tiles) }),
		do("push text", func(c C) { push(c, "text", strings.Repeat("x", 200_000)) }),
		do("answer later", func(c C) { c.Reply(c.Defer(), tiles, nil) }),
		on("answer tiles", func(*callCount, C) (any, error) { return tiles, nil }),
		on("busy", func(*callCount, C) (any, error) { return nil, game.Refuse(protocol.CodeBusy, "come again") }),
		on("count", func(s *callCount, c C) (any, error) {
			push(c, "counted", *s)
			return *s, nil
		}),
	}
}

func TestGameErrors_HiddenFromClients(t *testing.T) {
	n := startWith(t,
		game.Game{Name: "room", Room: game.RoomOf(naive(func(c *game.RoomContext, event string, v any) { c.Broadcast(event, v) })...)},
		game.Game{Name: "part", Player: game.PlayerOf(naive(func(c *game.PlayerContext, event string, v any) { c.Push(event, v) })...)})

	for _, topic := range []string{"room:", "part:"} {
		ann := &caller{raw: rawDial(t, n, wire.Hello{Name: topic[:4]})}
		if topic == "room:" && !ann.want(protocol.CodeOK, topic, "join", nil).Has("offset") {
			t.Error("the reply to join has no offset, so the client cannot resume")
		}
		for _, event := range []string{"push tiles", "push text", "answer tiles", "answer later"} {
			ann.want(protocol.CodeInvalid, topic, event, nil)
		}
		ann.want(protocol.CodeBusy, topic, "busy", nil)
		if calls := ann.want(protocol.CodeOK, topic, "count", nil).Int("calls"); calls != 1 {
			t.Errorf("%s counts %d calls, want 1", topic, calls)
		}
		if got := ann.eventsUntil("counted"); got != "counted" || ann.pushes[0].Offset != 1 {
			t.Errorf("%s: pushed events = %q, want only counted, at offset 1", topic, got)
		}
	}
}

func TestRoom_PushesAndSharesOnlyToRecipients(t *testing.T) {
	type team struct{ Team string }
	teams := game.Game{Name: "teams",
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(game.Read("shared", func(_ game.None, c *game.PlayerContext, _ game.None) (team, error) {
			return *crowd.ReadStanding[team](c), nil
		})),
		Room: game.RoomOf(
			crowd.Standing(func(game.None, *game.RoomContext) team { return team{"red"} }),
			game.OnJoin(func(_ *game.None, c *game.RoomContext, in team) error { c.SetGroup(c.Player(), in.Team); return nil }),
			game.On("go", func(_ *game.None, c *game.RoomContext, _ game.None) (game.None, error) {
				crowd.PublishStanding(c)
				c.Broadcast("first", nil)
				c.Broadcast("red", nil, game.To("red"), game.Latest("k"))
				c.Broadcast("mates", nil, game.To("red"), game.Except("ann"))
				c.Broadcast("nobody", nil, game.To(""))
				c.Send("cat", "whisper", nil)
				c.Broadcast("last", nil)
				return game.None{}, nil
			}))}

	n := startWith(t, teams)
	players := map[string]*caller{}
	for name, colour := range map[string]string{"ann": "red", "bob": "red", "cat": "blue"} {
		players[name] = &caller{raw: rawDial(t, n, wire.Hello{Name: name})}
		players[name].want(protocol.CodeOK, "teams:", "join", part.PayloadOf(team{colour}))
	}

	players["ann"].want(protocol.CodeOK, "teams:", "go", nil)
	for name, want := range map[string]string{"ann": "first red last", "bob": "first red mates last", "cat": "first whisper last"} {
		if got := players[name].eventsUntil("last"); got != want {
			t.Errorf("events pushed to %s = %q, want %q", name, got, want)
		}
	}

	players["stranger"] = &caller{raw: rawDial(t, n, wire.Hello{Name: "stranger"})}
	for name, want := range map[string]string{"cat": "red", "stranger": ""} {
		if got := players[name].want(protocol.CodeOK, "teams:", "shared", nil).Text("team"); got != want {
			t.Errorf("standing for %s = %q, want %q", name, got, want)
		}
	}
}

func TestUnknownNames_DoNotLeakEntities(t *testing.T) {
	const names = 3000
	n := startWith(t)
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}

	bad := &caller{raw: rawDial(t, n, wire.Hello{Name: "bad"})}
	bad.want(protocol.CodeOK, "bank:", "deposit", part.NewMap().Int("amount", names).Payload())
	before := heap()

	for i := range names {
		name := "nobody-" + strconv.Itoa(i)
		bad.want(protocol.CodeForbidden, "chat:"+name, "who", nil)
		bad.want(protocol.CodeOK, "bank:", "transfer", part.NewMap().Text("to", name).Int("amount", 1).Payload())
	}

	testkit.Await(t, "the transfers to be refunded and the entities to be removed", func() bool {
		entities, _ := n.core.Workers.Entities()
		return entities < 2*bank.MaxOpened && bad.want(protocol.CodeOK, "bank:", "balance", nil).Int("balance") > names-2*bank.MaxOpened
	})
	t.Logf("the heap grew by %d KiB", (heap()-before)>>10)
}
