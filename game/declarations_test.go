package game_test

import (
	"fmt"
	"strings"
	"testing"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/protocol"
)

func TestDeclaration_MistakesPanic(t *testing.T) {
	inRoom := func(*game.None, *game.RoomContext, game.None) (game.None, error) { return game.None{}, nil }
	inPlayer := func(game.None, *game.PlayerContext, game.None) (game.None, error) { return game.None{}, nil }
	for want, declare := range map[string]func(){
		`mint: unknown access rule "host"`:     func() { game.On("mint", inRoom, "host") },
		`peek: unknown access rule "Members"`:  func() { game.Read("peek", inPlayer, "Members") },
		`peek: unknown access rule ""`:         func() { game.Read("peek", inPlayer, "") },
		"mint: the name in game.Role is empty": func() { game.On("mint", inRoom, game.Role("")) },
		"a Handler is the zero value":          func() { game.RoomOf(game.Handler[game.None, *game.RoomContext]{}) },
		"the function of Seats is nil":         func() { game.Seats[game.None](nil) },
		"the function of Prize is nil":         func() { crowd.Prize[game.None](nil) },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("panic = %s, want it to contain %s", got, want)
				}
			}()
			declare()
		}()
	}
}

func TestDeclaration_LobbyWithoutFunctionOpensTheRooms(t *testing.T) {
	ann := gametest.New(t, game.Game{Name: "hall", Room: game.RoomOf(game.Lobby[game.None](nil))}).Player("ann")
	ann.Refused(protocol.CodeNotFound, "hall:invented", "join", nil)
	ann.OK("hall:", "find", nil)
}

func TestRefusal_WithoutCodeIsInvalid(t *testing.T) {
	refuse := func(*game.None, *game.PlayerContext, game.None) (game.None, error) {
		return game.None{}, &game.Refusal{Text: "no"}
	}
	ann := gametest.New(t, game.Game{Name: "shop", Player: game.PlayerOf(game.On("buy", refuse))}).Player("ann")
	ann.Refused(protocol.CodeInvalid, "shop:", "buy", nil)
}
