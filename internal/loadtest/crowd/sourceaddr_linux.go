package crowd

import (
	"math/rand/v2"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// randomizeSourceAddr gives a connection to 127.0.0.1 one of 64 source addresses.
//
// Linux prefers the 14,116 even ports of its range. Beyond so many connections between two addresses, each connect searches all of them
// first. When a node of a large show died, that search took half of the machine, and the show never recovered.
func randomizeSourceAddr(d *net.Dialer) {
	d.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 2, 1+rand.N[byte](64))}
	d.Control = func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			// without it, bind chooses the port, which is only slower
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1)
		})
	}
}
