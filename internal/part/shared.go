package part

import (
	"sync/atomic"
	"time"
)

// Membership is what a player part knows about the room of its topic.
type Membership interface {
	IsMember(topic string) bool
	// IsSpectator reports whether the player is a member in Spectators.
	IsSpectator(topic string) bool
	// Standing returns the room's standing, as this part last received it, or nil.
	Standing(topic string) *SharedValue
	// OfflineSince returns when the session's last socket closed, on the cluster's clock. It is zero if there is a socket, or no session.
	OfflineSince() time.Time
	// MayCatchUp reports whether crowd.CatchUp may ask the room for its standing now. It returns true at most once a second, so that a
	// client's calls cannot flood the room with such requests.
	MayCatchUp(topic string) bool
}

// SharedValue is a value that many player parts read, such as a standing. It is safe for concurrent use.
type SharedValue struct {
	Payload Payload             // read-only
	Decoded atomic.Pointer[any] // the value as the last reader decoded it
}
