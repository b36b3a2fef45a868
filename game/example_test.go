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

// Each player's part counts its vote. The room gets only the sum, however many players there are.
func ExampleRound_Collect() {
	type ballot struct {
		Choice int `limit:"0..1"`
	}
	vote := func(hasVoted *bool, c *game.PlayerContext, in ballot) (game.None, error) {
		if *hasVoted || !c.Round("tea").Add(in.Choice, 1) {
			return game.None{}, game.Refuse(protocol.CodeTooLate, "you have voted, or the vote is over")
		}
		*hasVoted = true
		return game.None{}, nil
	}

	end := func(_ *game.None, c *game.RoomContext, _ game.None) (game.None, error) {
		c.Round("tea").Collect()
		return game.None{}, nil
	}
	announce := func(_ *game.None, c *game.RoomContext, sum game.Tally) { c.Broadcast("result", sum.Slots[:2]) }

	w := gametest.New(t, game.Game{
		Name:        "poll",
		PlayerParts: game.EndWithRoom,
		Player:      game.PlayerOf(game.On("vote", vote)),
		Room:        game.RoomOf(game.On("end", end, game.Role("host")), game.OnTally(announce)),
	})

	host := w.Player("host")
	host.OK("poll:", "join", nil)
	for i := range 5 {
		w.Player(fmt.Sprint("p", i)).OK("poll:", "vote", ballot{i % 2})
	}

	host.OK("poll:", "end", nil)
	fmt.Println(host.Push("result"))
	w.Player("late").Refused(protocol.CodeTooLate, "poll:", "vote", ballot{1})
	// Output: poll: result [3,2]
}

// A player learns when a friend's session ends.
func ExampleMonitors_Watch() {
	follow := func(_ *game.None, c *game.PlayerContext, friend string) (game.None, error) {
		_, err := c.Monitors().Watch(game.Address{Player: friend})
		return game.None{}, err
	}
	gone := func(_ *game.None, c *game.PlayerContext, d game.Down) { c.Push("gone", d.Of.Player+" "+d.Reason) }

	w := gametest.New(t, game.Game{Name: "friends", Player: game.PlayerOf(game.On("follow", follow), game.OnDown(gone))})
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("friends:", "follow", "bob")
	bob.End()
	fmt.Println(ann.Push("gone"))
	// Output: - gone "bob ended"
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
