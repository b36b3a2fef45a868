package crowd

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// kernelSilence returns the time since the kernel last received data on a TCP connection, to within 10 ms. It is 0 if that is unknown.
func kernelSilence(conn net.Conn) (silence time.Duration) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0
	}

	_ = raw.Control(func(fd uintptr) { // fails only if the connection is closed
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			silence = time.Duration(info.Last_data_recv) * time.Millisecond
		}
	})
	return silence
}
