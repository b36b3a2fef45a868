//go:build !linux

package scenario

import "net"

// spreadSources does nothing: other systems have only one loopback address by default.
func spreadSources(*net.Dialer) {}
