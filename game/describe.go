package game

import (
	"cmp"
	"reflect"

	"gamed/internal/part"
)

// Pushes lists the events that a game pushes to clients, such as Pushes{pressed, won}. The "types" command generates typed clients from it.
type Pushes []AnyEvent

// AnyEvent is an [Event] with any type of payload.
type AnyEvent interface {
	// Declared returns the event's name, and the type of its payload.
	Declared() (string, reflect.Type)
}

// Declared implements [AnyEvent].
func (e Event[T]) Declared() (string, reflect.Type) { return string(e), reflect.TypeFor[T]() }

// describe returns what clients can call in a part with these handlers.
func (l *handlers[S, C]) describe() part.API {
	api := part.API{Calls: map[string]part.Signature{}, Sync: l.syncType, IsOpen: l.onOther != nil}
	for event, h := range l.events {
		api.Calls[event] = h.signature
	}
	if join := cmp.Or(l.onJoin, l.onSpectate); join != nil {
		api.Join = join.signature.In
	}
	if l.view != nil {
		api.View = l.view.signature.Out
	}
	return api
}

// describe returns what clients can call in the lobby.
func (l *lobby) describe() part.API {
	type wish struct {
		Labels Labels `msgpack:",optional"`
	}

	api := part.API{Calls: map[string]part.Signature{}, IsLobby: l.hasListings || l.hasPrivateRooms}
	if l.hasListings {
		api.Calls["list"] = part.Signature{In: reflect.TypeFor[wish](), Out: reflect.TypeFor[struct{ Rooms []listedRoom }]()}
		api.Calls["find"] = part.Signature{In: reflect.TypeFor[wish](), Out: reflect.TypeFor[struct{ Topic string }]()}
	}
	if l.hasPrivateRooms {
		api.Calls[createEvent] = part.Signature{In: reflect.TypeFor[wish](), Out: reflect.TypeFor[privateRoom]()}
	}
	if l.matchmaker != nil {
		api.Calls[queueEvent], api.Calls["cancel"] = part.Signature{In: reflect.TypeFor[Payload]()}, part.Signature{}
	}
	return api
}
