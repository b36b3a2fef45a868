package player

import (
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/catalog"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// The same game twice: with the raw API as its author would write it, and with the typed one.

type rawAccount struct{ balance, deposits int64 }

func (a *rawAccount) Call(c *part.Context, m *part.Message) {
	if m.Event != "deposit" {
		c.Fail(protocol.CodeNotFound, "no event %q", m.Event)
		return
	}

	f := m.Payload.Fields()
	amount := f.Int("amount")
	note := ""
	if f.Has("note") {
		note = f.Text("note")
	}
	if err := f.Err(); err != nil {
		c.Fail(protocol.CodeInvalid, "%v", err)
		return
	}
	if amount < 1 || amount > 1000 || len(note) > 20 {
		c.Fail(protocol.CodeInvalid, "amount: want 1 to 1000")
		return
	}

	a.balance += amount
	a.deposits++
	c.Changed()
	c.Reply(part.NewMap().Int("balance", a.balance).Int("deposits", a.deposits))
}

func (a *rawAccount) Snapshot(dst []byte) []byte {
	return protocol.AppendInt(protocol.AppendInt(dst, a.balance), a.deposits)
}

func (a *rawAccount) Restore(b []byte) error {
	cur := protocol.NewCursor(b)
	a.balance, _ = cur.Int()
	return part.Payload(cur.Rest()).Decode(&a.deposits)
}

type typedAccount struct{ Balance, Deposits int64 }

type deposit struct {
	Amount int64  `limit:"1..1000"`
	Note   string `limit:"..20" msgpack:",optional"`
}

func (a *typedAccount) deposit(_ *game.PlayerContext, in deposit) (typedAccount, error) {
	a.Balance += in.Amount
	a.Deposits++
	return *a, nil
}

var (
	rawGame   = part.Game{Name: "raw", Player: func(string) part.Player { return &rawAccount{} }}
	typedGame = catalog.Of(game.Game{Name: "typed", Player: game.PlayerOf(game.On("deposit", (*typedAccount).deposit))})[0]
)

func depositor(t testing.TB, g part.Game) *reader {
	payload := part.NewMap().Int("amount", 7).Text("note", "for lunch").Payload()
	return newReaderOf(t, 100, 1, g, protocol.Call{Topic: []byte(g.Name + ":"), Event: []byte("deposit"), Payload: payload})
}

func BenchmarkAPI(b *testing.B) {
	for _, g := range []part.Game{rawGame, typedGame} {
		b.Run(g.Name, func(b *testing.B) {
			r := depositor(b, g)
			b.ReportAllocs()
			for b.Loop() {
				r.next()
			}
		})
	}
}

// TestATypedCallCostsLittle: a call of the typed API takes at most 30 % longer than one of the raw API. Other programs disturb the clock,
// so the fastest of many short rounds count, and the test ends as soon as they are close enough.
func TestATypedCallCostsLittle(t *testing.T) {
	tier.Require(t, tier.Full)
	raw := depositor(t, rawGame)
	typed := depositor(t, typedGame)

	fastest := func(r *reader, before time.Duration) time.Duration {
		begun := time.Now()
		for range 500 {
			r.next()
		}
		return min(before, time.Since(begun))
	}

	a := time.Hour
	b := time.Hour
	for round := range 2000 {
		a, b = fastest(raw, a), fastest(typed, b)
		if round >= 20 && b <= a*13/10 {
			t.Logf("typed %v, raw %v for 500 calls", b, a)
			return
		}
	}
	t.Errorf("500 typed calls take %v, raw ones %v", b, a)
}
