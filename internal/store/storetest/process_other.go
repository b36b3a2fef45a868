//go:build !unix

package storetest

import (
	"errors"
	"syscall"
)

// This system cannot pause a process, so StartPostgres skips the test.
const (
	isSupported  = false
	pauseSignal  = syscall.Signal(0)
	resumeSignal = syscall.Signal(0)
)

func processAttributes(*account) *syscall.SysProcAttr { return nil }

func kill(int, syscall.Signal) error { return errors.ErrUnsupported }
