package part

import (
	"sync/atomic"
	"time"
)

// Membership is what a player part knows about the room of its topic.
type Membership interface {
	IsMember(topic string) bool
	// IsSpectator reports whether the player is a member in SpectatorGroup.
	IsSpectator(topic string) bool
	// Shared returns the last value that the room shared with this node; nil: there is none.
	Shared(topic string) *SharedValue
	// Standing returns the state that the room publishes to its player parts, as this part last received it, or nil.
	Standing(topic string) *SharedValue
	// OfflineSince returns when the session's last socket closed, on the cluster's clock. It is zero if there is a socket, or no session.
	OfflineSince() time.Time
	// MayCatchUp reports whether Context.CatchUp may ask the room now. It returns true at most once a second, so that a client cannot make its
	// part flood the room.
	MayCatchUp(topic string) bool
}

// SharedValue is a value that many player parts read, such as that of [Context.Share]. It is safe for concurrent use.
type SharedValue struct {
	Payload Payload             // read-only
	Decoded atomic.Pointer[any] // the value as the last reader decoded it
}

// Share (room part) sends a value to each node that runs a member's player part, once per node. It replaces the previous value, and has the
// limits of a push. A show with a million players shares its question this way, instead of sending a million messages.
func (c *Context) Share(v any) {
	c.Changed() // the value is part of the room's state
	c.addEffect(Effect{Kind: EffectShare, Event: "Share", Payload: OwnPayloadOf(v)})
}
