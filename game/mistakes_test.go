package game_test

import (
	"fmt"
	"math/big"
	"strings"
	"testing"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

func TestHiddenField_PersistedAndHiddenOnlyFromClients(t *testing.T) {
	type hand struct {
		Count int
		Cards []int `json:"-"`
	}
	var passed []int
	w := gametest.New(t, game.Game{Name: "deck", Room: game.RoomOf(
		game.On("deal", func(h *hand, c *game.RoomContext, in hand) (hand, error) {
			*h = hand{2, append(in.Cards, 7, 8)}
			c.Broadcast("dealt", map[string]any{"hand": h})
			return *h, nil
		}),
		game.On("pass", func(h *hand, c *game.RoomContext, _ game.None) (game.None, error) {
			c.Deliver(game.Address{Topic: "deck:other"}, "passed", *h)
			return game.None{}, nil
		}),
		game.OnDeliver("passed", func(_ *hand, _ *game.RoomContext, in hand) error { passed = in.Cards; return nil }))})

	ann := w.Player("ann")
	ann.OK("deck:", "join", nil)
	if seen := fmt.Sprint(ann.OK("deck:", "deal", gametest.JSON(`{"count":0,"cards":[1]}`)), ann.Pushes()); strings.Contains(seen, "cards") {
		t.Errorf("the client received %s, want no field cards", seen)
	}

	w.Crash(game.Address{Topic: "deck:"})
	ann.OK("deck:", "pass", nil)
	if fmt.Sprint(passed) != "[7 8]" {
		t.Errorf("cards delivered to the other room = %v, want [7 8]", passed)
	}
}

// mistakeIn returns the panic message from declaring a handler with the payload type T.
func mistakeIn[T any]() (why string) {
	defer func() { why = fmt.Sprint(recover()) }()
	game.On("x", func(*game.None, *game.RoomContext, T) (game.None, error) { return game.None{}, nil })
	return ""
}

func TestPayload_RejectsIgnoredTagsAndUnsupportedFields(t *testing.T) {
	for want, got := range map[string]string{
		`json:"-"`: mistakeIn[struct {
			Hand int `msgpack:"-"`
		}](),
		`json:"id" would be ignored`: mistakeIn[struct {
			Card int `json:"id"`
		}](),
		`limits:"1..2" would be ignored`: mistakeIn[struct {
			Card int `limits:"1..2"`
		}](),
		`"omitempty" would be ignored`: mistakeIn[struct {
			Card struct{} `msgpack:",omitempty"`
		}](),
		"card: clients cannot": mistakeIn[struct{ card int }](),
		"big.Int":              mistakeIn[struct{ Coins big.Int }](),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("panic = %s, want it to contain %s", got, want)
		}
	}
}

func TestPayload_MissingKeyIsInvalid(t *testing.T) {
	type move struct {
		Card int
		To   []struct{ Seat int }
		Bet  *int
		Note string         `msgpack:",optional"`
		Bets map[string]int `msgpack:",optional"`
		Gaps []*int         `msgpack:",optional"`
	}

	play := game.On("play", func(*game.None, *game.PlayerContext, move) (game.None, error) { return game.None{}, nil })
	ann := gametest.New(t, game.Game{Name: "deck", Player: game.PlayerOf(play)}).Player("ann")
	ann.OK("deck:", "play", gametest.JSON(`{"card":0,"to":null,"newer":1}`))
	ann.OK("deck:", "play", gametest.JSON(`{"card":0,"to":[],"bets":{"a":1},"gaps":[null]}`))

	for _, text := range []string{`{"crad":7,"to":[]}`, `{"card":null,"to":[]}`, `{"card":7,"to":[{}]}`, `{"card":7}`, `null`,
		`{"card":7,"to":[null]}`, `{"card":7,"to":[],"bets":{"a":null}}`} {
		ann.Refused(protocol.CodeInvalid, "deck:", "play", gametest.JSON(text))
	}
}
