// Package echo is the smallest game: it replies to every event with its payload, on topic "echo:" and every "echo:<id>". It measures the
// server's own overhead, so it allocates nothing and has no state.
package echo

import "gamed/game"

// Topic is the shortest topic of the game. All others behave the same.
const Topic = "echo:"

// Game returns the echo game for the server.
func Game() game.Game {
	return game.Game{Name: "echo", HasTopic: game.AnyTopic, Guests: []string{"*"}, Player: game.PlayerOf(game.OnOther(echoPayload))}
}

// echoPayload returns the payload as it is. A client gets the same bytes back.
func echoPayload(_ *game.None, _ *game.PlayerContext, _ string, in game.Payload) (game.Payload, error) {
	return in, nil
}
