// Package games lists the games that are built into gamed.
package games

import (
	"slices"

	"gamed/game"
	"gamed/games/bank"
	"gamed/games/cards"
	"gamed/games/chat"
	"gamed/games/duel"
	"gamed/games/echo"
	"gamed/games/odds"
	"gamed/games/trivia"
)

// All returns the games that every server has. Package show adds trivia's pages.
func All() []game.Game {
	return []game.Game{bank.Game(), cards.Game(), chat.Game(), duel.Game(), echo.Game(), odds.Game(), trivia.Game()}
}

// With returns your games together with the built-in ones. A game of yours replaces a built-in one of the same name.
func With(yours ...game.Game) []game.Game {
	return append(slices.DeleteFunc(All(), func(builtIn game.Game) bool {
		return slices.ContainsFunc(yours, func(g game.Game) bool { return g.Name == builtIn.Name })
	}), yours...)
}
