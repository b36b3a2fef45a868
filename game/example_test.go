package game_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

// t is the test's own *testing.T in a real test. An example has none, so it uses a stand-in.
var t testing.TB = standIn{}

type standIn struct{ testing.TB }

func (standIn) Helper()                      {}
func (standIn) Logf(string, ...any)          {}
func (standIn) Errorf(f string, args ...any) { fmt.Printf(f+"\n", args...) }
func (standIn) Fatalf(f string, args ...any) { panic(fmt.Sprintf(f, args...)) }

// A whole game, and two players who play it.
func Example() {
	type button struct{ Presses int }
	const pressed game.Event[button] = "pressed"
	press := func(b *button, c *game.RoomContext, _ game.None) (button, error) {
		b.Presses++
		c.Broadcast(pressed, *b)
		return *b, nil
	}

	w := gametest.New(t, game.Game{Name: "button", Room: game.RoomOf(game.On("press", press))})
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("button:red", "join", nil)
	bob.OK("button:red", "join", nil)
	bob.OK("button:red", "press", nil)
	fmt.Println(ann.Push("pressed"))
	// Output: button:red pressed {"presses":1}
}

// A shop checks a receipt with a slow service, and replies to the client when the result arrives.
func ExampleTask() {
	type wallet struct{ Gems int }
	type purchase struct {
		Receipt string
		Buyer   game.Caller
	}
	verify := &game.Task[purchase, int]{Name: "verify", MaxAttempts: 3, Run: func(_ context.Context, p purchase) (gems int, err error) {
		if p.Receipt != "good" { // a real task would call the app store here
			return 0, game.Refuse(protocol.CodeForbidden, "unknown receipt")
		}
		return 100, nil
	}}

	buy := func(_ *wallet, c *game.PlayerContext, receipt string) (game.None, error) {
		return game.None{}, verify.Start(c, purchase{receipt, c.Defer()})
	}
	verified := func(w *wallet, c *game.PlayerContext, p purchase, gems int, err error) {
		if err != nil {
			err = game.Refuse(protocol.CodeForbidden, "%v", err)
		}
		w.Gems += gems
		c.Reply(p.Buyer, *w, err)
	}

	w := gametest.New(t, game.Game{Name: "shop", Player: game.PlayerOf(game.On("buy", buy), game.OnResult(verify, verified))})
	fmt.Println(w.Player("ann").OK("shop:", "buy", "good"))
	code, _ := w.Player("ann").Call("shop:", "buy", "forged")
	fmt.Println(code)
	// Output:
	// {"gems":100}
	// forbidden
}

// A table that nobody visits any more gives its pot to the last player.
func ExampleOnClose() {
	type table struct {
		Pot  int
		Last string
	}
	const prize game.Event[int] = "prize"
	create := func(s *table, c *game.RoomContext) {
		s.Pot = 10
		c.ExpireAfter(time.Hour)
	}
	play := func(s *table, c *game.RoomContext, _ game.None) (game.None, error) {
		s.Pot, s.Last = s.Pot+1, c.Player()
		return game.None{}, nil
	}
	payOut := func(s *table, c *game.RoomContext) {
		c.Deliver(game.Address{Player: s.Last, Topic: "pot:"}, prize, s.Pot)
	}

	paid := func(coins *int, c *game.PlayerContext, amount int) error {
		*coins += amount
		c.Push("coins", *coins)
		return nil
	}

	w := gametest.New(t, game.Game{
		Name:        "pot",
		Room:        game.RoomOf(game.OnCreate(create), game.On("play", play, game.Anyone), game.OnClose(payOut)),
		PlayerParts: game.OutliveRoom,
		Player:      game.PlayerOf(game.OnDeliver(prize, paid)),
	})

	w.Player("ann").OK("pot:one", "play", nil)
	w.Advance(2 * time.Hour)
	fmt.Println(w.Player("ann").Push("coins"))
	// Output: - coins 11
}

// The others see whose connection has dropped.
func ExampleOnConnection() {
	announce := func(_ *game.None, c *game.RoomContext, isConnected bool) {
		c.Broadcast("connected", map[string]bool{c.Player(): isConnected})
	}

	w := gametest.New(t, game.Game{Name: "table", Room: game.RoomOf(game.OnConnection(announce))})
	w.Player("ann").OK("table:", "join", nil)
	w.Player("bob").OK("table:", "join", nil)
	w.Player("bob").Drop()
	fmt.Println(w.Player("ann").Push("connected"))
	// Output: table: connected {"bob":false}
}

// Spectators need a password, and only they get the commentary.
func ExampleOnSpectate() {
	seats := func(game.None) game.Seating { return game.Seating{Players: 2, Spectators: 100} }
	admit := func(_ *game.None, _ *game.RoomContext, in struct{ Password string }) error {
		if in.Password != "rook" {
			return game.Refuse(protocol.CodeForbidden, "the password is wrong")
		}
		return nil
	}
	comment := func(_ game.None, c *game.PlayerContext, _ game.None) (string, error) {
		if !c.IsSpectator() {
			return "", game.Refuse(protocol.CodeForbidden, "the commentary is for spectators")
		}
		return "white can win in two moves", nil
	}

	w := gametest.New(t, game.Game{
		Name:        "chess",
		Room:        game.RoomOf(game.Seats(seats), game.OnSpectate(admit)),
		PlayerParts: game.EndWithRoom,
		Player:      game.PlayerOf(game.Read("comment", comment)),
	})
	w.Player("ann").OK("chess:final", "join", gametest.JSON(`{"spectator":true,"password":"rook"}`))
	fmt.Println(w.Player("ann").OK("chess:final", "comment", nil))
	// Output: "white can win in two moves"
}

// A race ticks 50 times a second, and updates its clients 10 times a second.
func ExampleSyncEvery() {
	type race struct{ Meters int }
	w := gametest.New(t, game.Game{Name: "race", Room: game.RoomOf(
		game.OnCreate(func(_ *race, c *game.RoomContext) { c.SetTickInterval(20 * time.Millisecond) }),
		game.OnTick(func(r *race, _ *game.RoomContext) { r.Meters++ }),
		game.SyncEvery(100*time.Millisecond, func(r race, _ *game.RoomContext) race { return r }),
	)})

	ann := w.Player("ann")
	ann.OK("race:", "join", nil)
	w.Advance(time.Second)
	before := ann.State("race:").Int("meters")
	w.Advance(100 * time.Millisecond)
	fmt.Println(ann.State("race:").Int("meters") - before)
	// Output: 5
}

// A match that has started leaves the lobby's list.
func ExampleRoomContext_Unlist() {
	open := func(*game.None, *game.RoomContext, game.Labels) error { return nil }
	start := func(_ *game.None, c *game.RoomContext, _ game.None) (game.None, error) {
		c.Unlist()
		return game.None{}, nil
	}

	w := gametest.New(t, game.Game{Name: "race", Room: game.RoomOf(game.Lobby(open), game.On("start", start))})
	ann := w.Player("ann")
	topic := ann.OK("race:", "find", nil).Text("topic")
	ann.OK(topic, "join", nil)
	ann.OK(topic, "start", nil)
	fmt.Println(ann.OK("race:", "list", nil))
	// Output: {"rooms":[]}
}
