//go:build !linux || race

package mesh

import "net"

// WithRawCalls is a no-op in this build. The race detector learns the order of two nodes in one process only from ordinary system calls.
func WithRawCalls(c net.Conn) net.Conn { return c }
