// Package game is all that you write a game with. This is a whole game. Everybody in a room presses one button, and sees how often:
//
//	type button struct{ Presses int }
//
//	func (b *button) press(c *game.RoomContext, _ game.None) (button, error) {
//		b.Presses++
//		c.Broadcast("pressed", *b)
//		return *b, nil
//	}
//
//	var buttons = game.Game{Name: "button", Room: game.RoomOf(game.On("press", (*button).press))}
//
//	func main() { gamed.Main(buttons) }
//
// A client calls "join" and "press" on the topic "button:red". docs/games.md teaches the rest, and package gametest tests a game.
//
// # Parts
//
// The room part ([RoomOf]) exists once for each topic, and handles one message at a time. The player part ([PlayerOf]) exists once for each
// player and topic. Player parts run on all nodes at once, so put there whatever belongs to one player.
//
// # Handlers
//
// A handler gets the part's state and a context. Afterwards the server saves the state, and then carries out what the handler asked for.
// If the handler returns an error or panics, nothing of it happens. A handler must not block: slow work is a [Task]. It must not keep
// its context.
//
// # Payloads
//
// A struct is a map with its exported fields in snake case: RetryMS becomes retry_ms. Times and durations are milliseconds. A missing key
// is zero. The state also keeps unexported fields. A payload that breaks a tag is answered invalid:
//
//	Bid  int    `limit:"1..100"`           // a number; the bytes of a text; the length of a list
//	Seat int    `msgpack:"place,required"` // another name; the key must be there
//	Gift *item  `msgpack:",omitempty"`     // not sent when nil
package game
