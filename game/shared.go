package game

import (
	"fmt"
	"sync/atomic"

	"gamed/game/internal/codec"
)

// Shares has the values that rooms have shared with this node.
type Shares interface {
	// Shared returns the last value of a topic's room; nil: there is none.
	Shared(topic string) *SharedValue
}

// SharedValue is one value of [Context.Share] on one node. All workers read it at the same time.
type SharedValue struct {
	Payload Payload // nobody may change these bytes
	decoded atomic.Pointer[any]
}

// Share (room part) sends a value to each node that runs a member's player part, once per node. It replaces the value before, and has the
// limits of a push. A show with a million players shares its question this way, instead of sending a million messages.
func (c *Context) Share(v any) {
	c.Changed() // the value is part of the room's state
	c.add(Effect{Kind: EffectShare, Event: "Share", Payload: payloadOf(v)})
}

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
	if cached := s.decoded.Load(); cached != nil {
		if v, ok = (*cached).(T); ok {
			return v, true
		}
	}
	var fresh T
	if err := read(codecOf[T]("Shared", codec.Own, true), s.Payload, &fresh); err != nil {
		panic(fmt.Sprintf("game: %s shares another type than %T: %v", c.Topic(), fresh, err))
	}
	s.decoded.Store(new(any(fresh)))
	return fresh, true
}
