package part

import "sync/atomic"

// Membership is what a player part knows about the room of its topic.
type Membership interface {
	IsMember(topic string) bool
	// IsSpectator reports whether the player is a member in SpectatorGroup.
	IsSpectator(topic string) bool
	// Shared returns the last value that the room shared with this node; nil: there is none.
	Shared(topic string) *SharedValue
	// MayCatchUp returns true at most once a second, so that a client cannot make its part flood the room.
	MayCatchUp(topic string) bool
}

// SharedValue is one value of [Context.Share] on one node. All workers read it at the same time.
type SharedValue struct {
	Payload Payload             // nobody may change these bytes
	Decoded atomic.Pointer[any] // the value as the last reader decoded it
}

// Share (room part) sends a value to each node that runs a member's player part, once per node. It replaces the value before, and has the
// limits of a push. A show with a million players shares its question this way, instead of sending a million messages.
func (c *Context) Share(v any) {
	c.Changed() // the value is part of the room's state
	c.addEffect(Effect{Kind: EffectShare, Event: "Share", Payload: OwnPayloadOf(v)})
}
