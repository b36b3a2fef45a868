package game

import (
	"fmt"

	"gamed/internal/entity/part/codec"
)

// Share lets the player parts of all members read a value with [Shared]; see [Context.Share].
func (r *RoomContext) Share(v any) { r.c.Share(v) }

// Shared returns what the room of this topic shared last. The node decodes the value once for all its players, so do not change the slices and
// maps in it.
//
// The value is a cache. It is usually a millisecond behind the room, and up to 10 s when a message was lost. ok is false if nothing has arrived:
// the player is no member, or has just moved to this node. Let the room decide what must be exact.
func Shared[T any](c *PlayerContext) (v T, ok bool) {
	s := c.c.Shares.Shared(c.Topic())
	if s == nil {
		return v, false
	}
	if cached := s.Decoded.Load(); cached != nil {
		if v, ok = (*cached).(T); ok {
			return v, true
		}
	}
	var fresh T
	if err := read(codecOf[T]("Shared", codec.Own, true), s.Payload, &fresh); err != nil {
		panic(fmt.Sprintf("game: %s shares another type than %T: %v", c.Topic(), fresh, err))
	}
	s.Decoded.Store(new(any(fresh)))
	return fresh, true
}
