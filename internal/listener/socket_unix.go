//go:build unix

package listener

import "syscall"

// setNonblocking does nothing: the sockets of the standard library do not block here.
func setNonblocking(int) error { return nil }

func closeFD(fd int)      { _ = syscall.Close(fd) }
func closeWriteFD(fd int) { _ = syscall.Shutdown(fd, syscall.SHUT_WR) }

// whileWritable calls flush each time the socket takes more bytes, until flush returns true or the socket is closed.
func whileWritable(raw syscall.RawConn, flush func() bool) {
	_ = raw.Write(func(uintptr) bool { return flush() }) // flush has handled the error
}

// MaxFiles returns how many files the process may open, or 0 if there is no limit.
func MaxFiles() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil || l.Cur > 1<<30 {
		return 0
	}
	return int(l.Cur)
}
