// Package port finds free ports for the programs that tests start, if those cannot listen on port 0.
package port

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"
)

const first, count = 10_000, 20_000

var taken atomic.Int64

// Free returns a free loopback port. It is below the ephemeral range that ":0" uses, so no other test gets it before the
// program has started. Each process begins its search elsewhere.
func Free(t testing.TB) int {
	t.Helper()
	for range count {
		port := first + (int(taken.Add(1))+101*os.Getpid())%count
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil && l.Close() == nil {
			return port
		}
	}
	t.Fatal("no port is free")
	return 0
}
