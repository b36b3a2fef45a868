//go:build amd64 || arm64

package listener

import (
	"fmt"
	"math/bits"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// rawPort accepts plain file descriptors, so that Go's poller does not need an entry for each connection.
//
// The system calls in this file never block, and bypass Go's scheduler. On a quiet node, a call through syscall.Syscall would wake the
// runtime's monitor thread.
type rawPort struct {
	file     *os.File
	raw      syscall.RawConn
	addr     net.Addr
	isClosed atomic.Bool
}

// newRawPort takes over the socket of a listener.
func newRawPort(ln *net.TCPListener) (port, error) {
	f, err := ln.File()
	if err != nil {
		return nil, fmt.Errorf("listener: take the player port over (duplicate its socket): %w", err)
	}
	_ = ln.Close()            // f has its own descriptor for the socket
	raw, _ := f.SyscallConn() // fails only for a nil file
	return &rawPort{file: f, raw: raw, addr: ln.Addr()}, nil
}

func (p *rawPort) Addr() net.Addr { return p.addr }

func (p *rawPort) Close() error {
	p.isClosed.Store(true)
	return p.file.Close()
}

// accept accepts the next connection without blocking a thread: Go's poller waits for it.
func (p *rawPort) accept() (acceptedSocket, error) {
	var (
		fd    uintptr
		from  syscall.RawSockaddrInet6 // large enough for IPv4 too
		errno syscall.Errno
	)

	waitErr := p.raw.Read(func(ln uintptr) bool {
		for {
			size := uint32(unsafe.Sizeof(from))
			fd, _, errno = syscall.RawSyscall6(syscall.SYS_ACCEPT4, ln, uintptr(unsafe.Pointer(&from)), uintptr(unsafe.Pointer(&size)),
				syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0, 0)
			if errno != syscall.EINTR && errno != syscall.ECONNABORTED { // these two errors concern one client and not the port
				return errno != syscall.EAGAIN
			}
		}
	})

	switch {
	case waitErr != nil && p.isClosed.Load():
		return acceptedSocket{}, net.ErrClosed
	case waitErr != nil:
		return acceptedSocket{}, waitErr
	case errno != 0:
		return acceptedSocket{}, os.NewSyscallError("accept4", errno)
	}
	return acceptedSocket{fd: int(fd), remote: addrPort(&from)}, nil
}

func addrPort(sa *syscall.RawSockaddrInet6) netip.AddrPort {
	addr := netip.AddrFrom16(sa.Addr).Unmap()
	if sa.Family == syscall.AF_INET {
		addr = netip.AddrFrom4((*syscall.RawSockaddrInet4)(unsafe.Pointer(sa)).Addr)
	}
	return netip.AddrPortFrom(addr, bits.ReverseBytes16(sa.Port)) // amd64 and arm64 are little-endian
}

func setSocketOption(fd, level, name, value int) {
	v := int32(value)
	_, _, _ = syscall.RawSyscall6(syscall.SYS_SETSOCKOPT, uintptr(fd), uintptr(level), uintptr(name), uintptr(unsafe.Pointer(&v)), 4, 0)
}

// setSocketOptions sets the socket options that the standard library sets for its connections. Errors are ignored: they only cost speed.
func setSocketOptions(fd, sendBuffer int) {
	setSocketOption(fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1)
	if sendBuffer > 0 {
		setSocketOption(fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, sendBuffer)
	}
}

// limitUnsentBytes limits how many unsent bytes the kernel accepts, without shrinking the send buffer. Bytes that wait for their ACK do not
// count, so a fast link stays fast.
func limitUnsentBytes(fd int) {
	setSocketOption(fd, syscall.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, chunkSize)
}

// queryTCPState asks the kernel about a connection.
func queryTCPState(fd int) tcpState {
	var info unix.TCPInfo
	size := uint32(unsafe.Sizeof(info))
	_, _, errno := syscall.RawSyscall6(syscall.SYS_GETSOCKOPT, uintptr(fd), unix.IPPROTO_TCP, unix.TCP_INFO, uintptr(unsafe.Pointer(&info)),
		uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return tcpState{}
	}
	return tcpState{hasPeerClosed: info.State != unix.BPF_TCP_ESTABLISHED, isGone: info.State == unix.BPF_TCP_CLOSE,
		silence: time.Duration(info.Last_data_recv) * time.Millisecond, unsentBytes: int(info.Notsent_bytes), ackedBytes: info.Bytes_acked}
}

func discardUnsentOnClose(fd int) {
	_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}) // on failure the kernel frees the bytes later
}

func hasUnreadInput(fd int) bool {
	var n int32
	_, _, errno := syscall.RawSyscall(syscall.SYS_IOCTL, uintptr(fd), unix.SIOCINQ, uintptr(unsafe.Pointer(&n)))
	return errno == 0 && n > 0
}
