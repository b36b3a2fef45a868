package game

import (
	"gamed/internal/codec"
)

// Event is a name with the type of its payload. Declare it once, and a wrong name or payload does not compile:
//
//	const pressed game.Event[button] = "pressed"
//
//	pressed.Broadcast(c, *b)
type Event[T any] string

// Name is an [Event] or a plain string.
type Name[T any] interface{ string | Event[T] }

func (e Event[T]) encodeForClient(v T) Payload {
	return encodePayload(mustEncoder[T](string(e), codec.Message), &v)
}

// encodeForPart is encode for another part.
func (e Event[T]) encodeForPart(v T) Payload {
	return encodePayload(mustEncoder[T](string(e), codec.Own), &v)
}

// Broadcast is [RoomContext.Broadcast].
func (e Event[T]) Broadcast(c *RoomContext, v T, options ...Option) {
	c.Broadcast(string(e), e.encodeForClient(v), options...)
}

// Send is [RoomContext.Send].
func (e Event[T]) Send(c *RoomContext, player string, v T, options ...Option) {
	c.Send(player, string(e), e.encodeForClient(v), options...)
}

// Push is [PlayerContext.Push].
func (e Event[T]) Push(c *PlayerContext, v T) { c.Push(string(e), e.encodeForClient(v)) }

// Deliver is [Context.Deliver].
func (e Event[T]) Deliver(c AnyContext, to Address, v T) {
	c.baseContext().Deliver(to, string(e), e.encodeForPart(v))
}

// Ask is [Context.Ask].
func (e Event[T]) Ask(c AnyContext, to Address, v T) {
	c.baseContext().Ask(to, string(e), e.encodeForPart(v))
}

// OnReplay updates a broadcast that a reconnecting member gets late, such as the seconds left. It must change nothing.
func OnReplay[S, T any](event Event[T], f func(s S, c *RoomContext, old T, isNewest bool) T) Handler[S, *RoomContext] {
	decode := mustDecoder[T](string(event))
	replay := func(s *S, c *RoomContext, old Payload, isNewest bool) Payload {
		return event.encodeForClient(f(*s, c, decode(old), isNewest))
	}
	return Handler[S, *RoomContext]{handlerID{"OnReplay", string(event)}, func(l *handlers[S, *RoomContext]) {
		l.replays[string(event)] = replay
	}}
}
