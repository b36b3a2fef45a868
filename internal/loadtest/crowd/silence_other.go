//go:build !linux

package crowd

import (
	"net"
	"time"
)

// kernelSilence returns 0, for unknown.
func kernelSilence(net.Conn) time.Duration { return 0 }
