//go:build amd64 || arm64

package listener

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// rawPort accepts plain file descriptors, so that Go's poller does not need an entry for each connection.
type rawPort struct {
	file *os.File
	raw  syscall.RawConn
	addr net.Addr
	over atomic.Bool
}

// newRawPort takes over the socket of a listener.
func newRawPort(ln *net.TCPListener) (port, error) {
	f, err := ln.File()
	if err != nil {
		return nil, fmt.Errorf("listener: take the player port over: %w", err)
	}
	_ = ln.Close() // f has its own descriptor for the socket
	raw, err := f.SyscallConn()
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("listener: take the player port over: %w", err)
	}
	return &rawPort{file: f, raw: raw, addr: ln.Addr()}, nil
}

func (p *rawPort) Addr() net.Addr { return p.addr }

func (p *rawPort) Close() error {
	p.over.Store(true)
	return p.file.Close()
}

// accept accepts the next connection without blocking a thread: Go's poller waits for it.
func (p *rawPort) accept() (arrival, error) {
	var (
		fd   int
		from syscall.Sockaddr
		err  error
	)
	waited := p.raw.Read(func(ln uintptr) bool {
		for {
			fd, from, err = syscall.Accept4(int(ln), syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC)
			if err != syscall.EINTR && err != syscall.ECONNABORTED { // these two errors concern one client and not the port
				return err != syscall.EAGAIN
			}
		}
	})
	switch {
	case waited != nil && p.over.Load():
		return arrival{}, net.ErrClosed
	case waited != nil:
		return arrival{}, waited
	case err != nil:
		return arrival{}, os.NewSyscallError("accept4", err)
	}
	return arrival{fd: fd, remote: addrPort(from)}, nil
}

func addrPort(sa syscall.Sockaddr) netip.AddrPort {
	switch sa := sa.(type) {
	case *syscall.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *syscall.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(sa.Addr).Unmap(), uint16(sa.Port))
	}
	return netip.AddrPort{}
}

// setOptions sets the socket options that the standard library sets for its connections. Errors are ignored: they only cost speed.
func setOptions(fd, sendBuffer int) {
	_ = syscall.SetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1)
	if sendBuffer > 0 {
		_ = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, sendBuffer)
	}
}

// limitUnsent shortens the kernel's queue, and not its buffer: bytes that wait for their ACK do not count, so a fast link stays fast.
func limitUnsent(fd int) {
	_ = syscall.SetsockoptInt(fd, syscall.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, chunk)
}

// inspect asks the kernel about a connection.
func inspect(fd int) kernelView {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return kernelView{}
	}
	return kernelView{hasEnded: info.State != unix.BPF_TCP_ESTABLISHED, isGone: info.State == unix.BPF_TCP_CLOSE,
		silence: time.Duration(info.Last_data_recv) * time.Millisecond}
}
