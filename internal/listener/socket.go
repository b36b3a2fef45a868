package listener

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// socket is the transport that uses Go's poller. Each connection has a goroutine, which is its owner.
type socket struct {
	conn *Conn
	file *net.TCPConn
	raw  syscall.RawConn
	fd   int // valid until the owner closes the file; callers of write check the phase first
}

var readBuffers = sync.Pool{New: func() any { return new([readBuffer]byte) }}

func newSocket(c *Conn, f *net.TCPConn) (*socket, error) {
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &socket{conn: c, file: f, raw: raw}
	if err := raw.Control(func(fd uintptr) { s.fd = int(fd) }); err != nil {
		return nil, err
	}
	return s, setNonblocking(s.fd)
}

// serve is the owner's goroutine: it serves the connection until it is closed. Go's poller reports new input only once, so each step
// reads until the kernel has no more. While serve waits, it holds no buffer.
func (s *socket) serve() {
	t := turnWait
	defer s.conn.srv.leave(s.conn)

	for t != turnOver {
		err := s.raw.Read(func(uintptr) bool {
			buf := readBuffers.Get().(*[readBuffer]byte)
			defer readBuffers.Put(buf)
			t = s.conn.step(buf[:], true)
			for t == turnAgain {
				t = s.conn.step(buf[:], true)
			}
			return t != turnWait
		})
		if errors.Is(err, os.ErrDeadlineExceeded) {
			_ = s.file.SetReadDeadline(time.Time{}) // a poke, see poke: the next step finds out what it was for
		}
	}
	_ = s.file.Close() // waits for the goroutine of awaitWritable, which notices that the file is closed
}

func (s *socket) poke() { _ = s.file.SetReadDeadline(time.Unix(1, 0)) }

func (s *socket) read(b []byte) (int, error) {
	return readFD(s.fd, b)
}

func (s *socket) write(b []byte) (int, error) { return writeFD(s.fd, b) }

// awaitWritable starts a goroutine that writes the outbox. It ends when everything is written, after an error, or when the file is
// closed.
func (s *socket) awaitWritable() {
	s.conn.srv.running.Go(func() { whileWritable(s.raw, s.conn.drain) })
}

func (s *socket) inspect() kernelView { return inspect(s.fd) }

func (s *socket) limitUnsent() { limitUnsent(s.fd) }

func (s *socket) halfClose() { halfCloseFD(s.fd) }

func (s *socket) close() {} // serve closes the file, because Go's poller still uses it here

// readError says why a read of a non-blocking socket returned no bytes. It returns nil if the read has to be repeated.
func readError(errno syscall.Errno) error {
	switch errno {
	case 0:
		return io.EOF
	case syscall.EAGAIN:
		return errAgain
	case syscall.EINTR:
		return nil
	}
	return os.NewSyscallError("read", errno)
}

// readFD reads from a non-blocking socket.
func readFD(fd int, b []byte) (int, error) {
	for {
		n, errno := read(fd, b)
		if n > 0 {
			return n, nil
		}
		if err := readError(errno); err != nil {
			return 0, err
		}
	}
}

// writeFD writes to a non-blocking socket until everything is written or the kernel takes no more.
func writeFD(fd int, b []byte) (int, error) {
	done := 0
	for done < len(b) {
		n, err := write(fd, b[done:])
		if n > 0 {
			done += n
			continue
		}
		switch err {
		case 0, syscall.EINTR:
		case syscall.EAGAIN:
			return done, nil
		default:
			return done, os.NewSyscallError("write", err)
		}
	}
	return done, nil
}
