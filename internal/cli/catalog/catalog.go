// Package catalog converts the games that authors describe with package game into the runtime's types of package part. It runs once, when
// a program or a test starts. The conversion is not in package game, because authors would see it there.
package catalog

import (
	"gamed/game"
	"gamed/internal/part"
)

// Of returns the games in the runtime's form, in the same order.
func Of(games ...game.Game) []part.Game {
	converted := make([]part.Game, len(games))
	for i, g := range games {
		converted[i] = convertGame(g)
	}
	return converted
}

// convertGame leaves a function nil that is nil in g, because nil tells the runtime that the game lacks this part.
func convertGame(g game.Game) part.Game {
	converted := part.Game{Name: g.Name, HasTopic: g.HasTopic, Page: g.Page, PagePolicy: g.PagePolicy, Guests: g.Guests, Needs: g.Needs}
	converted.PlayerParts = part.Lifetime(g.PlayerParts)
	if g.HasTopic == nil && g.Room == nil { // otherwise a client would get a daily reward once for each id that it invents
		converted.HasTopic = func(id string) bool { return id == "" }
	}
	if g.Player != nil {
		converted.Player = func(id string) part.PlayerKind { return g.Player(id) }
	}
	if g.Room != nil {
		converted.Room = func(id string) part.RoomKind { return g.Room(id) }
	}

	for _, w := range g.TextCommands {
		converted.TextCommands = append(converted.TextCommands, convertWord(w))
	}
	for _, push := range g.Pushes {
		converted.Pushes = append(converted.Pushes, push)
	}
	return converted
}

func convertWord(w game.TextCommand) part.TextCommand {
	converted := part.TextCommand{Name: w.Name, Usage: w.Usage, Help: w.Help, Topic: w.Topic, Event: w.Event}
	if w.Parse != nil {
		converted.Parse = func(args string, mem part.TextHistory) (part.Payload, error) {
			payload, err := w.Parse(args, historyAdapter{raw: mem})
			return part.Payload(payload), err
		}
	}
	return converted
}

// historyAdapter implements game.TextHistory.
type historyAdapter struct{ raw part.TextHistory }

func (m historyAdapter) Pushed(event string) game.Payload { return game.Payload(m.raw.Pushed(event)) }

func (m historyAdapter) Replied(event string) game.Payload { return game.Payload(m.raw.Replied(event)) }
