package player

import (
	"testing"

	"gamed/game"
	"gamed/internal/cli/catalog"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// The same game twice: with the raw API as its author would write it, and with the typed one.

type rawAccount struct {
	part.NoHooks
	balance, deposits int64
}

func (a *rawAccount) OnCall(c *part.Context, m *part.Message) {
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
	return wire.AppendInt(wire.AppendInt(dst, a.balance), a.deposits)
}

func (a *rawAccount) Restore(b []byte) error {
	cur := wire.NewCursor(b)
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
	rawGame = part.Game{Name: "raw",
		Player: part.SingleKind(part.Capabilities{}, func() part.Player { return &rawAccount{} })}
	typedGame = catalog.Of(game.Game{Name: "typed", Player: game.PlayerOf(game.On("deposit", (*typedAccount).deposit))})[0]
)

func depositor(t testing.TB, g part.Game) *reader {
	payload := part.NewMap().Int("amount", 7).Text("note", "for lunch").Payload()
	return newReaderOf(t, 100, 1, g, wire.Call{Topic: []byte(g.Name + ":"), Event: []byte("deposit"), Payload: payload})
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
