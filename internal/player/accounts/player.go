// Package accounts implements a player's life cycle: the link between a guest and an account, erasure, and bans.
//
// A node sends a [Command] to the player, whose [Account] executes it on the player's worker. An Account also intercepts the logins and
// messages that must not reach a linked, erased or banned player.
package accounts

import (
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
)

// Player is the player that an account belongs to. It takes envelopes by value, because a pointer would make the envelope of every message
// escape to the heap.
type Player interface {
	Name() string
	Runtime() *entity.Runtime
	// Account returns nil unless EnsureAccount has been called.
	Account() *Account
	EnsureAccount() *Account

	Parts() []*entity.Part
	// IsPartInUse reports whether pt has state or a timer.
	IsPartInUse(pt *entity.Part) bool
	// HasCommittedState reports whether any player part has state.
	HasCommittedState() bool
	// DeleteHistory deletes what is left of the player when all its parts have closed.
	DeleteHistory(w *shard.Worker)
	// RejectCall replies to another entity's call. It ignores a cast.
	RejectCall(call envelope.Envelope, reason part.Reply)

	// HasLoggedIn reports whether the player has ever logged in, other than as a guest.
	HasLoggedIn() bool
	// GatewayOf returns the node that has sent a client's HELLO or frames.
	GatewayOf(e envelope.Envelope) envelope.NodeID
	DropPendingHellos()
	CloseSession(w *shard.Worker, reason wire.Goaway)
	// DisconnectGuest closes the socket if it has logged in as a guest. The session stays.
	DisconnectGuest(w *shard.Worker, reason wire.Goaway)
}
