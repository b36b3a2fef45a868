// Package echo is the smallest game: it answers every event with the payload that came with it, on topic "echo:" and every "echo:<id>".
// It measures the way through the server, so it allocates nothing and has no state.
package echo

import "gamed/game"

// Topic is the shortest topic of the game. All others behave the same.
const Topic = "echo:"

// Game returns the game echo for the server.
func Game() game.Game {
	return game.Game{Name: "echo", HasTopic: game.AnyTopic, Guests: []string{"*"}, Player: game.PlayerOf(game.OnOther(echoPayload))}
}

// echoPayload returns the payload as it is. A client gets the same bytes back.
func echoPayload(_ *game.None, _ *game.PlayerContext, _ string, in game.Payload) (game.Payload, error) {
	return in, nil
}
