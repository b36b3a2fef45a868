package game

import (
	"reflect"

	"gamed/internal/part"
)

// Pushes lists the events that a game pushes to clients, such as Pushes{pressed, won}. The command types generates typed clients from it.
type Pushes []AnyEvent

// AnyEvent is an [Event] with any type of payload.
type AnyEvent interface {
	// Declared returns the event's name, and the type of its payload.
	Declared() (string, reflect.Type)
}

// Declared implements [AnyEvent].
func (e Event[T]) Declared() (string, reflect.Type) { return string(e), reflect.TypeFor[T]() }

// Describe implements part.Describer.
func (p *typedPart[S, C]) Describe(api *part.API) {
	for event, h := range p.events {
		api.Calls[event] = h.signature
	}
	if p.onJoin != nil {
		api.Join = p.onJoin.signature.In
	}
	if p.view != nil {
		api.View = p.view.signature.Out
	}
	if p.syncType != nil {
		api.Sync = p.syncType
	}
	api.IsOpen = api.IsOpen || p.onOther != nil
}

// Describe implements part.Describer.
func (l *lobby) Describe(api *part.API) {
	type wish struct {
		Labels Labels `msgpack:",optional"`
	}
	if l.hasListings {
		api.IsLobby = true
		api.Calls["list"] = part.Signature{In: reflect.TypeFor[wish](), Out: reflect.TypeFor[struct{ Rooms []listedRoom }]()}
		api.Calls["find"] = part.Signature{In: reflect.TypeFor[wish](), Out: reflect.TypeFor[struct{ Topic string }]()}
	}
	if l.matchmaker != nil {
		api.Calls[queueEvent], api.Calls["cancel"] = part.Signature{In: reflect.TypeFor[Payload]()}, part.Signature{}
	}
}
