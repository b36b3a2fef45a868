//go:build !linux || race

package mesh

import "net"

// withRawCalls does nothing here. The race detector learns the order of two nodes in one process only from ordinary system calls.
func withRawCalls(c net.Conn) net.Conn { return c }
