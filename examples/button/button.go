// Command button is a server with one game: everybody in a room presses one button and sees how often it was pressed.
package main

import (
	"gamed"
	"gamed/game"
)

type button struct{ Presses int }

func (b *button) press(c *game.RoomContext, _ game.None) (button, error) {
	b.Presses++
	c.Broadcast("pressed", *b)
	return *b, nil
}

var buttons = game.Game{Name: "button", Room: game.RoomOf(game.On("press", (*button).press)),
	HasTopic: func(id string) bool { return id == "red" || id == "blue" }} // clients cannot invent rooms

func main() { gamed.Main(buttons) }
