//go:build integration

package faults

import (
	"context"
	"errors"
	"slices"
	"time"

	"gamed/game"
)

// The game till is the bank with each account in a room, so that the linearizability checker also sees calls between entities. A change
// is made at once, and its reply comes at once, after an Ask, or after a slow task.

type (
	till struct {
		Balance int64
		Recent  []tillEntry // so that a deposit may be repeated under another ref
	}
	tillEntry struct {
		ID      string
		Balance int64
	}
	tillAmount struct {
		Amount int64
		ID     string `msgpack:",optional"`
	}
	tillBalance struct{ Balance int64 }
	tillReceipt struct {
		Caller  game.Caller
		Balance int64
	}
)

var printReceipt = &game.Task[tillReceipt, bool]{Name: "print", RestartOnFailover: true,
	Run: func(ctx context.Context, _ tillReceipt) (bool, error) {
		select {
		case <-time.After(400 * time.Millisecond):
		case <-ctx.Done():
		}
		return true, ctx.Err()
	}}

func (t *till) add(c *game.RoomContext, in tillAmount) (tillBalance, error) {
	c.Durable()
	if i := slices.IndexFunc(t.Recent, func(e tillEntry) bool { return e.ID == in.ID }); i >= 0 {
		return tillBalance{t.Recent[i].Balance}, nil
	}
	if t.Balance+in.Amount < 0 {
		return tillBalance{}, errors.New("not enough money")
	}

	t.Balance += in.Amount
	switch way := c.Rand().IntN(3); {
	case in.ID != "":
		t.Recent = append(t.Recent[max(len(t.Recent)-32, 0):], tillEntry{in.ID, t.Balance})
	case way == 0:
		c.Ask(game.Address{Player: "auditor", Topic: "till:"}, "audit", tillReceipt{c.Defer(), t.Balance})
	case way == 1:
		return tillBalance{}, printReceipt.Start(c, tillReceipt{c.Defer(), t.Balance})
	}
	return tillBalance{t.Balance}, nil
}

func (*till) answerWithReceipt(c *game.RoomContext, r tillReceipt, _ bool, err error) {
	c.Reply(r.Caller, tillBalance{r.Balance}, err)
}

var tillGame = game.Game{Name: "till",
	Room: game.RoomOf(
		game.On("deposit", (*till).add, game.Anyone),
		game.On("withdraw", func(t *till, c *game.RoomContext, in tillAmount) (tillBalance, error) {
			return t.add(c, tillAmount{Amount: -in.Amount})
		}, game.Anyone),
		game.Read("balance", func(t till, _ *game.RoomContext, _ game.None) (tillBalance, error) {
			return tillBalance{t.Balance}, nil
		}, game.Anyone),
		game.OnReply("audit", (*till).answerWithReceipt),
		game.OnResult(printReceipt, (*till).answerWithReceipt)),
	PlayerParts: game.OutliveRoom,
	Player:      game.PlayerOf(game.OnAsk("audit", func(game.None, *game.PlayerContext, tillReceipt) (bool, error) { return true, nil })),
}
