package part

import "reflect"

// API describes what clients can do in a topic, for generated types. A nil type stands for an empty map.
type API struct {
	Calls      map[string]Signature
	Join, View reflect.Type // the payload of join, and its answer
	Sync       reflect.Type // nil: the room has no synchronized state
	IsLobby    bool         // find and list answer topics of the same game
	IsOpen     bool         // it also takes events that Calls does not list
}

// Signature has the types of a call's payload and answer.
type Signature struct{ In, Out reflect.Type }

// Describer is a part that knows its API.
type Describer interface{ Describe(*API) }

// Push is a push with the type of its payload. game.Event is one.
type Push interface{ Declared() (string, reflect.Type) }

// APIOf returns the API of a game's topic.
func APIOf(g *Game, id string) API {
	api := API{Calls: map[string]Signature{}}
	for _, p := range g.newParts(id) {
		if d, ok := p.(Describer); ok {
			d.Describe(&api)
		}
	}
	return api
}
