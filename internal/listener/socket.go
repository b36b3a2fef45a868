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

// goroutineTransport is the transport that uses Go's poller. Each connection has a goroutine, which is its reader.
type goroutineTransport struct {
	conn *Conn
	file *net.TCPConn
	raw  syscall.RawConn
	fd   int // valid until the reader closes the file; callers of write check the phase first
}

var readBuffers = sync.Pool{New: func() any { return new([readBufferSize]byte) }}

func newGoroutineTransport(c *Conn, f *net.TCPConn) (*goroutineTransport, error) {
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &goroutineTransport{conn: c, file: f, raw: raw}
	if err := raw.Control(func(fd uintptr) { s.fd = int(fd) }); err != nil {
		return nil, err
	}
	return s, setNonblocking(s.fd)
}

// serve is the reader's goroutine: it serves the connection until it is closed. Go's poller reports new input only once, so each serveOnce
// reads until the kernel has no more. While serve waits, it holds no buffer.
func (s *goroutineTransport) serve() {
	t := serveWait
	defer s.conn.srv.unregisterConn(s.conn)

	for t != serveClosed {
		err := s.raw.Read(func(uintptr) bool {
			buf := readBuffers.Get().(*[readBufferSize]byte)
			defer readBuffers.Put(buf)
			t = s.conn.serveOnce(buf[:], true)
			for t == serveAgain {
				t = s.conn.serveOnce(buf[:], true)
			}
			return t != serveWait
		})
		if errors.Is(err, os.ErrDeadlineExceeded) {
			_ = s.file.SetReadDeadline(time.Time{}) // a wake-up, see wakeReader: the next serveOnce finds out what it was for
		}
	}
	_ = s.file.Close() // waits for the goroutine of flushWhenWritable, which notices that the file is closed
}

func (s *goroutineTransport) wakeReader() { _ = s.file.SetReadDeadline(time.Unix(1, 0)) }

func (s *goroutineTransport) read(b []byte) (int, error) {
	return readFD(s.fd, b)
}

func (s *goroutineTransport) write(b []byte) (int, error) { return writeFD(s.fd, b) }

// flushWhenWritable starts a goroutine that writes the send queue. It ends when everything is written, after an error, or when the file is
// closed.
func (s *goroutineTransport) flushWhenWritable() {
	s.conn.srv.running.Go(func() { whileWritable(s.raw, s.conn.flushSendQueue) })
}

func (s *goroutineTransport) queryTCPState() tcpState { return queryTCPState(s.fd) }

func (s *goroutineTransport) hasUnreadInput() bool { return hasUnreadInput(s.fd) }

func (s *goroutineTransport) limitUnsentBytes() { limitUnsentBytes(s.fd) }

func (s *goroutineTransport) discardUnsentOnClose() { discardUnsentOnClose(s.fd) }

func (s *goroutineTransport) closeWrite() { closeWriteFD(s.fd) }

func (s *goroutineTransport) close() {} // serve closes the file, because Go's poller still uses it here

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
