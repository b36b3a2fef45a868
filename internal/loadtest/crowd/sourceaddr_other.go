//go:build !linux

package crowd

import "net"

// randomizeSourceAddr does nothing: other systems have only one loopback address by default.
func randomizeSourceAddr(*net.Dialer) {}
