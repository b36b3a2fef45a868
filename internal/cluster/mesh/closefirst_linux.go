package mesh

import (
	"crypto/tls"
	"sync"
	"syscall"
)

// maxDescriptor bounds the kernel's array of descriptors, which takes 8 bytes for each number up to the highest.
const maxDescriptor = 1 << 18

// closeFirst makes the kernel close a socket before those of the players when this process is killed. Until release is called, the socket
// stays open even if it was closed. Further calls do nothing.
//
// Linux closes the sockets of a dead process from the highest descriptor down, and takes about 0.1 ms for each. A node's links are old, so
// they have low numbers: with 50,000 players its peers would learn of the crash seconds late. So closeFirst duplicates the socket's
// descriptor to a high number.
func closeFirst(socket any, rank uint64) (release func()) {
	if secure, ok := socket.(*tls.Conn); ok {
		socket = secure.NetConn()
	}

	var files syscall.Rlimit
	system, ok := socket.(syscall.Conn)
	if !ok || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil || files.Cur <= rank {
		return func() {}
	}

	duplicate := -1 // after an error the peers notice a crash later, at the latest by a timeout
	if raw, err := system.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			n, _, _ := syscall.Syscall(syscall.SYS_FCNTL, fd, syscall.F_DUPFD_CLOEXEC, uintptr(min(files.Cur, maxDescriptor)-rank))
			duplicate = int(n)
		})
	}
	return sync.OnceFunc(func() { _ = syscall.Close(duplicate) })
}
