//go:build !unix

package cluster

import "syscall"

// This system cannot pause a process. It rejects these signals, which have the numbers of Linux.
const (
	freezeSignal = syscall.Signal(19)
	thawSignal   = syscall.Signal(18)
)
