package listener

import (
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// fionbio is the control code of Winsock that turns blocking off.
const fionbio = 0x8004667e

// setNonblocking makes read and write return at once. Go's poller is not affected, because it uses overlapped calls.
func setNonblocking(fd int) error {
	on := uint32(1)
	size := uint32(0)
	return windows.WSAIoctl(windows.Handle(fd), fionbio, (*byte)(unsafe.Pointer(&on)), 4, nil, 0, &size, nil, 0)
}

func closeFD(fd int)      { _ = syscall.Closesocket(syscall.Handle(fd)) }
func closeWriteFD(fd int) { _ = syscall.Shutdown(syscall.Handle(fd), syscall.SHUT_WR) }

func read(fd int, b []byte) (int, syscall.Errno) {
	var n, flags uint32
	err := windows.WSARecv(windows.Handle(fd), &windows.WSABuf{Len: uint32(len(b)), Buf: unsafe.SliceData(b)}, 1, &n, &flags, nil, nil)
	return toUnixResult(n, err)
}

func write(fd int, b []byte) (int, syscall.Errno) {
	var n uint32
	err := windows.WSASend(windows.Handle(fd), &windows.WSABuf{Len: uint32(len(b)), Buf: unsafe.SliceData(b)}, 1, &n, 0, nil, nil)
	return toUnixResult(n, err)
}

// toUnixResult gives the result of a Winsock call the form that it has on Unix.
func toUnixResult(n uint32, err error) (int, syscall.Errno) {
	switch err {
	case nil:
		return int(n), 0
	case windows.WSAEWOULDBLOCK:
		return -1, syscall.EAGAIN
	}
	return toErrno(-1, err)
}

// whileWritable calls flush until it returns true or the socket is closed. On Windows Go's poller cannot wait until a socket takes more
// bytes, so this polls. Only clients whose buffer in the kernel is full cause that.
func whileWritable(raw syscall.RawConn, flush func() bool) {
	for isDone := false; !isDone; {
		time.Sleep(5 * time.Millisecond)
		if raw.Control(func(uintptr) { isDone = flush() }) != nil {
			return
		}
	}
}

// MaxFiles returns 0: Windows has no limit of open files.
func MaxFiles() int { return 0 }
