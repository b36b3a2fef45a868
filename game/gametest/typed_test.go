package gametest_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/internal/wire"
	"gamed/protocol"
)

// table is a room that uses everything that a typed room has.
type table struct {
	bets   map[string]int // unexported, but still persisted
	Closed bool
	Last   string
}

type bet struct {
	Amount int `limit:"1..100"`
}

func (r *table) bet(c *game.RoomContext, in bet) (bet, error) {
	r.bets[c.Player()] += in.Amount
	c.Broadcast("bet", in)
	if r.Closed {
		return bet{}, game.Refuse(protocol.CodeTooLate, "the table is closed")
	}
	if in.Amount == 13 {
		panic("unlucky")
	}
	return bet{r.bets[c.Player()]}, nil
}

func (r table) total(*game.RoomContext, game.None) (sum bet, _ error) {
	for _, n := range r.bets {
		sum.Amount += n
	}
	return sum, nil
}

func (r *table) open(c *game.RoomContext, in struct {
	For time.Duration `msgpack:",optional"`
}) (game.None, error) {
	c.After("close", in.For)
	return game.None{}, nil
}

func (r *table) close(c *game.RoomContext) { r.Closed = true; c.Broadcast("closed", nil) }

type login struct {
	Password string `msgpack:",optional"`
}

func (r *table) joined(c *game.RoomContext, in login) error {
	r.Last = c.Player()
	if in.Password == "wrong" {
		return errors.New("password: wrong")
	}
	return nil
}

func (r *table) left(c *game.RoomContext) {
	delete(r.bets, c.Player())
	c.Broadcast("left", c.Player())
}

type look struct {
	Players int
	Last    string
}

func (r table) look(c *game.RoomContext) look { return look{c.MemberCount(), r.Last} }

func tables() game.Game {
	return game.Game{Name: "table", Room: game.RoomOf(
		game.On("bet", (*table).bet),
		game.Read("total", table.total, game.Anyone),
		game.On("open", (*table).open, game.Role("host")),
		game.OnTimer("close", (*table).close),
		game.OnJoin((*table).joined),
		game.OnLeave((*table).left),
		game.View(table.look),
	)}
}

const red = "table:red"

func wantJSON(t *testing.T, got gametest.Value, want string) {
	t.Helper()
	if got.String() != want {
		t.Errorf("value = %s, want %s", got, want)
	}
}

func TestTypedRoom(t *testing.T) {
	w := gametest.New(t, tables())
	ann := w.Player("ann")
	bob := w.Player("bob")
	bob.SetRole("")
	wantJSON(t, ann.OK(red, "join", nil), `{"players":1,"last":"ann","offset":0}`)
	wantJSON(t, bob.OK(red, "join", nil), `{"players":2,"last":"bob","offset":0}`)
	wantJSON(t, ann.OK(red, "join", nil), `{"players":2,"last":"bob","offset":0}`)
	wantJSON(t, ann.OK(red, "bet", bet{5}), `{"amount":5}`)
	wantJSON(t, ann.OK(red, "bet", gametest.JSON(`{"amount":7.0}`)), `{"amount":12}`)
	wantJSON(t, bob.Push("bet").Value, `{"amount":5}`)
	bob.Refused(protocol.CodeForbidden, red, "open", nil)
	ann.OK(red, "open", struct{ For time.Duration }{time.Minute})
	w.Advance(time.Minute)
	bob.Push("closed")
	wantJSON(t, ann.OK(red, "total", nil), `{"amount":12}`)
	ann.End()

	if got := bob.Push("left").String(); got != `table:red left "ann"` {
		t.Errorf("push = %s, want that ann left table:red", got)
	}

	wantJSON(t, bob.OK(red, "total", nil), `{"amount":0}`)
	wantJSON(t, bob.OK(red, "leave", nil), `{}`)
	bob.Refused(protocol.CodeForbidden, red, "leave", nil)
}

// A call that is rejected or panics leaves nothing behind: no change, no push, no membership.
func TestTyped_FailureRollsBack(t *testing.T) {
	w := gametest.New(t, tables())
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK(red, "join", nil)
	bob.Refused(protocol.CodeInvalid, red, "join", struct{ Password string }{"wrong"})
	bob.Refused(protocol.CodeInvalid, red, "join", gametest.JSON(`{"password":5}`))
	bob.Refused(protocol.CodeForbidden, red, "bet", bet{1})

	if m := w.Members(red); len(m) != 1 {
		t.Errorf("Members = %v, want [ann]", m)
	}

	ann.Refused(protocol.CodeInternal, red, "bet", bet{13})
	ann.Refused(protocol.CodeInvalid, red, "bet", bet{101})
	ann.Refused(protocol.CodeNotFound, red, "dance", nil)
	ann.OK(red, "open", nil)
	w.Advance(0)
	ann.Refused(protocol.CodeTooLate, red, "bet", bet{5})
	wantJSON(t, bob.OK(red, "total", nil), `{"amount":0}`)
	wantJSON(t, ann.OK(red, "join", nil), `{"players":1,"last":"ann","offset":1}`)

	if p := ann.Pushes(); len(p) != 1 || p[0].Event != "closed" {
		t.Errorf("pushes = %v, want only closed", p)
	}

	code, answer := ann.Call(red, "bet", bet{500})
	if f, _ := wire.ParseFailure(answer); code != protocol.CodeInvalid || f.Message != "amount: want 1 to 100, got 500" {
		t.Errorf("bet(500) = %s %q, want invalid with the field, its limits and the value", code, f.Message)
	}
}

// purse is a typed player part that pays others, with Deliver.
type purse struct{ Coins, Sent int }

type coins struct {
	To    string
	Coins int `limit:"1.."`
}

func (p *purse) earn(_ *game.PlayerContext, in coins) (purse, error) {
	p.Coins += in.Coins
	return *p, nil
}

func (p *purse) pay(c *game.PlayerContext, in coins) (purse, error) {
	p.Coins -= in.Coins
	p.Sent += in.Coins
	c.Deliver(game.Address{Player: in.To, Topic: c.Topic()}, "paid", in)
	if p.Coins < 0 {
		return purse{}, errors.New("coins: you have not so many")
	}
	return *p, nil
}

func (p *purse) paid(c *game.PlayerContext, in coins) error {
	p.Coins += in.Coins
	c.Push("paid", in)
	if p.Coins > 100 {
		return errors.New("the purse is full")
	}
	return nil
}

func (p *purse) settled(c *game.PlayerContext, sent coins, refused error) {
	p.Sent -= sent.Coins
	if refused != nil {
		p.Coins += sent.Coins
		c.Push("refused", refused.Error())
	}
}

func purses() game.Game {
	return game.Game{Name: "purse", Player: game.PlayerOf(
		game.On("earn", (*purse).earn),
		game.On("pay", (*purse).pay),
		game.OnDeliver("paid", (*purse).paid),
		game.OnDelivered("paid", (*purse).settled),
	)}
}

func TestTyped_PlayerPartPays(t *testing.T) {
	w := gametest.New(t, purses())
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("purse:", "earn", coins{Coins: 90})
	ann.Refused(protocol.CodeInvalid, "purse:", "pay", coins{"bob", 91})
	wantJSON(t, ann.OK("purse:", "pay", coins{"bob", 50}), `{"coins":40,"sent":50}`)
	wantJSON(t, bob.Push("paid").Value, `{"to":"bob","coins":50}`)
	ann.OK("purse:", "earn", coins{Coins: 20})
	ann.OK("purse:", "pay", coins{"bob", 60})

	if got := ann.Push("refused").String(); got != `- refused "the purse is full"` {
		t.Errorf("push = %s, want the receiver's error: the purse is full", got)
	}
	if p := bob.Pushes(); len(p) > 0 {
		t.Errorf("pushes after a rejected message = %v, want none", p)
	}

	wantJSON(t, ann.OK("purse:", "earn", coins{Coins: 1}), `{"coins":61,"sent":0}`)
	ann.Refused(protocol.CodeNotFound, "purse:", "paid", coins{"ann", 50})
	if code, _ := w.Call(game.Address{Topic: "purse:"}, game.Address{Player: "ann", Topic: "purse:"}, "earn",
		coins{Coins: 5}); code != protocol.CodeForbidden {
		t.Errorf("client event called by another part = %s, want forbidden", code)
	}
}

// Mistakes in a game's declaration are reported when the server starts.
func TestDeclaration_MistakesPanicAtStartup(t *testing.T) {
	nothing := func(*table, *game.RoomContext, game.None) (game.None, error) { return game.None{}, nil }
	for want, make := range map[string]func(){
		"two handlers for game.On a": func() { game.RoomOf(game.On("a", nothing), game.On("a", nothing)) },
		"OnJoin":                     func() { game.On("join", nothing) },
		"cannot be encoded":          func() { game.RoomOf[chan int]() },
		"type any": func() {
			game.On("a", func(*table, *game.RoomContext, struct{ X any }) (game.None, error) { return game.None{}, nil })
		},
		"adds the offset": func() { game.View(func(table, *game.RoomContext) int { return 0 }) },
	} {
		func() {
			defer func() {
				if got, _ := recover().(string); !strings.Contains(got, want) {
					t.Errorf("panic = %q, want it to contain %q", got, want)
				}
			}()
			make()
		}()
	}
}
