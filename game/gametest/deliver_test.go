package gametest

import (
	"fmt"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// gifts is a game in which players and rooms give each other coins. Each part counts its own coins.
func gifts() game.Game {
	return game.Game{Name: "gifts",
		PlayerParts: game.OutliveRoom,
		Player:      playerKind(part.Capabilities{CheckOutcome: part.AllOutcomes}, func() part.Player { return &purse{} }),
		Room:        roomKind(part.Capabilities{CheckOutcome: part.AllOutcomes}, func() part.Room { return &purse{} })}
}

type purse struct {
	part.NoHooks
	coins int64
}

func (p *purse) Snapshot(dst []byte) []byte { return wire.AppendInt(dst, p.coins) }

func (p *purse) Restore(b []byte) error {
	return part.Payload(b).Decode(&p.coins)
}

func (p *purse) Call(c *part.Context, m *part.Message) {
	f := m.Payload.Fields()
	n := f.IntOr("n", 1)
	switch m.Event {
	case "give": // to a player or to the room
		p.coins -= n
		c.Changed()
		c.Deliver(part.Address{Player: f.Text("to"), Topic: "gifts:x"}, "take", part.NewMap().Int("n", n))
	case "later":
		c.After("prize", time.Second)
	case "take":
		p.coins += n
		if n == 13 {
			panic("bad luck")
		}
		c.Changed()
		if n > 100 {
			c.Fail(protocol.CodeInvalid, "too much")
		} else if n == 7 && c.Now().Second() < 30 {
			c.Fail(protocol.CodeBusy, "not now")
		}
	}
}

func (p *purse) Timer(c *part.Context, _ string) {
	c.Deliver(part.Address{Player: "bob", Topic: "gifts:x"}, "take", nil)
	c.Durable()
}

func (p *purse) Delivered(c *part.Context, d *part.Delivery) {
	if f := d.Payload.Fields(); d.Code != protocol.CodeOK {
		p.coins += f.Int("n")
		c.Changed()
	}
}

func (w *World) coins(player string) (n int64) {
	_ = part.Payload(w.State(game.Address{Player: player, Topic: "gifts:x"})).Decode(&n) // a part without state has 0 coins
	return n
}

func TestDelivery_ExecutesOnceOrBounces(t *testing.T) {
	for _, fate := range []Fate{Deliver, Lose, LoseAnswer, Twice, Late} {
		w := New(t, gifts())
		ann := w.Player("ann")
		w.Faults(func(Delivery) Fate { return fate })
		give := func(to string, n int64) { ann.OK("gifts:x", "give", part.NewMap().Text("to", to).Int("n", n)) }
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
		ann.OK("gifts:x", "give", part.NewMap().Text("to", "bob"))
	}

	ann.Refused(protocol.CodeBusy, "gifts:x", "give", part.NewMap().Text("to", "bob"))
	ann.OK("gifts:x", "give", part.NewMap().Text("to", "cat"))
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
	fmt.Println(w.Deliver(shop, bob, "take", part.NewMap().Int("n", 5)))
	fmt.Println(w.Deliver(shop, bob, "take", part.NewMap().Int("n", 500)))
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
