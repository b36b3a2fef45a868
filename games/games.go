// Package games lists the games that are built into gamed.
package games

import (
	"gamed/game"
	"gamed/games/bank"
	"gamed/games/cards"
	"gamed/games/chat"
	"gamed/games/duel"
	"gamed/games/echo"
	"gamed/games/odds"
	"gamed/games/trivia"
)

// All returns the games that every server has.
func All() []game.Game {
	return []game.Game{bank.Game(), cards.Game(), chat.Game(), duel.Game(), echo.Game(), odds.Game(), trivia.Game()}
}
