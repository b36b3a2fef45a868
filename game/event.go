package game

import (
	"fmt"
	"reflect"

	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
)

// Event is a name with the type of its payload. Declare it once, and use it wherever a plain name is accepted:
//
//	const pressed game.Event[button] = "pressed"
//
//	c.Broadcast(pressed, *b)
//
// A misspelled event, or a handler for another type, does not compile. Sending a value that is not a T panics, which rolls back the
// handler.
type Event[T any] string

// Name is an [Event] or a plain string, in the declaration of a handler.
type Name[T any] interface{ string | Event[T] }

// AnyName is an [Event] or a plain string, in a method that sends. The method panics on any other type.
type AnyName any

// typedEvent is an Event with any type of payload.
type typedEvent interface {
	nameFor(payload any) string
}

// eventName returns the name under which a payload is sent. It checks types at run time, because methods cannot have type parameters.
func eventName(event AnyName, payload any) string {
	switch event := event.(type) {
	case string:
		return event
	case typedEvent:
		return event.nameFor(payload)
	}
	panic(fmt.Sprintf("game: the event is a %T: want a string or a game.Event", event))
}

func (e Event[T]) nameFor(payload any) string {
	if _, ok := payload.(T); !ok {
		panic(fmt.Sprintf("game: the payload of %s is a %T: want %v", string(e), payload, reflect.TypeFor[T]()))
	}
	return string(e)
}

func (e Event[T]) encodeForClient(v T) Payload {
	return encodePayload(typed.MustEncoder[T](string(e), codec.Message), &v)
}

// encodeForPart encodes a payload that is sent to another part, not to a client.
func (e Event[T]) encodeForPart(v T) Payload {
	return encodePayload(typed.MustEncoder[T](string(e), codec.Own), &v)
}

// OnReplay updates a broadcast that a reconnecting member gets late, such as the seconds left. It must be read-only.
func OnReplay[S, T any](event Event[T], f func(s S, c *RoomContext, old T, isNewest bool) T) Handler[S, *RoomContext] {
	decode := mustDecoder[T](string(event))
	replay := func(s *S, c *RoomContext, old Payload, isNewest bool) Payload {
		return event.encodeForClient(f(*s, c, decode(old), isNewest))
	}
	return newHandler(handlerID{Kind: "game.OnReplay", Name: string(event)}, func(l *handlers[S, *RoomContext]) {
		l.replays[string(event)] = replay
	})
}
