package crowd

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// connectOnLoopback is a net.Dialer.Control for connections to 127.0.0.1. It avoids two delays that real players do not have.
//
// It binds one of 64 source addresses. Linux prefers the 14,116 even ports of its range, and with more connections between two addresses,
// each connect searches all of those first.
//
// It also starts the connect. On loopback the handshake completes within that system call, so the dialer's own connect succeeds at once.
// Otherwise the dialer would wait in the run queue, which takes seconds when thousands of bots reconnect.
func connectOnLoopback(_, address string, c syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}

	controlErr := c.Control(func(fd uintptr) {
		socket := int(fd)
		_ = unix.SetsockoptInt(socket, unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1) // without it, bind is only slower
		err = os.NewSyscallError("bind", unix.Bind(socket, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 2, 1 + rand.N[byte](64)}}))
		if err == nil {
			_ = unix.Connect(socket, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}) // the dialer's connect reports the result
		}
	})
	return cmp.Or(controlErr, err)
}
