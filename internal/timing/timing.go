// Package timing holds the durations that depend on each other. Its test states their order, and why each must hold. A duration that only
// one package has to know stays in that package.
package timing

import "time"

// The first backoff of a message without a reply, see package resend.
const (
	UrgentResend = 250 * time.Millisecond
	Resend       = time.Second
	CallResend   = 3 * time.Second
)
