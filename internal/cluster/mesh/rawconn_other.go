//go:build !linux || race

package mesh

import "net"

// WithRawCalls is a no-op in this build. When two nodes run in one process, the race detector sees that a write happens before the peer's
// read only if both are ordinary system calls.
func WithRawCalls(c net.Conn) net.Conn { return c }
