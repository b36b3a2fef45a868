package gametest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/part"
	"gamed/protocol"
)

// gifts is a game in which players and rooms give each other coins. Each part counts its own coins.
func gifts() game.Game {
	return game.Game{
		Name:        "gifts",
		PlayerParts: game.OutliveRoom,
		Room:        game.RoomOf(game.OnDeliver("take", func(p *purse, c *game.RoomContext, g gift) error { return p.take(&c.Context, g) })),
		Player: game.PlayerOf(
			game.On("give", (*purse).give),
			game.OnDeliver("take", func(p *purse, c *game.PlayerContext, g gift) error { return p.take(&c.Context, g) }),
			game.OnDelivered("take", (*purse).refundIfRefused),
			onEvent("later", func(_ *purse, c *game.PlayerContext) { c.After("prize", time.Second) }),
			game.OnTimer("prize", func(_ *purse, c *game.PlayerContext) {
				c.Deliver(game.Address{Player: "bob", Topic: "gifts:x"}, "take", gift{N: 1})
				c.Durable()
			}),
		),
	}
}

type purse struct{ Coins int64 }

type gift struct {
	To string // a player, or "" for the room
	N  int64
}

func (p *purse) give(c *game.PlayerContext, g gift) (game.None, error) {
	p.Coins -= g.N
	c.Deliver(game.Address{Player: g.To, Topic: "gifts:x"}, "take", g)
	return game.None{}, nil
}

func (p *purse) take(c *game.Context, g gift) error {
	p.Coins += g.N
	switch {
	case g.N == 13:
		panic("bad luck")
	case g.N > 100:
		return errors.New("too much")
	case g.N == 7 && c.Now().Second() < 30:
		return game.Refuse(protocol.CodeBusy, "not now")
	}
	return nil
}

func (p *purse) refundIfRefused(_ *game.PlayerContext, g gift, refused error) {
	if refused != nil {
		p.Coins += g.N
	}
}

func (w *World) coins(player string) int64 {
	var p purse
	_ = game.Payload(w.State(game.Address{Player: player, Topic: "gifts:x"})).Decode(&p) // a part without state has 0 coins
	return p.Coins
}

func TestDelivery_ExecutesOnceOrBounces(t *testing.T) {
	for _, fate := range []Fate{Deliver, Lose, LoseAnswer, Twice, Late} {
		w := New(t, gifts())
		ann := w.Player("ann")
		w.Faults(func(Delivery) Fate { return fate })
		give := func(to string, n int64) { ann.OK("gifts:x", "give", gift{To: to, N: n}) }
		give("bob", 1)
		give("bob", 101) // the receiver rejects it
		give("bob", 13)  // the receiver's handler panics
		give("bob", 7)   // the receiver replies busy for the first 30 s
		give("", 5)
		w.Crash(game.Address{Player: "ann", Topic: "gifts:x"})
		w.Advance(time.Second)
		w.Faults(nil)
		w.Advance(time.Minute)

		if a, b, r := w.coins("ann"), w.coins("bob"), w.coins(""); a != -13 || b != 8 || r != 5 {
			t.Errorf("fate %d: coins of ann, bob and the room = %d, %d, %d; want -13, 8, 5", fate, a, b, r)
		}
	}
}

func TestDelivery_QueueIsBounded(t *testing.T) {
	w := New(t, gifts())
	ann := w.Player("ann")
	w.Faults(func(d Delivery) Fate {
		if d.To.Player == "bob" {
			return Lose
		}
		return Deliver
	})

	for range part.MaxDeliveries {
		ann.OK("gifts:x", "give", gift{To: "bob", N: 1})
	}

	ann.Refused(protocol.CodeBusy, "gifts:x", "give", gift{To: "bob", N: 1})
	ann.OK("gifts:x", "give", gift{To: "cat", N: 1})
	if a, c := w.coins("ann"), w.coins("cat"); a != -part.MaxDeliveries-1 || c != 1 {
		t.Errorf("coins of ann and cat = %d, %d; want %d, 1", a, c, -part.MaxDeliveries-1)
	}

	w.Faults(nil)
	w.Advance(time.Minute)
	if b := w.coins("bob"); b != part.MaxDeliveries {
		t.Errorf("bob's coins = %d, want %d", b, part.MaxDeliveries)
	}
}

// Deliver returns the receiver's code. This receiver rejects more than 100 coins.
func ExampleWorld_Deliver() {
	w := New(&testing.T{}, gifts())
	shop := game.Address{Topic: "gifts:x"}
	bob := game.Address{Player: "bob", Topic: "gifts:x"}
	fmt.Println(w.Deliver(shop, bob, "take", gift{N: 5}))
	fmt.Println(w.Deliver(shop, bob, "take", gift{N: 500}))
	// Output:
	// ok
	// invalid
}

func TestDelivery_AsDurableAsSender(t *testing.T) {
	w := New(t, gifts())
	w.Player("ann").OK("gifts:x", "later", nil)
	w.StoreDown(true)
	w.Advance(time.Minute)

	if w.coins("bob") != 0 {
		t.Error("bob received a durable prize while the store was down")
	}

	w.StoreDown(false)
	w.Advance(time.Minute)
	if w.coins("bob") != 1 {
		t.Errorf("bob's coins after the store recovered = %d, want 1", w.coins("bob"))
	}
}
