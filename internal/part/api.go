package part

import (
	"cmp"
	"maps"
	"reflect"
)

// API describes what clients can do in a topic, for generated types. A nil type stands for an empty map.
type API struct {
	Calls      map[string]Signature
	Join, View reflect.Type // the payload of join, and its reply
	Sync       reflect.Type // nil: the room has no synchronized state
	IsLobby    bool         // find, create and list return topics of the same game
	IsOpen     bool         // the topic also accepts events that Calls does not list
}

// Signature has the types of a call's payload and reply.
type Signature struct{ In, Out reflect.Type }

// AnyEvent is a push with the type of its payload. game.Event is one.
type AnyEvent interface{ Declared() (string, reflect.Type) }

// Handles reports whether there is a handler for a client's event.
func (a *API) Handles(event string) bool {
	_, ok := a.Calls[event]
	return ok || a.IsOpen
}

// APIOf returns the API of a game's topic. The player part takes precedence, because it sees a client's events first.
func APIOf(g *Game, id string) API {
	room := g.RoomCapabilities(id).API
	player := g.PlayerCapabilities(id).API

	calls := map[string]Signature{}
	maps.Copy(calls, room.Calls)
	maps.Copy(calls, player.Calls)
	return API{
		Calls:   calls,
		Join:    room.Join,
		View:    cmp.Or(player.View, room.View),
		Sync:    cmp.Or(player.Sync, room.Sync),
		IsLobby: room.IsLobby,
		IsOpen:  player.IsOpen,
	}
}
