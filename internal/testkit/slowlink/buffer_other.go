//go:build !linux

package slowlink

import "syscall"

func shrinkReadBuffer(string, string, syscall.RawConn) error { return nil }
