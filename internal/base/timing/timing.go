// Package timing holds the durations that depend on each other. Its test states their order, and why each must hold. A duration that only
// one package has to know stays in that package.
package timing

import (
	"time"

	"gamed/internal/base/retry"
)

// The first backoff of a message without a reply, see package resend.
const (
	UrgentResend = 250 * time.Millisecond
	Resend       = time.Second
	CallResend   = 3 * time.Second
)

// Failure detection.
const (
	Heartbeat = 500 * time.Millisecond // between nodes
	Lease     = 3 * time.Second        // how long a node may act after a heartbeat that a majority has acknowledged
	LongStall = 3 * time.Second        // a stall of this length is an outage

	DisconnectWithoutLease = 5 * time.Second // after this time a node without a lease sends its clients away
	ClientHeartbeat        = 4 * time.Second // a player in active play gets a frame at least this often

	HandlerSuspected = 300 * time.Millisecond // a handler that runs this long is reported to the peers, in case it kills the node
	HandlerLoops     = 30 * time.Second       // a handler that runs this long counts as an endless loop
)

// A client's requests.
const (
	CallWithoutOwner  = 4 * time.Second  // how long a message waits for an owner, its lease or its table
	HelloWithoutOwner = 5 * time.Second  // how long a login waits for the owner of the player, or of a room
	LoginTimeout      = 30 * time.Second // after this time without WELCOME a login fails, unless it may still be queued
	CallTimeout       = 10 * time.Second // after this time without a reply the client gets unavailable, and retries
	RetryGrace        = 2 * time.Second  // the time that clients get for that retry
)

// A room's wait for its players after an outage.
const (
	ReturnTimeout  = 15 * time.Second // for those whose sockets the outage has closed
	MaxReturnTime  = time.Minute      // for a crowd that keeps returning
	InputTimeout   = 45 * time.Second // for the calls that were received before a deadline
	DisplacedGrace = 2 * time.Minute  // how much longer their sessions live
)

// UrgentBackoff spaces the resends of an urgent message, and of any that was rejected.
var UrgentBackoff = retry.Backoff{Min: UrgentResend, Max: 4 * UrgentResend}
