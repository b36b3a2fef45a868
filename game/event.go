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

func (e Event[T]) encode(v T) Payload { return encode(encoderOf[T](string(e), codec.Message), &v) }

// encodeOwn is encode for another part.
func (e Event[T]) encodeOwn(v T) Payload { return encode(encoderOf[T](string(e), codec.Own), &v) }

// Broadcast is [RoomContext.Broadcast].
func (e Event[T]) Broadcast(c *RoomContext, v T, options ...Option) {
	c.Broadcast(string(e), e.encode(v), options...)
}

// Send is [RoomContext.Send].
func (e Event[T]) Send(c *RoomContext, player string, v T, options ...Option) {
	c.Send(player, string(e), e.encode(v), options...)
}

// Push is [PlayerContext.Push].
func (e Event[T]) Push(c *PlayerContext, v T) { c.Push(string(e), e.encode(v)) }

// Deliver is [Context.Deliver].
func (e Event[T]) Deliver(c AnyContext, to Address, v T) {
	c.common().Deliver(to, string(e), e.encodeOwn(v))
}

// Ask is [Context.Ask].
func (e Event[T]) Ask(c AnyContext, to Address, v T) { c.common().Ask(to, string(e), e.encodeOwn(v)) }

// OnReplay updates a broadcast that a reconnecting member gets late, such as the seconds left. It must change nothing.
func OnReplay[S, T any](event Event[T], f func(s S, c *RoomContext, old T, isNewest bool) T) Handler[S, *RoomContext] {
	decode := ownReader[T](string(event))
	replay := func(s *S, c *RoomContext, old Payload, isNewest bool) Payload {
		return event.encode(f(*s, c, decode(old), isNewest))
	}
	return Handler[S, *RoomContext]{hook{"OnReplay", string(event)}, func(l *handlers[S, *RoomContext]) { l.replays[string(event)] = replay }}
}
