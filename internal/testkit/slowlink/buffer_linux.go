package slowlink

import "syscall"

// shrinkReadBuffer runs before the socket connects, because TCP never takes back a window that it has offered.
func shrinkReadBuffer(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 8<<10) })
}
