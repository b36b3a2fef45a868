//go:build !linux

package crowd

import "syscall"

// connectOnLoopback does nothing: other systems have only one loopback address by default.
func connectOnLoopback(_, _ string, _ syscall.RawConn) error { return nil }
