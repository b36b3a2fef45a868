//go:build !linux

package loadtest

import "net"

// spreadSources does nothing: other systems have only one loopback address by default.
func spreadSources(*net.Dialer, string) {}
