package gametest

import (
	"errors"
	"math"
	"strconv"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/part"
	"gamed/protocol"
)

// doing returns a room handler with an empty payload and an empty reply.
func doing[S any](event string, f func(*S, *game.RoomContext)) game.Handler[S, *game.RoomContext] {
	return game.On(event, func(s *S, c *game.RoomContext, _ game.None) (game.None, error) { f(s, c); return game.None{}, nil })
}

// joined returns a member of the room "r:", which has these handlers.
func joined[S any](t *testing.T, handlers ...game.Handler[S, *game.RoomContext]) *Player {
	ann := New(t, game.Game{Name: "r", Room: game.RoomOf(handlers...)}).Player("ann")
	ann.OK("r:", "join", nil)
	return ann
}

type coins struct {
	N int `limit:"1..10"`
}

func TestState_RestorableOnceSaved(t *testing.T) {
	type state struct {
		Last    coins // zero, which a client may not send
		Average float64
		Step    time.Duration
		At      time.Time
	}

	at := time.Unix(-5, 123_456_789)
	ann := joined(t,
		doing("set", func(s *state, _ *game.RoomContext) {
			s.Average = math.NaN()
			s.Step = -time.Second / 60
			s.At = at
		}),
		doing("check", func(s *state, _ *game.RoomContext) {
			if !math.IsNaN(s.Average) || s.Step != -time.Second/60 || !s.At.Equal(at) {
				t.Errorf("restored state = %+v, want the saved NaN, duration and time", *s)
			}
		}))

	ann.OK("r:", "set", nil)
	ann.OK("r:", "check", nil)
}

func TestMessage_OverLimitBounces(t *testing.T) {
	back := 0
	refund := func(sent coins, err error) {
		if r, ok := errors.AsType[*game.Refusal](err); ok && r.Code == protocol.CodeInvalid {
			back += sent.N
		}
	}

	joined(t,
		doing("send", func(_ *game.None, c *game.RoomContext) {
			c.Deliver(game.Address{Topic: "r:other"}, "pay", coins{11})
			c.Ask(game.Address{Topic: "r:other"}, "has", coins{100})
		}),
		game.OnDeliver("pay", func(*game.None, *game.RoomContext, coins) error { return nil }),
		game.OnDelivered("pay", func(_ *game.None, _ *game.RoomContext, sent coins, err error) { refund(sent, err) }),
		game.OnAsk("has", func(game.None, *game.RoomContext, coins) (bool, error) { return true, nil }),
		game.OnReply("has", func(_ *game.None, _ *game.RoomContext, sent coins, _ bool, err error) { refund(sent, err) }),
	).OK("r:", "send", nil)

	if back != 111 {
		t.Errorf("refunded coins = %d, want 111", back)
	}
}

func TestState_CycleFailsOneMessage(t *testing.T) {
	type fighter struct{ Enemy *fighter }
	ann := joined(t, doing("pair", func(f *fighter, _ *game.RoomContext) { f.Enemy = &fighter{f} }))
	ann.Refused(protocol.CodeInternal, "r:", "pair", nil)
	ann.OK("r:", "leave", nil)
}

func TestMembers_RemovableWhileIterating(t *testing.T) {
	ann := joined(t, doing("clear", func(_ *game.None, c *game.RoomContext) {
		for name := range c.Members() {
			c.Remove(name)
		}
	}))

	for i := range 100 {
		ann.world.Player("p"+strconv.Itoa(i)).OK("r:", "join", nil)
	}

	ann.OK("r:", "clear", nil)
	if len(ann.world.Members("r:")) > 0 {
		t.Errorf("members = %d, want 0", len(ann.world.Members("r:")))
	}
}

func TestRoom_InactiveOnceClosed(t *testing.T) {
	for _, by := range []string{"call", "timers", "deliveries"} {
		sell := func(isSold *bool, c *game.RoomContext) {
			if *isSold {
				t.Errorf("%s: a handler ran after Close", by)
			}
			*isSold = true
			c.Close()
			c.ExpireAfter(time.Hour)
		}

		ann := joined(t, doing("call", sell), game.OnTimer("a", sell), game.OnTimer("b", sell),
			game.OnDeliver("buy", func(s *bool, c *game.RoomContext, _ game.None) error { sell(s, c); return nil }),
			doing("timers", func(_ *bool, c *game.RoomContext) { c.After("a", 0); c.After("b", 0) }),
			doing("deliveries", func(_ *bool, c *game.RoomContext) {
				c.Deliver(game.Address{Topic: "r:"}, "buy", nil)
				c.Deliver(game.Address{Topic: "r:"}, "buy", nil)
			}))

		ann.unanswered("r:", by)
		ann.world.sendCommitted = ann.world.enqueueMessage
		if code, _ := ann.resend(ann.lastRef, "r:", by, hi); code != protocol.CodeOK {
			t.Errorf("%s: retried call = %s, want ok", by, code)
		}
		ann.Refused(protocol.CodeForbidden, "r:", "call", nil)
	}
}

// A new version changes the type of the state by mistake, and the operator rolls it back.
func TestTimersAndOutcomes_WaitForCompatibleVersion(t *testing.T) {
	rings := 0
	outcomes := 0
	good := game.RoomOf(
		doing("begin", func(n *int, c *game.RoomContext) {
			*n = 1
			c.After("end", time.Second)
			c.Deliver(game.Address{Topic: "r:other"}, "pay", nil)
		}),
		game.OnDeliver("pay", func(*int, *game.RoomContext, game.None) error { return nil }),
		game.OnTimer("end", func(*int, *game.RoomContext) { rings++ }),
		game.OnDelivered("pay", func(*int, *game.RoomContext, game.None, error) { outcomes++ }))

	w := lenient(t, game.Game{Name: "r", Room: good})
	w.Faults(func(Delivery) Fate { return Lose })
	w.Player("ann").OK("r:", "join", nil)
	w.Player("ann").OK("r:", "begin", nil)
	w.Faults(nil)

	for _, version := range []func(string) game.Room{game.RoomOf[string](), good} {
		w.games["r"].Room = func(id string) part.RoomKind { return version(id) }
		w.Crash(game.Address{Topic: "r:"})
		w.Advance(time.Minute)
	}

	if rings != 1 || outcomes != 1 {
		t.Errorf("%d timers and %d outcomes arrived, want one of each", rings, outcomes)
	}
}
